//! The examples in the documents are those of the crate.

#![allow(clippy::unwrap_used, reason = "tests")]

use raft_server_fixtures::document::{compare, path};

/// A document with the code block behind the marker of a source file replaced by that file, without
/// its comments and attributes at the top.
fn with_example(document: &str, example: &str) -> String {
    let text = std::fs::read_to_string(path(document)).unwrap();
    let code = std::fs::read_to_string(path(example)).unwrap();
    let code: String = code
        .lines()
        .skip_while(|line| line.is_empty() || line.starts_with("//!") || line.starts_with("#!["))
        .map(|line| format!("{line}\n"))
        .collect();
    let marker = format!("<!-- {example} -->\n```rust");
    let (before, rest) = text.split_once(&marker).expect("the document has the marker");
    let (attributes, rest) = rest.split_once('\n').expect("the block has a first line");
    let end = rest.find("```\n").expect("the block has an end");
    format!("{before}{marker}{attributes}\n{code}{}", &rest[end..])
}

#[test]
fn documents_contain_the_counter_example() {
    let document = "raft-server/README.md";
    compare(document, &with_example(document, "raft-server/examples/counter.rs"));
}
