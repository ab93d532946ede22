//! The data that etcd or `etcdutl snapshot restore` has written: whether a node can begin with it, and in which cluster.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::ClusterId;
use raft_server_daemon::data::member_directory::{ETCD_DATABASE, ETCD_LOG};
use raft_server_daemon::data::node_record::{NodeRecord, fingerprint_of};
use raft_server_daemon::server::LOG_DIRECTORY;
use raft_server_store::{EtcdDatabase, EtcdLog, EtcdMember, EtcdSnapshot, EtcdSnapshotError};

use super::place::{Initial, Listed, Place};
use super::url::Url;

/// The token of the printed import, in place of that of the flags, which members that have joined later do not know.
const TOKEN: &str = "imported";

/// etcd's data in a data directory.
#[derive(Debug)]
pub(super) struct EtcdData {
    data_dir: PathBuf,
    /// Those of the database.
    members: Vec<EtcdMember>,
    /// The log, or why it cannot be used.
    log: Result<EtcdLog, String>,
}

/// Whether a node without a record of `member` was imported from it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Imported {
    Yes,
    /// The node has imported a file that is not here, such as the database of another member.
    Unknown,
    No,
}

impl EtcdData {
    /// Reads the members and the log, which is in `wal_dir` if there is one.
    pub(super) fn read(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Self, String> {
        let path = data_dir.join(ETCD_DATABASE);
        let unusable = |path: &Path, error: EtcdSnapshotError| {
            format!("{} cannot be used: {error}", path.display())
        };
        let read = EtcdDatabase::open(&path).and_then(|it| Ok((it.members()?, it.applied()?)));
        let (members, applied) = read.map_err(|error| unusable(&path, error))?;
        let path = wal_dir.map_or_else(|| data_dir.join(ETCD_LOG), Path::to_owned);
        let log = EtcdLog::read(&path, applied).map_err(|error| unusable(&path, error));
        Ok(Self { data_dir: data_dir.to_owned(), members, log })
    }

    /// Whether a restore has written it, and etcd has acknowledged nothing since.
    pub(super) fn is_restored(&self) -> bool {
        self.log.as_ref().is_ok_and(|log| log.restored_members().is_some())
    }

    /// The place of the node that begins with the database; with `is_forced`, as the only member. The ids depend on the
    /// id of etcd's cluster, and so on its token. The error has the command for an import by hand.
    pub(super) fn place(&self, initial: &Initial, is_forced: bool) -> Result<Place, String> {
        let place = self.log.as_ref().map_err(String::clone).and_then(|log| {
            let listed = founders(log, &self.members, initial, is_forced)?;
            let first = Place::first(&listed, &format!("etcd {:x}", log.cluster_id));
            // Clients see the two halves combined by exclusive or, which gives etcd's id.
            let high = first.cluster.0 >> 64;
            let cluster = ClusterId((high << 64) | (high ^ u128::from(log.cluster_id)));
            Ok(Place { cluster, bootstrap: false, ..first })
        });
        place.map_err(|reason| {
            let advice = self.advice(initial).unwrap_or_else(|obstacle| {
                format!("`raft-server import` converts it, but {obstacle}; see moving-from-etcd.md in the manual")
            });
            format!(
                "{} holds data of etcd, which stays as it is. A node that began with it might lack writes: {reason}. \
                 {advice}",
                self.data_dir.display()
            )
        })
    }

    /// Releases up to 0.1.2 have not recorded `member`. Their identity file has a fingerprint of the imported file, and
    /// its cluster id shows whether the printed command has written it.
    pub(super) fn was_imported_by(&self, record: &NodeRecord, initial: &Initial) -> Imported {
        let file = EtcdSnapshot::open(&self.data_dir.join(ETCD_DATABASE), drop);
        if file.is_ok_and(|file| record.is_import_of(&file.hash())) {
            return Imported::Yes;
        }
        let printed = listed(&self.members, initial).ok().map(|it| Place::first(&it, TOKEN));
        let is_other = match printed.filter(|it| it.cluster == record.identity.cluster) {
            // The command of an only member names this very file.
            Some(place) => {
                record.epoch == 0 && place.members == record.addresses && place.members.len() == 1
            }
            None if self.is_restored() => true,
            None => {
                record.epoch == 0 && record.bootstrap == Some(fingerprint_of(&record.addresses))
            }
        };
        // The node may have imported a snapshot of this very data, which the content does not show.
        let is_refused = is_other && (self.is_restored() || self.is_newer_than_node());
        if is_refused { Imported::No } else { Imported::Unknown }
    }

    /// The rule by which release 0.1.2 refuses a start. It only ever spares a node a refusal: what started under that
    /// release must go on starting.
    fn is_newer_than_node(&self) -> bool {
        let modified = |path: &Path| fs::metadata(path).and_then(|it| it.modified()).ok();
        let log = fs::read_dir(self.data_dir.join(ETCD_LOG)).into_iter().flatten().flatten();
        let files = log.map(|file| file.path()).chain([self.data_dir.join(ETCD_DATABASE)]);
        let written = files.filter_map(|file| modified(&file)).max();
        let created = modified(&self.data_dir.join(LOG_DIRECTORY).join("IDENTITY"));
        written.zip(created).is_some_and(|(written, created)| written > created)
    }

    fn advice(&self, initial: &Initial) -> Result<String, String> {
        let Place { cluster, node, members, .. } =
            Place::first(&listed(&self.members, initial)?, TOKEN);
        let (steps, file) = if members.len() == 1 {
            let steps = "Start and stop etcd once more, and try again. To take the database as it is, run this";
            (steps.to_owned(), quoted(&self.data_dir.join(ETCD_DATABASE)))
        } else {
            let steps = format!(
                "Its {} members move together, and import the same file. Stop their clients, and then all of them. \
                 Copy {ETCD_DATABASE} of the one that has stopped last, or a file of `etcdctl snapshot save`, to \
                 etcd.db on every machine. Each member prints a command of its own; run this one here",
                members.len()
            );
            (steps, "etcd.db".to_owned())
        };
        let members: Vec<_> = members.iter().map(ToString::to_string).collect();
        Ok(format!(
            "{steps}, and start again with the same flags:\n  raft-server import {file} --data-dir {} --cluster-id \
             {cluster} --node-id {node} --members '{}' --listen-peer 127.0.0.1:0 --listen-client off --peer-identity none",
            quoted(&self.data_dir),
            members.join(",")
        ))
    }
}

/// The members of the new cluster, if the log proves that the database has every write that etcd would serve.
fn founders(
    log: &EtcdLog,
    stored: &[EtcdMember],
    initial: &Initial,
    is_forced: bool,
) -> Result<Listed, String> {
    let restored = log.restored_members();
    let (own, mut others): (Vec<_>, Vec<_>) =
        restored.unwrap_or(stored).iter().partition(|member| member.id == log.member_id);
    if is_forced {
        others.clear();
    } else if own.is_empty() || restored.is_none() && !others.is_empty() {
        return Err("another member may have later ones".to_owned());
    }
    // With `--force-new-cluster`, etcd discards what it does not know to be committed.
    let (index, flag) =
        if is_forced { (log.commit, " with --force-new-cluster") } else { (log.last.1, "") };
    if restored.is_none() && !log.is_applied_up_to(index) {
        return Err(format!(
            "its log has entries that its database lacks, until etcd is started{flag} and stopped cleanly"
        ));
    }
    let own = own.first().copied().map(urls).transpose()?.unwrap_or_default();
    // A restore without flags names localhost, where no member that is added later would find this one.
    let is_unnamed = own.is_empty() || others.is_empty() && own.iter().all(Url::is_loopback);
    let own = if is_unnamed { initial.advertised.clone() } else { own };
    Ok(Listed { own, others: others.into_iter().map(urls).collect::<Result<_, _>>()? })
}

/// The members that etcd has now. Its flags name those of the time at which this member began.
fn listed(stored: &[EtcdMember], initial: &Initial) -> Result<Listed, String> {
    if stored.is_empty() {
        return initial.listed();
    }
    let mut others = stored.iter().map(urls).collect::<Result<Vec<_>, _>>()?;
    let by_url =
        others.iter().position(|urls| urls.iter().any(|it| initial.advertised.contains(it)));
    let by_name = || stored.iter().position(|member| member.name == initial.name);
    let own = by_url.or_else(by_name).or_else(|| (stored.len() == 1).then_some(0));
    let own = own.ok_or_else(|| format!("etcd has no member `{}` in it", initial.name))?;
    Ok(Listed { own: others.remove(own), others })
}

fn urls(member: &EtcdMember) -> Result<Vec<Url>, String> {
    Url::parse_all("initial-advertise-peer-urls", &member.peer_urls)
}

/// A path for a shell in any directory.
fn quoted(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    format!("'{}'", path.display().to_string().replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    use super::super::given::Given;
    use super::super::translate::translate;
    use super::*;

    fn stored() -> [EtcdMember; 2] {
        [(8, "b", "http://10.0.0.2:1"), (7, "a", "http://10.0.0.1:1")].map(|(id, name, url)| {
            EtcdMember { id, name: name.to_owned(), peer_urls: vec![url.to_owned()] }
        })
    }

    fn initial(line: &str) -> Initial {
        translate(Given::of_line(line).unwrap()).unwrap().initial
    }

    /// The first member of kubeadm's cluster lists only itself, and would become a cluster of its own.
    #[test]
    fn members_are_those_of_the_database() {
        let place =
            |line| listed(&stored(), &initial(line)).map(|listed| Place::first(&listed, TOKEN));
        let first = place("--name a --initial-cluster a=http://10.0.0.1:1").unwrap();
        let second = place("--name a --initial-advertise-peer-urls http://10.0.0.2:1").unwrap();
        assert_eq!((first.node, second.node, first.members.len()), (1, 2, 2));
        assert_eq!(first.cluster, second.cluster);
        assert!(place("--name c").unwrap_err().contains("no member `c`"));
    }

    /// A member that joins replays the time at which another member was the only one.
    #[test]
    fn used_directory_is_taken_from_an_only_member_with_a_complete_database_or_by_force() {
        let (mut log, stored, initial) = (EtcdLog::default(), stored(), initial(""));
        log.member_id = 7;
        let others = |log: &EtcdLog, stored: &[EtcdMember], is_forced| {
            founders(log, stored, &initial, is_forced).ok().map(|it| it.others.len())
        };
        assert_eq!(others(&log, &stored[1..], false), Some(0));
        assert_eq!((others(&log, &stored, false), others(&log, &stored[..1], false)), (None, None));
        log.last = (2, 1);
        assert_eq!(
            (others(&log, &stored[1..], false), others(&log, &stored, true)),
            (None, Some(0))
        );
        log.commit = 1;
        assert_eq!(others(&log, &stored, true), None);
    }
}
