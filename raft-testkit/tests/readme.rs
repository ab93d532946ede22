//! The test and the rows of traces that the documents show are real.

use std::fs;
use std::path::Path;

use raft_testkit::script::Scenario;
use raft_testkit::trace::format::Format;
use raft_testkit::{Cluster, leader_is};

/// The test on the front page of the repository, line by line.
fn test_of_the_readme() -> Cluster {
    let mut c = Cluster::new(3);
    c.elect(1);
    c.partition(&[&[1], &[2, 3]]); // the leader is cut off
    let write = c.propose(1, "add 1"); // and appends an entry that it cannot commit
    c.campaign(2);
    c.deliver_until(leader_is(2));
    c.heal();
    c.deliver_all();
    c.expect(write).is_unknown();
    c.expect_leader(2, 2);
    c
}

#[test]
fn the_readme_shows_the_test_of_this_file() {
    let shown = first_block("README.md", "rust");
    let indented: Vec<String> = shown.lines().map(|line| format!("    {line}\n")).collect();
    let body = format!("-> Cluster {{\n{}    c\n}}", indented.concat());
    assert!(include_str!("readme.rs").contains(&body), "README.md shows another test:\n{shown}");
}

#[test]
fn the_readme_shows_rows_of_the_trace_of_its_test() {
    let table = Format::Terminal.render(&test_of_the_readme().trace());
    // The README leaves out the first column, which has the numbers of the records.
    let rows = table.lines().filter_map(|row| Some(row.trim_start().split_once(' ')?.1));
    assert_excerpt(&first_block("README.md", "text"), &rows.collect::<Vec<_>>().join("\n"));
}

#[test]
fn the_page_on_traces_shows_rows_of_its_scenario() {
    let file = read("raft-testkit/scenarios/stale_leader.raft");
    let (statements, _golden_table) = file.split_once("\ntrace\n").unwrap();
    let scenario = Scenario::parse(statements).unwrap_or_else(|error| panic!("{error}"));
    let trace = scenario.run("docs_traces").unwrap_or_else(|error| panic!("{error}")).trace();
    assert_excerpt(
        &first_block("docs/testing/traces.md", "text"),
        &Format::Terminal.render(&trace),
    );

    let page = read("docs/testing/traces.md");
    let is_event = |row: &&str| row.starts_with("| N-1 Role |") || row.starts_with("| LEAD |");
    let events: Vec<&str> = page.lines().filter(is_event).collect();
    assert_excerpt(&events.join("\n"), &Format::Markdown.render(&trace));
}

/// Each line of `shown` is a line of `table`, in the same order. The width of columns may differ.
#[track_caller]
fn assert_excerpt(shown: &str, table: &str) {
    assert!(shown.lines().count() >= 5, "too few rows:\n{shown}");
    let mut rows = table.lines();
    for line in shown.lines() {
        let found = rows.any(|row| row.split_whitespace().eq(line.split_whitespace()));
        assert!(found, "this row is missing or out of order:\n{line}\n\n{table}");
    }
}

/// The content of the first code block with this language.
fn first_block(document: &str, language: &str) -> String {
    let text = read(document);
    let (_, rest) = text.split_once(&format!("```{language}\n")).expect("it has such a block");
    rest.split_once("```").expect("the block has an end").0.to_owned()
}

fn read(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
