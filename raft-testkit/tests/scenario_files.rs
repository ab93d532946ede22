//! Scenario files: all pass, and errors name the place of a mistake.

use std::fs;
use std::path::PathBuf;

use raft_testkit::script::{self, RunError, Scenario};
use raft_testkit::trace::format::Format;

#[test]
fn every_scenario_file_passes() {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let files = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let is_scenario = |path: &PathBuf| path.extension().is_some_and(|is| is == "raft");
    let files: Vec<PathBuf> = files.filter(is_scenario).collect();
    assert!(files.len() >= 22, "only {} scenario files", files.len());
    let failures: Vec<String> =
        files.iter().filter_map(|path| Some(script::run_file(path).err()?.to_string())).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A page without a description or features shows events and no reason for them.
#[test]
fn every_scenario_file_states_what_it_shows_and_which_features_it_tests() {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    for file in fs::read_dir(directory).unwrap() {
        let path = file.unwrap().path();
        let text = fs::read_to_string(&path).unwrap();
        for line in ["# title: ", "# description: ", "--- ", "tests ", "expect "] {
            let found = text.lines().any(|other| other.starts_with(line));
            assert!(found, "{} has no line {line:?}", path.display());
        }
    }
}

#[test]
fn an_error_has_the_line_the_place_a_hint_and_what_is_allowed() {
    let error = Scenario::parse("cluster 3 voters\ncampaign 1 ; deliver appent\n").unwrap_err();
    let expected = "line 2: unknown kind of message \"appent\"; did you mean \"append\"?\n  \
                    campaign 1 ; deliver appent\n                       ^^^^^^\n  \
                    allowed: any, append, append_resp, heartbeat, install_snapshot, pre_vote, pre_vote_resp, \
                    propose, propose_resp, read_index, read_index_resp, timeout_now, timeout_now_resp, vote, vote_resp";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_missing_wrong_or_additional_word_is_an_error_at_its_place() {
    let cases = [
        ("elect", "a node is missing", "     ^"),
        ("elect one", "a node must be a number", "      ^^^"),
        ("elect 1 2", "unexpected \"2\" after the statement", "        ^"),
        ("cut 1 2", "\"->\" is missing", "      ^"),
        ("disk 1 by foot", "\"by hand\" or \"at once\" is missing", "       ^^"),
        ("cluster 0 voters", "a cluster has at least one voter", "        ^"),
        ("campain 1", "unknown statement \"campain\"; did you mean \"campaign\"?", "^^^^^^^"),
        (
            "expect covnerged",
            "unknown expectation \"covnerged\"; did you mean \"converged\"?",
            "       ^^^^^^^^^",
        ),
        ("expect 1: king", "unknown role \"king\"", "          ^^^^"),
        (
            "change 1: demot 2",
            "unknown change \"demot\"; did you mean \"demote\"?",
            "          ^^^^^",
        ),
        ("change 1: add 4", "\"learner\" is missing", "              ^"),
        ("change 1: set members", "a node is missing", "                     ^"),
    ];
    for (text, message, caret) in cases {
        let error = Scenario::parse(text).unwrap_err();
        assert_eq!((error.message.as_str(), error.caret.as_str()), (message, caret), "{text}");
        assert!(!error.allowed.is_empty(), "{text}");
    }
}

#[test]
fn a_failed_expectation_is_reported_with_its_line() {
    let scenario = Scenario::parse("cluster 3 voters\nelect 1\nexpect leader 2\n").unwrap();
    let Err(failure) = scenario.run("wrong") else { panic!("node 2 is not the leader") };
    assert_eq!((failure.line, failure.statement.as_str()), (3, "expect leader 2"));
    let report = failure.report;
    assert!(report.contains("expected node 2 to be leader"), "{report}");
    assert!(report.contains("it is follower in term 1"), "{report}");
    assert!(report.lines().count() <= 40, "{report}");
}

#[test]
fn a_difference_from_the_golden_table_is_reported_with_file_and_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("golden.raft");
    fs::write(&path, "cluster 1 voters\ncampaign 1\ntrace\nsomething else\n").unwrap();
    let outcome = script::run_file(&path);
    if std::env::var_os("UPDATE").is_some_and(|update| update == "1") {
        return assert!(!fs::read_to_string(&path).unwrap().contains("something else"));
    }
    let Err(error) = outcome else { panic!("the tables differ") };
    assert!(error.to_string().starts_with(&format!("{}: line 4: ", path.display())), "{error}");
    let RunError::GoldenTable { line, expected, .. } = error else { panic!("{error}") };
    assert_eq!((line, expected.as_str()), (4, "something else"));
}

/// It would test nothing, and pass.
#[test]
fn a_file_without_a_step_is_an_error_that_names_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("empty.raft");
    for text in ["", "\n\n", "# elect 1\n", "cluster 3 voters\n--- Title\nremark nothing\n"] {
        fs::write(&path, text).unwrap();
        let Err(error) = script::run_file(&path) else { panic!("{text:?} has no step") };
        let expected = format!("{}: the file has no step: write a statement", path.display());
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
}

/// The text is the same whichever editor has saved it.
#[test]
fn line_ends_byte_order_marks_and_blanks_do_not_matter() {
    let text = "# title: a command\ncluster 1 voters\n--- Write\nelect 1 # a comment\n\
                propose 1: add 1 as write\nexpect write applied 1\n";
    let utf_16 = |mark: &[u8], unit: fn(u16) -> [u8; 2]| {
        let units = text.encode_utf16().flat_map(unit);
        mark.iter().copied().chain(units).collect::<Vec<u8>>()
    };
    let forms = [
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        text.replace('\n', "\u{2028}").into_bytes(),
        text.replace('\n', " \t\n").into_bytes(),
        text.replace('\n', "\n \t").into_bytes(),
        text.replace(" # ", "\t# ").into_bytes(),
        format!("\u{feff}{text}").into_bytes(),
        text.trim_end().as_bytes().to_vec(),
        utf_16(&[0xff, 0xfe], u16::to_le_bytes),
        utf_16(&[0xfe, 0xff], u16::to_be_bytes),
    ];
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("same.raft");
    let records = |content: &[u8]| {
        fs::write(&path, content).unwrap();
        let cluster = script::run_file(&path).unwrap_or_else(|error| panic!("{error}"));
        let mut bytes = Vec::new();
        cluster.trace().write(&mut bytes).unwrap();
        bytes
    };
    let expected = records(text.as_bytes());
    for form in forms {
        assert!(records(&form) == expected, "{:?}", String::from_utf8_lossy(&form));
    }
}

#[test]
fn a_golden_table_may_have_other_line_ends_and_blanks() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("golden.raft");
    let text = "cluster 1 voters\ncampaign 1\n";
    fs::write(&path, text).unwrap();
    let cluster = script::run_file(&path).unwrap_or_else(|error| panic!("{error}"));
    let table = Format::Terminal.render(&cluster.trace());
    for end in ["\n", "\r\n", "\r", "  \n"] {
        let golden = format!("{text}trace\n{table}\n").replace('\n', end);
        fs::write(&path, golden).unwrap();
        script::run_file(&path).unwrap_or_else(|error| panic!("{end:?}: {error}"));
    }
}

#[test]
fn a_file_that_is_no_text_is_an_error_with_the_line() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("latin.raft");
    fs::write(&path, b"elect 1\nremark caf\xe9\n").unwrap();
    let Err(error) = script::run_file(&path) else { panic!("it is not UTF-8") };
    assert!(error.to_string().contains("line 2 is not valid UTF-8"), "{error}");
}

#[test]
fn a_request_may_have_the_name_of_an_expectation() {
    for name in ["last", "leader", "no", "converged", "applied", "explain", "progress"] {
        let text = format!("elect 1 ; propose 1: add 1 as {name} ; expect {name} pending\n");
        let scenario = Scenario::parse(&text).unwrap_or_else(|error| panic!("{error}"));
        scenario.run("named").unwrap_or_else(|failure| panic!("{failure}"));
    }
}

#[test]
fn wrong_expectations_of_progress_and_processes_fail_with_what_is_found() {
    for (statement, found) in [
        ("expect progress 1 -> 2 probe", "but is Replicate at 1"),
        ("expect progress 1 -> 2 replicate at 2", "but is Replicate at 1"),
        ("expect progress 2 -> 1 replicate", "node 2 should replicate to node 1, but does not"),
        ("crash 2 ; expect up 2", "node 2 should be up, but it has crashed"),
        ("pause 2 ; expect up 2", "node 2 should be up, but it is paused"),
    ] {
        let scenario = Scenario::parse(&format!("elect 1 ; deliver all ; {statement}")).unwrap();
        let Err(failure) = scenario.run("wrong_progress") else { panic!("{statement} passes") };
        assert!(failure.report.contains(found), "{failure}");
    }
}
