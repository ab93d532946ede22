//! The operations of the program know its version and its settings.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::process::Command;

/// The exit code, and all that was printed.
fn run(directory: &Path, arguments: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sqlite-example"));
    let output = command.current_dir(directory).args(arguments.split(' ')).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn version_of_the_program_precedes_that_of_the_library() {
    let version = env!("CARGO_PKG_VERSION");
    let (_, text) = run(Path::new("."), "--version");
    assert!(text.starts_with(&format!("sqlite-example {version} (raft-server ")), "{text}");
}

#[test]
fn table_of_the_program_is_written_documented_checked_and_passed_on() {
    let directory = tempfile::tempdir().unwrap();
    let run = |arguments| run(directory.path(), arguments);
    let file = |node: u8| directory.path().join(format!("cluster/node-{node}/node.toml"));
    let (_, reference) = run("config reference");
    assert!(reference.contains("[sqlite-example]\n# How often"), "{reference}");
    assert_eq!(run("init --nodes 127.0.0.1 --out cluster --data-dir data").0, Some(0));
    let written = std::fs::read_to_string(file(1)).unwrap();
    let written = written.replace("# [sqlite-example]", "[sqlite-example]");
    let set =
        |line| std::fs::write(file(1), written.replace("# clock_seconds = 60", line)).unwrap();

    for (line, error) in [("clock_seconds = 0", "nonzero"), ("clock_second = 5", "did you mean")] {
        set(line);
        for command in [
            "check cluster",
            "check --config cluster/node-1/node.toml",
            "serve --config cluster/node-1/node.toml",
        ] {
            let (code, text) = run(command);
            assert!(code == Some(78) && text.contains(error), "{command}: {code:?} {text}");
        }
    }
    set("clock_seconds = 5");
    for command in ["check cluster", "init --add 2=127.0.0.2 --like cluster/node-1"] {
        let (code, text) = run(command);
        assert_eq!(code, Some(0), "{command}: {text}");
    }
    let further = std::fs::read_to_string(file(2)).unwrap();
    assert!(further.contains("[sqlite-example]\nclock_seconds = 5\n"), "{further}");
}

#[test]
fn help_of_a_service_does_not_speak_of_the_key_value_server() {
    let (mut pending, mut all) = (vec![String::new()], String::new());
    while let Some(command) = pending.pop() {
        let (_, help) = run(Path::new("."), &format!("{command}--help"));
        let listed = help
            .lines()
            .skip_while(|it| *it != "Commands:")
            .skip(1)
            .take_while(|it| !it.is_empty());
        let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        pending.extend(
            names.filter(|it| !["", "help"].contains(it)).map(|it| format!("{command}{it} ")),
        );
        all += &help;
    }
    for word in
        ["etcd", "key-value", "`txn`", "--quota-bytes", "--demo", "--bump-revision", "raft-server "]
    {
        assert_eq!(all.lines().find(|line| line.contains(word)), None, "{word}");
    }
    assert!(all.contains("Verify a saved snapshot, and show") && all.contains("--listen-json"));
}

#[test]
fn json_port_is_set_up_for_full_members_and_named_for_a_further_node() {
    let directory = tempfile::tempdir().unwrap();
    let run = |arguments| run(directory.path(), arguments);
    let has_port = |node: u8| {
        let file = std::fs::read_to_string(
            directory.path().join(format!("cluster/node-{node}/node.toml")),
        );
        file.unwrap().contains(&format!("listen_json = \"127.0.0.{node}:7443\""))
    };
    let init =
        "init --nodes 127.0.0.1,127.0.0.2,127.0.0.3 --witness --json-port 7443 --data-dir data";
    assert_eq!(run(init).0, Some(0));
    let (_, steps) = run("init --add 4=127.0.0.4 --like cluster/node-1");
    assert!(steps.contains("and TCP 7443"), "{steps}");
    assert_eq!([1, 2, 3, 4].map(has_port), [true, true, false, true]);
}
