//! `record save`, and the files that the nodes save by themselves.

use std::fs;

use raft_testkit::replay::Replay;

use super::cluster::Cluster;

const KEY: &str = "confidential-key";
const VALUE: &str = "private-value-of-a-customer";

#[test]
fn recordings_explain_a_killed_leader_and_have_no_keys_and_values() {
    let mut cluster = Cluster::led(3);
    cluster.succeed(&["put", KEY, VALUE]);
    cluster.succeed(&["get", KEY]);
    let killed = cluster.elected();
    let survivor = cluster.ids().find(|&node| node != killed).unwrap();
    let before = cluster.until_status(survivor, |it| it.leader.is_some()).term;
    cluster.kill(killed);
    let elected = cluster.until_status(survivor, |it| it.term > before && it.leader.is_some());
    let term = elected.term.to_string();
    cluster.succeed(&["put", KEY, VALUE]);

    let file = cluster.path("incident.recording");
    let arguments = ["record", "save", file.to_str().unwrap(), "--term", &term];
    let text = cluster.succeed(&arguments);
    assert!(
        text.matches("missing: ").count() == 1 && text.ends_with(&format!("--term {term}\n")),
        "{text}"
    );
    let replay = Replay::open(&[&file]).unwrap();
    let answer = &replay.election(term.parse().unwrap()).unwrap().answer;
    assert!(
        replay.defect().is_none()
            && answer.contains(&format!("nothing arrived from node {killed}")),
        "{answer}"
    );
    assert!(cluster.run(&arguments).stderr.contains("it exists already"));

    for (flag, value) in [("--term", "99"), ("--at", "2020-01-01T00:00:00Z")] {
        let other = cluster.path(&format!("{value}.recording"));
        let at = cluster.endpoint(survivor);
        let path = other.to_str().unwrap();
        let output = cluster.run(&["record", "save", path, flag, value, "--endpoints", &at]);
        assert!(output.code == Some(1) && other.exists(), "{output:?}");
    }

    cluster.stop();
    let saved = fs::read_dir(cluster.data_dir(survivor).join("recordings")).unwrap();
    let saved: Vec<_> = saved.map(|entry| entry.unwrap().path()).collect();
    assert!(!saved.is_empty());
    for file in saved.iter().chain([&file]) {
        let bytes = fs::read(file).unwrap();
        for piece in [KEY, VALUE].iter().flat_map(|text| text.as_bytes().windows(6)) {
            assert!(!bytes.windows(6).any(|it| it == piece), "{}", file.display());
        }
    }
}

#[test]
fn only_administrators_get_a_recording_and_they_need_no_leader() {
    let mut cluster = Cluster::new(3);
    let cases = [
        (1, false, "", "lacks the right `administer`"),
        (2, true, "", "saved;"),
        (3, true, "recording_bytes = 0", "does not record"),
    ];
    for (node, administers, setting, expected) in cases {
        let role = format!(
            "roles = [{{ clients = [\"admin\"], read = [\"\"], administer = {administers} }}]"
        );
        cluster.configure(node, &format!("{role}\n{setting}\n"));
        cluster.start(node);
        cluster.status(node);
        let (address, file) = (cluster.endpoint(node), cluster.path(&format!("{node}.recording")));
        let output =
            cluster.run(&["record", "save", file.to_str().unwrap(), "--endpoints", &address]);
        assert!(output.stdout.contains(expected), "{output:?}");
        assert_eq!((output.code == Some(0), file.exists()), (node == 2, node == 2));
        cluster.kill(node);
    }
}
