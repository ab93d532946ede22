//! The demo, with its four processes.

use std::process::Command;

#[test]
fn history_is_linearizable_through_a_split_a_move_a_merge_and_a_killed_host() {
    // The demo limits each of its waits. Its first line is the seed.
    let output = Command::new(env!("CARGO_BIN_EXE_sharded-example")).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{printed}");
    for line in [
        "host 1: 63 of 63 groups run",
        "host 2: 64 of 64 groups run",
        "host 3: 64 of 64 groups run",
        "host 4: 1 of 1 groups run",
        "the history is linearizable",
    ] {
        assert!(printed.contains(line), "no {line:?} in:\n{printed}");
    }
}
