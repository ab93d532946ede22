//! `bench` on a cluster that has the data of others.

use rustix::process::Signal;
use serde_json::Value;

use super::cluster::Cluster;
use super::poll::until_true;

/// The line before the load begins.
const BEGUN: &str = "the keys are below";

fn key_count(cluster: &Cluster) -> String {
    cluster.succeed(&["range", "--prefix", "", "--count-only"]).trim().to_owned()
}

/// The prefix of the command line may be one that others use.
#[test]
fn load_leaves_other_keys_and_their_history_and_reports_its_own() {
    let cluster = Cluster::led(1);
    cluster.succeed(&["put", "app/00000001", "old"]);
    cluster.succeed(&["put", "app/00000001", "new"]);
    let flags = "--rate 200 --duration 500ms --keys 120 --reads 25 --value-size 74 --prefix app/";
    let report = cluster.run_beside(&format!("bench {flags} -o json")).finish().json();
    assert_eq!([&report["writes"]["count"], &report["reads"]["count"]], [75, 25], "{report}");
    assert_eq!(report["verdict"], Value::Null);
    assert_eq!(key_count(&cluster), "1");
    assert_eq!(cluster.succeed(&["get", "app/00000001", "-o", "raw"]), "new");
    let read = cluster.succeed(&["get", "app/00000001", "--revision", "1", "-o", "json"]);
    assert!(read.contains("\"old\""), "{read}");

    // Two puts of the test, the versions, and two steps of the deletion.
    let history = &report["history"];
    let versions = history["versions"].as_u64().unwrap();
    let status = cluster.run(&["status", "-o", "json"]).json();
    assert_eq!([&history["compact_revision"], &status[0]["revision"]], [2 + versions + 2; 2]);
    assert_eq!([&history["deleted_keys"], &history["bytes"]], [120, versions * (29 + 74)]);
}

/// No write may fail in a failover, and none may follow the deletion.
#[test]
fn load_outlasts_its_leader_and_is_deleted_after_a_signal() {
    let mut cluster = Cluster::led(3);
    let bench = cluster.run_beside("bench --rate 200 --clients 8 -o json");
    bench.until_printed(BEGUN);
    let leader = cluster.elected();
    cluster.kill(leader);
    let survivor = leader % 3 + 1;
    let elected = cluster
        .until_status(survivor, |report| report.leader.is_some_and(|next| next.get() != leader));
    // These take longer than `bench` needs to notice the election.
    let enough = elected.revision.unwrap().get() + 300;
    cluster.until_status(survivor, |report| {
        report.revision.is_some_and(|revision| revision.get() >= enough)
    });
    bench.interrupt();
    let bench = bench.finish();
    bench.expect(130, &[]);
    let report: Value = serde_json::from_str(&bench.stdout).unwrap();
    assert_eq!(report["complete"], false);
    assert_eq!(report["errors"], 0, "{report}");
    assert!(report["elections"].as_u64() >= Some(1), "{report}");
    assert_eq!(key_count(&cluster), "0");
}

/// The 50 clients send a ninth of the requests into the pause. The others wait for a client, which counts too.
#[test]
fn check_fails_if_the_cluster_pauses_and_counts_every_delayed_request() {
    let cluster = Cluster::led(1);
    let bench = cluster.run_beside("bench --duration 3s");
    bench.until_printed(BEGUN);
    cluster.signal(1, Signal::STOP);
    // The length of the pause is the fault: as long as the load.
    let paused = std::time::Instant::now();
    until_true(|| paused.elapsed().as_secs() >= 3, String::new);
    cluster.signal(1, Signal::CONT);
    let bench = bench.finish();
    bench.expect(3, &[]);
    let text = bench.stdout;
    for part in ["FAIL    slowest request", "PASS    errors", "hint: ", "`raft-server compact "] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(text.ends_with("\nFAIL\n"), "{text}");
    let row = text.lines().find(|line| line.starts_with("writes")).unwrap();
    let row: Vec<&str> = row.split_whitespace().collect();
    assert_eq!(row[1], "450", "{text}");
    assert!(row[2].parse::<f64>().unwrap() > 700.0, "the median is too low: {text}");
}

#[test]
fn load_is_not_begun_without_rights_space_sessions_or_a_leader() {
    let refused = |cluster: &Cluster, flags: &str, reason: &str| {
        let bench = cluster.run_beside(&format!("bench {flags}")).finish();
        bench.expect(4, &[reason]);
        assert!(!bench.printed().contains(BEGUN), "{bench:?}");
    };
    let role =
        r#"{ clients = ["admin"], read = ["r/", "a/"], write = ["w/", "a/"], administer = true }"#;
    let cluster = Cluster::led_with(1, &format!("roles = [{role}]\n"));
    refused(&cluster, "--prefix r/", "refuses the load");
    refused(&cluster, "--prefix w/", "refuses the load");
    let huge = "--prefix a/ --rate 10000000 --duration 1000m --value-size 1MiB";
    refused(&cluster, huge, "free above its reserve");
    cluster.succeed(&["settings", "set", "limit_sessions=99"]);
    refused(&cluster, "--prefix a/", "at most 49 --clients");

    let mut cluster = Cluster::new(2);
    refused(&cluster, "--timeout 0.2", "no node responds");
    cluster.start(1);
    cluster.status(1);
    refused(&cluster, "--timeout 3", "no node leads");
}
