//! The filter of the log of a running node.

use super::cluster::Cluster;

const DETAILED: &str = " DEBUG ";

#[test]
fn the_level_changes_until_it_is_reset() {
    let mut cluster = Cluster::led(1);
    assert!(!cluster.log(1).contains(DETAILED));
    let changed = cluster.succeed(&["log-level", "debug", "--for", "1h"]);
    assert!(changed.contains("debug for 3") && changed.contains("then info"), "{changed}");
    let reset = cluster.succeed(&["log-level", "--reset"]);
    assert!(reset.ends_with("  info\n"), "{reset}");
    // A new connection has detailed lines.
    cluster.succeed(&["status"]);
    cluster.stop();
    let log = cluster.log(1);
    let (before, after) = log.split_once("in force again").unwrap();
    assert!(before.contains(DETAILED) && before.contains("certificate admin"), "{log}");
    assert!(!after.contains(DETAILED), "{log}");
}

/// A detailed log shows keys, and fills disks. It is needed most by a node without a leader.
#[test]
fn only_administrators_change_the_level_and_they_need_no_leader() {
    let mut cluster = Cluster::new(2);
    for (node, administers) in [(1, false), (2, true)] {
        let role = format!(
            "roles = [{{ clients = [\"admin\"], read = [\"\"], administer = {administers} }}]\n"
        );
        cluster.configure(node, &role);
    }
    for (node, expected) in [(1, "lacks the right `administer`"), (2, "debug for")] {
        cluster.start(node);
        cluster.status(node);
        let address = cluster.endpoint(node);
        let output = cluster.run(&["log-level", "debug", "--endpoints", &address]);
        assert!(output.stdout.contains(expected), "{output:?}");
        assert_eq!(output.code == Some(0), node == 2);
        cluster.kill(node);
    }
}
