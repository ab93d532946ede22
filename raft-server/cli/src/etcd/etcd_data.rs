//! The data that etcd or `etcdutl snapshot restore` has written: whether a node can begin with it, and in which cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use raft_server_daemon::member_directory::{ETCD_DATABASE, ETCD_LOG, etcd_database};
use raft_server_daemon::server::MemberData;
use raft_server_operations::config::Config;
use raft_server_operations::data::node_record::{NodeRecord, fingerprint_of};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::LOG_DIRECTORY;
use raft_server_operations::server::etcd_ids::{continued, forced, last_of};
use raft_server_store::{EtcdDatabase, EtcdLog, EtcdMember, EtcdSnapshot, EtcdSnapshotError};
use raft_storage::data_directory::shown;

use super::election::{Election, Outcome, Rank, Statement, Winner};
use super::joining::place_in;
use super::place::{Initial, Listed, Place, address_of};
use super::url::Url;

/// The token of the printed import, in place of that of the flags, which members that have joined later do not know.
const TOKEN: &str = "imported";
/// What to do if the members are unknown.
const WITHOUT_MEMBERS: &str = "If a majority of etcd's voters starts without this member, replace it: run `etcdctl member \
                               remove` and `etcdctl member add`, and move its data directory away. If it is the only member, \
                               start it with --force-new-cluster";

/// etcd's data in a data directory.
#[derive(Debug)]
pub(super) struct EtcdData {
    data_dir: PathBuf,
    /// The path of the database.
    file: PathBuf,
    /// Keeps etcd from starting on the directory, and adding to a log that the other members have compared.
    _locked: EtcdDatabase,
    /// The records of members in the database.
    stored: Vec<EtcdMember>,
    /// Whether etcd reads those records.
    is_stored_current: bool,
    /// The members after the log, and those before a last change that may be uncommitted; or why they are unknown.
    memberships: Result<Vec<Vec<EtcdMember>>, String>,
    /// The log, or why it cannot be used.
    log: Result<EtcdLog, String>,
}

/// How a node begins on the data.
#[derive(Debug)]
pub(super) enum Beginning {
    /// It imports the data. There is a winner if the members have compared their logs, or one has forced its own.
    Import(Place, Option<Box<Winner>>),
    /// It joins the cluster that has begun with the data of another member.
    Join(Place),
    /// It might lack writes. The message has the command for an import by hand.
    Refuse(String),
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
        let data = Self::read_with(data_dir, etcd_database(data_dir), wal_dir)?;
        // etcd may have stopped before a snapshot from its leader became its database.
        let incomplete = data.log.as_ref().ok().filter(|log| !log.is_complete());
        let received = incomplete
            .map(|log| data.file.with_file_name(format!("{:016x}.snap.db", log.snapshot_index)));
        match received.filter(|file| file.is_file()) {
            Some(file) => {
                Ok(Self { _locked: data._locked, ..Self::read_with(data_dir, file, wal_dir)? })
            }
            None => Ok(data),
        }
    }

    fn read_with(data_dir: &Path, file: PathBuf, wal_dir: Option<&Path>) -> Result<Self, String> {
        let unusable = |path: &Path, error: EtcdSnapshotError| {
            format!("{} cannot be used: {error}", path.display())
        };
        let failed = |error| unusable(&file, error);
        let database = EtcdDatabase::open(&file).map_err(failed)?;
        let (stored, applied) =
            (database.members().map_err(failed)?, database.applied().map_err(failed)?);
        let is_stored_current = database.has_current_members().unwrap_or(false);
        let path = wal_dir.map_or_else(|| data_dir.join(ETCD_LOG), Path::to_owned);
        let log = EtcdLog::read(&path, applied).map_err(|error| unusable(&path, error));
        let memberships = log.as_ref().map_err(Clone::clone).and_then(|log| {
            let established = || log.established_memberships(&database, &file.with_file_name(""));
            let restored = log.restored_members().map(|members| Ok(vec![members.to_vec()]));
            restored.unwrap_or_else(established).map_err(|error| error.to_string())
        });
        let data_dir = data_dir.to_owned();
        Ok(Self { data_dir, file, _locked: database, stored, is_stored_current, memberships, log })
    }

    /// Whether a restore has written it, and etcd has acknowledged nothing since.
    pub(super) fn is_restored(&self) -> bool {
        self.log.as_ref().is_ok_and(|log| log.restored_members().is_some())
    }

    /// What an import reads.
    pub(super) fn member_data(&self, content_hash: u64) -> MemberData<'_> {
        let used = self.log.as_ref().ok().filter(|_| !self.is_restored());
        let tail = used.map(|log| log.tail.as_slice()).unwrap_or_default();
        MemberData { file: &self.file, content_hash, tail }
    }

    /// Decides how the node begins, with the other members if one of them may have later writes.
    /// With `is_forced` this is the only member.
    pub(super) fn beginning(
        &self,
        initial: &Initial,
        is_forced: bool,
        configure: &dyn Fn(Place) -> Result<Config, Failure>,
    ) -> Result<Beginning, Failure> {
        let refuse = |reason: &str| {
            let advice = self.advice(initial).unwrap_or_else(|obstacle| {
                format!("`raft-server import` converts it, but {obstacle}; see moving-from-etcd.md in the manual")
            });
            Beginning::Refuse(format!(
                "{} holds data of etcd, which stays as it is. A node that began with it might lack writes: {reason}.\n\
                 {advice}",
                self.data_dir.display()
            ))
        };
        let log = match &self.log {
            Ok(log) => log,
            Err(reason) => return Ok(refuse(reason)),
        };
        let memberships = match &self.memberships {
            Ok(memberships) => memberships,
            Err(_) if is_forced => &vec![Vec::new()],
            Err(reason) => return Ok(refuse(&format!("{reason}. {WITHOUT_MEMBERS}"))),
        };
        let listed = match founders(log.member_id, &memberships[0], initial, is_forced) {
            Ok(listed) => listed,
            Err(reason) => return Ok(refuse(&reason)),
        };
        let place = || place_of(&listed, log.cluster_id, log.last);
        let election = election(log, memberships, initial);
        if is_forced && (self.is_restored() || log.is_complete()) {
            let winner =
                (!self.is_restored()).then(|| election.force(&self.data_dir)).transpose()?;
            return Ok(Beginning::Import(forced_place(place(), log.cluster_id, initial), winner));
        }
        if self.is_restored() || election.is_won_alone() {
            return Ok(Beginning::Import(place(), None));
        }
        if is_forced || election.addresses.is_empty() {
            return Ok(refuse(
                "its database and its log lack entries, or do not name it as a voter",
            ));
        }
        // All members state one id meanwhile: an empty member that asks them must not see two clusters.
        let waiting = configure(place_of(&listed, log.cluster_id, (0, 0)))?;
        Ok(match election.hold(&waiting)? {
            Outcome::Won(winner) => Beginning::Import(place(), Some(winner)),
            Outcome::Running(cluster) if log.has_committed_beyond(last_of(cluster.cluster)) => {
                let message = format!(
                    "{} holds data of etcd with committed writes that are missing in a node which runs already, at \
                     another member's peer URL. To keep them, and give up the writes to that node, stop it, and start the \
                     members that have the later data. Then move its data directory away, and start it with all members \
                     in --initial-cluster. To give them up, move `member` out of this data directory",
                    self.data_dir.display()
                );
                return Err(Failure::new(Exit::Config, message));
            }
            Outcome::Running(cluster) => {
                let own = [&listed.own[..], &initial.advertised[..]].concat();
                Beginning::Join(place_in(&cluster, &own)?)
            }
            Outcome::Undecided(reason) => refuse(&reason),
        })
    }

    /// A warning if this node has begun its cluster as release 0.1.3 does, with the voters that the database states, and etcd
    /// had further ones. The id of the cluster shows that.
    pub(super) fn overlooked_voters(
        &self,
        record: &NodeRecord,
        initial: &Initial,
    ) -> Option<String> {
        let (log, members) = (self.log.as_ref().ok()?, &self.memberships.as_ref().ok()?[0]);
        let assumed = &log.memberships(&self.stored)[0];
        let has_begun_with = |members| {
            founders(log.member_id, members, initial, false).is_ok_and(|it| {
                place_of(&it, log.cluster_id, log.last).cluster == record.identity.cluster
            })
        };
        let counted = voters(assumed);
        let overlooked = members.iter().filter(|it| !it.is_learner && !counted.contains(&it.id));
        let overlooked: Vec<_> = overlooked.flat_map(|it| it.peer_urls.first().cloned()).collect();
        (!overlooked.is_empty() && has_begun_with(assumed) && !has_begun_with(members)).then(|| {
            format!(
                "this cluster has begun without etcd's voters at {}, and may lack writes that etcd acknowledged. Those are \
                 in `member` of these voters: keep their data directories, and see \"A cluster that lacks voters of etcd\" in \
                 moving-from-etcd.md in the manual",
                overlooked.join(", ")
            )
        })
    }

    /// Releases up to 0.1.2 have not recorded `member`. Their identity file has a fingerprint of the imported file, and
    /// its cluster id shows whether the printed command has written it.
    pub(super) fn was_imported_by(&self, record: &NodeRecord, initial: &Initial) -> Imported {
        let file = EtcdSnapshot::open(&etcd_database(&self.data_dir), drop);
        if file.is_ok_and(|file| record.is_import_of(&file.hash())) {
            return Imported::Yes;
        }
        // Releases up to 0.1.3 print the members of the database.
        let printed = [self.listed_for_import(initial), listed(&self.stored, None, initial)];
        let mut printed = printed.iter().flatten().map(|it| Place::first(it, TOKEN));
        let is_other = match printed.find(|it| it.cluster == record.identity.cluster) {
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
        let files = log.map(|file| file.path()).chain([etcd_database(&self.data_dir)]);
        let written = files.filter_map(|file| modified(&file)).max();
        let created = modified(&self.data_dir.join(LOG_DIRECTORY).join("IDENTITY"));
        written.zip(created).is_some_and(|(written, created)| written > created)
    }

    /// The members for an import by hand. Records that etcd does not read count only if the flags confirm them.
    fn listed_for_import(&self, initial: &Initial) -> Result<Listed, String> {
        if let (Ok(log), Ok(memberships)) = (&self.log, &self.memberships) {
            return listed(&memberships[0], Some(log.member_id), initial);
        }
        let stored = listed(&self.stored, None, initial)?;
        let place = |listed: &Listed| Place::first(listed, TOKEN);
        if self.is_stored_current || initial.listed().is_ok_and(|it| place(&it) == place(&stored)) {
            return Ok(stored);
        }
        Err("you must name the members yourself: the database may list stale ones, and differs from --initial-cluster"
            .to_owned())
    }

    fn advice(&self, initial: &Initial) -> Result<String, String> {
        let Place { cluster, node, members, .. } =
            Place::first(&self.listed_for_import(initial)?, TOKEN);
        let (steps, file) = if members.len() == 1 {
            let steps = "Start and stop etcd once more, and try again. To take the database as it is, run this";
            (steps.to_owned(), quoted(&etcd_database(&self.data_dir)))
        } else {
            let steps = format!(
                "To move its {} members by hand, import the same file on all. Stop their clients, and then all of them. \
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

/// The ids depend on the id of etcd's cluster, and so on its token.
fn place_of(listed: &Listed, cluster_id: u64, last: (u64, u64)) -> Place {
    let first = Place::first(listed, &format!("etcd {cluster_id:x}"));
    Place { cluster: continued(cluster_id, first.cluster, last), bootstrap: false, ..first }
}

/// The place of the only member, with an id by which the members that it leaves behind know of the force.
fn forced_place(place: Place, cluster_id: u64, initial: &Initial) -> Place {
    let of_flags = initial.listed().map(|it| Place::first(&it, &initial.token).cluster);
    Place {
        cluster: forced(cluster_id, of_flags.unwrap_or(place.cluster), fastrand::u32(..)),
        ..place
    }
}

/// The part of the member with this log. It is a candidate if it is a voter and can apply its whole log.
fn election(log: &EtcdLog, memberships: &[Vec<EtcdMember>], initial: &Initial) -> Election {
    let voters: Vec<_> = memberships.iter().map(|it| voters(it)).collect();
    let own = Rank { last: log.last, member: log.member_id };
    let choice = (log.is_complete() && voters[0].contains(&own.member)).then_some(own);
    let others = memberships.iter().flatten().filter(|it| it.id != own.member);
    // The flags of a member that has only begun to catch up know more than its log.
    let of_flags = initial.listed().map(|it| it.others).unwrap_or_default();
    let others = others.filter_map(|it| urls(it).ok()).chain(of_flags);
    let addresses: BTreeSet<_> = others.map(|urls| address_of(&urls)).collect();
    Election {
        statement: Statement { cluster: log.cluster_id, own, choice, has_won: false },
        voters,
        addresses: addresses.into_iter().collect(),
    }
}

fn voters(members: &[EtcdMember]) -> BTreeSet<u64> {
    members.iter().filter(|it| !it.is_learner).map(|it| it.id).collect()
}

/// The members of the new cluster if it begins here: this one, and the voters. A learner would count toward the quorum.
fn founders(
    own_id: u64,
    members: &[EtcdMember],
    initial: &Initial,
    is_forced: bool,
) -> Result<Listed, String> {
    let (own, mut others): (Vec<_>, Vec<_>) = members.iter().partition(|it| it.id == own_id);
    // A restore lists the witness of its flags. A cluster that begins with data adds that later.
    let is_witness =
        |it: &EtcdMember| it.peer_urls.iter().any(|url| super::witness::is_marked(url));
    others.retain(|it| !is_forced && !it.is_learner && !is_witness(it));
    let own = own.first().copied().map(urls).transpose()?.unwrap_or_default();
    // A restore without flags names localhost, where no member that is added later would find this one.
    let is_unnamed = own.is_empty() || others.is_empty() && own.iter().all(Url::is_loopback);
    let own = if is_unnamed { initial.advertised.clone() } else { own };
    Ok(Listed { own, others: others.into_iter().map(urls).collect::<Result<_, _>>()? })
}

/// The members that etcd has now. Its flags name those of the time at which this member began.
fn listed(stored: &[EtcdMember], own_id: Option<u64>, initial: &Initial) -> Result<Listed, String> {
    if stored.is_empty() {
        return initial.listed();
    }
    let mut others = stored.iter().map(urls).collect::<Result<Vec<_>, _>>()?;
    let by_url =
        others.iter().position(|urls| urls.iter().any(|it| initial.advertised.contains(it)));
    let by_name = || stored.iter().position(|member| member.name == initial.name);
    let own = match own_id {
        Some(id) => stored.iter().position(|member| member.id == id),
        None => by_url.or_else(by_name).or_else(|| (stored.len() == 1).then_some(0)),
    };
    let own = own.ok_or_else(|| format!("etcd has no member `{}` in it", initial.name))?;
    Ok(Listed { own: others.remove(own), others })
}

fn urls(member: &EtcdMember) -> Result<Vec<Url>, String> {
    Url::parse_all("initial-advertise-peer-urls", &member.peer_urls)
}

/// A path for a shell in any directory.
fn quoted(path: &Path) -> String {
    let path = shown(path);
    let path = std::path::absolute(&path).unwrap_or(path);
    format!("'{}'", path.display().to_string().replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    use super::super::given::Given;
    use super::super::translate::translate;
    use super::*;

    fn stored() -> [EtcdMember; 2] {
        [(8, "b", "http://10.0.0.2:1"), (7, "a", "http://10.0.0.1:1")].map(|(id, name, url)| {
            EtcdMember {
                id,
                name: name.to_owned(),
                peer_urls: vec![url.to_owned()],
                is_learner: false,
            }
        })
    }

    fn initial(line: &str) -> Initial {
        translate(Given::of_line(line).unwrap()).unwrap().initial
    }

    /// The first member of kubeadm's cluster lists only itself, and would become a cluster of its own.
    #[test]
    fn members_are_those_of_the_database() {
        let place = |line| {
            listed(&stored(), None, &initial(line)).map(|listed| Place::first(&listed, TOKEN))
        };
        let first = place("--name a --initial-cluster a=http://10.0.0.1:1").unwrap();
        let second = place("--name a --initial-advertise-peer-urls http://10.0.0.2:1").unwrap();
        assert_eq!((first.node, second.node, first.members.len()), (1, 2, 2));
        assert_eq!(first.cluster, second.cluster);
        assert!(place("--name c").unwrap_err().contains("no member `c`"));
    }

    /// A member that joins replays the time at which another member was the only one.
    #[test]
    fn only_the_only_voter_with_all_its_entries_needs_no_other_member() {
        let (mut log, mut stored, initial) = (EtcdLog::default(), stored(), initial(""));
        log.member_id = 7;
        let is_alone = |log: &EtcdLog, stored: &[EtcdMember]| {
            election(log, &log.memberships(stored), &initial).is_won_alone()
        };
        assert!(is_alone(&log, &stored[1..]));
        assert!(!is_alone(&log, &stored) && !is_alone(&log, &stored[..1]) && !is_alone(&log, &[]));
        stored[0].is_learner = true;
        assert!(is_alone(&log, &stored));
        log.last = (2, 1);
        assert!(!is_alone(&log, &stored));
    }
}
