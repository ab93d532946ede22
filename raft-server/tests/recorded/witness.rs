//! The server as two full members and a witness, which is node 3, with large values and flight recordings.
//!
//! All logs are compacted. Node 2 has stopped before the last writes, so only the witness and node 1 have them. Node 1 was
//! killed.

use std::fs;
use std::path::Path;

use raft_core::recording;
use raft_testkit::replay::Replay;

use super::files::copy;
use super::{NOTHING_KEPT, own};
use crate::process::cluster::{Cluster, identity_in};
use crate::process::keys::put_of;
use crate::process::operations::until_pinned;
use crate::process::poll::until_contains;

const WITNESS: &str = "witnesses = [3]\n";

/// Large enough to be stored apart from its key.
fn large_value(number: u64) -> String {
    format!("large {number} ").repeat(300)
}

fn write(cluster: &Cluster, number: u64) {
    cluster.write_keys([number]);
    let put = put_of(format!("large {number}"), large_value(number));
    cluster.call(async |client| client.put(put).await).unwrap();
}

fn expect_written(cluster: &Cluster, node: u64, number: u64) {
    let (key, endpoint) = (format!("large {number}"), cluster.endpoint(node));
    let read = || cluster.run(&["get", &key, "--serializable", "--endpoints", &endpoint]).stdout;
    until_contains(read, large_value(number).trim_end());
    cluster.expect_written([number]);
}

pub(super) fn record_in(directory: &Path) {
    let mut cluster = Cluster::started_with(3, &format!("{WITNESS}{NOTHING_KEPT}"));
    cluster.call(async |client| until_pinned(client).await);
    let format = |node| fs::read_to_string(cluster.data_dir(node).join("store/IDENTITY")).unwrap();
    let format_after_write = || {
        write(&cluster, 0);
        format(1)
    };
    until_contains(format_after_write, "raft-kv 5\n");
    cluster.until_settled(1..=3);
    cluster.succeed(&["compact-log"]);
    // From here on the leader keeps what a member lacks, and so does the witness.
    cluster.succeed(&["settings", "set", "compaction_follower_bytes=1MiB"]);
    write(&cluster, 1);
    cluster.until_settled(1..=3);
    cluster.terminate(2);
    write(&cluster, 2);
    cluster.kill(1);
    cluster.terminate(3);
    for node in cluster.ids() {
        copy(&cluster.data_dir(node), &directory.join(format!("node-{node}")));
    }
}

#[test]
fn witness_passes_on_the_writes_that_a_full_member_lacks_and_large_values_are_whole() {
    for recorded in super::recordings_of("witness") {
        let identity = fs::read_to_string(recorded.join("node-2/store/IDENTITY")).unwrap();
        assert!(identity.starts_with("raft-kv 5\n"), "{identity}");
        let data = tempfile::tempdir().unwrap();
        copy(&recorded.join("node-3"), data.path());
        let mut cluster = Cluster::with_id(identity_in(data.path()).cluster, 3);
        for node in cluster.ids() {
            cluster.configure(node, WITNESS);
            copy(&recorded.join(format!("node-{node}")), &cluster.data_dir(node));
        }
        [2, 3].into_iter().for_each(|node| cluster.start(node));
        (0..=2).for_each(|number| expect_written(&cluster, 2, number));
        let listed = cluster.run(&["members", "-o", "json"]).json();
        assert_eq!(listed["members"][2]["witness"], true, "{listed}");
        write(&cluster, 3);
        cluster.start(1);
        (0..=3).for_each(|number| expect_written(&cluster, 1, number));
        assert!(!cluster.data_dir(3).join("store").exists());
        cluster.stop();
    }
}

#[test]
fn flight_recordings_are_decoded_and_replayed() {
    for recorded in super::recordings_of("witness") {
        let nodes = [2, 3].map(|node| recorded.join(format!("node-{node}")));
        for file in nodes.iter().flat_map(|it| fs::read_dir(it.join("recordings")).unwrap()) {
            let contents = recording::read(fs::read(file.unwrap().path()).unwrap().into()).unwrap();
            assert_eq!((contents.lost_bytes, contents.other_releases.len()), (0, 0));
            let calls = contents.parts.iter().flat_map(|part| part.open().unwrap().1);
            assert!(calls.map(Result::unwrap).count() > 0);
        }
        // Within one version, a replay takes every change of the core for a defect.
        if !recorded.starts_with(own()) {
            let replay = Replay::open(&nodes).unwrap();
            assert!(replay.defect().is_none(), "{:?}", replay.defect());
            let summary = replay.summary();
            assert_eq!(summary.matches("recorded by release").count(), 2, "{summary}");
        }
    }
}
