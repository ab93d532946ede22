//! Three nodes of the server that release 0.1.4 has run with `allow_rollback`, so that their logs have no cluster identity.
//!
//! They have the keys 0 to 4, and have compacted their logs after the third.

use super::files::copy;
use crate::process::cluster::{Cluster, identity_in};
use crate::process::http::json_from;
use crate::process::poll::until_blocking;

#[test]
fn cluster_without_an_identity_keeps_its_keys_and_commits_one() {
    let recorded = super::root().join("0.1.4-final/without-identity");
    let data = tempfile::tempdir().unwrap();
    copy(&recorded.join("node-1"), data.path());
    assert!(super::report(data.path())["histories"].as_array().is_none_or(Vec::is_empty));
    let mut cluster = Cluster::with_id(identity_in(data.path()).cluster, 3);
    for node in cluster.ids() {
        copy(&recorded.join(format!("node-{node}")), &cluster.data_dir(node));
    }
    cluster.start_all();
    cluster.expect_written(0..5);
    let identity = |node| {
        let read =
            || json_from(&cluster, node, "/v1/status")["history"]["id"].as_str().map(str::to_owned);
        until_blocking(read, || format!("node {node} has no identity"))
    };
    assert_eq!([identity(2), identity(3)], [identity(1), identity(1)]);
    cluster.write_keys([5]);
    cluster.stop();
}
