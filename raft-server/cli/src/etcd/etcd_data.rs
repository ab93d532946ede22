//! A data directory of etcd. It is only read: an import writes the data of the node beside it.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use raft_server_daemon::server::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY, STORE_DIRECTORY};
use raft_server_store::EtcdSnapshot;

use super::place::{Initial, Listed, Place};
use super::url::Url;

const DATABASE: &str = "member/snap/db";
const LOG: &str = "member/wal";
/// In place of that of the flags, which members that have joined later do not know.
const TOKEN: &str = "imported";

/// Refuses a directory without data of a node if it has data of etcd, with the command that imports it.
pub(super) fn check_absent(data_dir: &Path, initial: &Initial) -> Result<(), String> {
    // What cannot be looked at may exist.
    if [DATABASE, LOG].iter().all(|name| matches!(data_dir.join(name).try_exists(), Ok(false))) {
        return Ok(());
    }
    let advice = advice(data_dir, initial).unwrap_or_else(|obstacle| {
        format!("`raft-server import` converts it, but {obstacle}; see moving-from-etcd.md in the manual")
    });
    Err(format!("{} holds data of etcd, which stays as it is. {advice}", data_dir.display()))
}

/// Refuses a directory in which etcd has run after the import: the node would lack its writes.
pub(super) fn check_unused_since_import(data_dir: &Path) -> Result<(), String> {
    let modified = |path: &Path| fs::metadata(path).and_then(|it| it.modified()).ok();
    let files = fs::read_dir(data_dir.join(LOG)).into_iter().flatten().flatten();
    // With `--wal-dir` the log is elsewhere.
    let files = files.map(|file| file.path()).chain([data_dir.join(DATABASE)]);
    let written: Option<SystemTime> = files.filter_map(|file| modified(&file)).max();
    let imported = modified(&data_dir.join(LOG_DIRECTORY).join("IDENTITY"));
    if written.zip(imported).is_none_or(|(written, imported)| written <= imported) {
        return Ok(());
    }
    Err(format!(
        "etcd has written to {} after its data was imported. To continue without those writes, move `member` out \
         of that directory. To import again, move IDENTITY, {LOG_DIRECTORY}, {STORE_DIRECTORY} and \
         {SNAPSHOT_DIRECTORY} out of it, on every member",
        data_dir.display()
    ))
}

fn advice(data_dir: &Path, initial: &Initial) -> Result<String, String> {
    let database = data_dir.join(DATABASE);
    let stored = EtcdSnapshot::members(&database)
        .map_err(|error| format!("{} cannot be used: {error}", database.display()))?;
    let Place { cluster, node, members, .. } = Place::first(&listed(&stored, initial)?, TOKEN);
    let (steps, file) = if members.len() == 1 {
        (
            "If etcd has crashed, first start and stop it once more. Then run this".to_owned(),
            quoted(&database),
        )
    } else {
        let steps = format!(
            "Its {} members move together, and import the same file. Stop their clients, and then all of them. \
             Copy {DATABASE} of the one that has stopped last, or a file of `etcdctl snapshot save`, to etcd.db on \
             every machine. Each member prints a command of its own; run this one here",
            members.len()
        );
        (steps, "etcd.db".to_owned())
    };
    let members: Vec<_> = members.iter().map(ToString::to_string).collect();
    Ok(format!(
        "{steps}, and start again with the same flags:\n  raft-server import {file} --data-dir {} --cluster-id \
         {cluster} --node-id {node} --members '{}' --listen-peer 127.0.0.1:0 --listen-client off --peer-identity none",
        quoted(data_dir),
        members.join(",")
    ))
}

/// The members that etcd has now. Its flags name those of the time at which this member began.
fn listed(stored: &[(String, Vec<String>)], initial: &Initial) -> Result<Listed, String> {
    if stored.is_empty() {
        return initial.listed();
    }
    let parsed = stored.iter().map(|(_, urls)| Url::parse_all("initial-advertise-peer-urls", urls));
    let mut others = parsed.collect::<Result<Vec<_>, _>>()?;
    let by_url =
        others.iter().position(|urls| urls.iter().any(|it| initial.advertised.contains(it)));
    let by_name = || stored.iter().position(|(name, _)| *name == initial.name);
    let own = by_url.or_else(by_name).or_else(|| (stored.len() == 1).then_some(0));
    let own = own.ok_or_else(|| format!("etcd has no member `{}` in it", initial.name))?;
    Ok(Listed { own: others.remove(own), others })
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

    #[test]
    fn write_of_etcd_after_the_import_is_noticed_in_its_log_and_in_its_database() {
        for written in [DATABASE, "member/wal/0.wal"] {
            let directory = tempfile::tempdir().unwrap();
            let write = |name: &str, seconds| {
                let path = directory.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                let time = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
                fs::File::create(path).unwrap().set_modified(time).unwrap();
            };
            write(written, 1);
            write("log/IDENTITY", 2);
            check_unused_since_import(directory.path()).unwrap();
            write(written, 3);
            assert!(check_unused_since_import(directory.path()).is_err(), "{written}");
        }
    }

    /// The first member of kubeadm's cluster lists only itself, and would become a cluster of its own.
    #[test]
    fn members_are_those_of_the_database() {
        let stored = [("b", "http://10.0.0.2:1"), ("a", "http://10.0.0.1:1")]
            .map(|(name, url)| (name.to_owned(), vec![url.to_owned()]));
        let place = |line| {
            let initial = translate(Given::of_line(line).unwrap()).unwrap().initial;
            listed(&stored, &initial).map(|listed| Place::first(&listed, TOKEN))
        };
        let first = place("--name a --initial-cluster a=http://10.0.0.1:1").unwrap();
        let second = place("--name a --initial-advertise-peer-urls http://10.0.0.2:1").unwrap();
        assert_eq!((first.node, second.node, first.members.len()), (1, 2, 2));
        assert_eq!(first.cluster, second.cluster);
        assert!(place("--name c").unwrap_err().contains("no member `c`"));
    }
}
