//! Requests of the command line that are refused.

use std::fmt::Write;

use crate::process::cluster::Cluster;
use crate::process::program::{finish, finish_with_input, program};

#[test]
fn request_above_a_limit_is_refused_and_the_cluster_continues() {
    let mut cluster = Cluster::led(1);
    cluster
        .run(&["put", &"k".repeat(8193), "v"])
        .expect(4, &["the key has 8193 bytes but at most 8192 are allowed"]);
    finish_with_input(&mut cluster.command(&["put", "key"]), &vec![b'v'; 2 << 20])
        .expect(4, &["the value has", "split it over several keys"]);
    let mut many = String::new();
    for key in 0..200 {
        writeln!(many, "put key-{key} value").unwrap();
    }
    finish_with_input(&mut cluster.command(&["txn"]), many.as_bytes())
        .expect(4, &["200", "at most 128 are allowed"]);
    cluster.run(&["put", "key", "value"]).expect(0, &["revision 1"]);
    cluster.stop();
}

#[test]
fn missing_client_file_is_reported_with_the_remedy() {
    let directory = tempfile::tempdir().unwrap();
    finish(program(&["get", "key"]).env_remove("RAFT_CLIENT").current_dir(directory.path()))
        .expect(1, &["raft-server dev", "--endpoints"]);
}
