//! Log filters such as `raft_server::node=debug` select the same lines in every release.

use tidy::{SourceFile, files, report};

const LEVELS: [&str; 5] = ["trace", "debug", "info", "warn", "error"];

/// The default target is the path of the module, which begins with the name of its crate.
#[test]
fn server_logs_under_the_name_of_raft_server() {
    let files = files(&[".rs"]);
    let of_server = files.iter().filter(|it| it.path.starts_with("raft-server/") && !it.is_test());
    report(
        "logging without a target in `raft_server::`",
        &of_server.flat_map(violations).collect::<Vec<_>>(),
    );
}

#[test]
fn line_without_a_target_or_with_another_one_is_found() {
    let text = "const TARGET: &str = \"raft_server_node\";\ninfo!(\n  target: TARGET, \"a\");\n\
                tracing::warn!(\"b\");\ncompile_error!(\"c\");\ndebug_span!(\"d\");\n";
    let file = SourceFile { path: "a.rs".to_owned(), text: text.to_owned() };
    assert_eq!(violations(&file), ["a.rs:1", "a.rs:4", "a.rs:6"]);
}

fn violations(file: &SourceFile) -> Vec<String> {
    let text = &file.text;
    let followed_otherwise = |start: &'static str, expected: &'static str| {
        let places = text.match_indices(start).map(|(at, _)| at);
        places.filter(move |at| !text[at + start.len()..].trim_start().starts_with(expected))
    };
    let logs = |&at: &usize| {
        let name = text[..at].rsplit(|char: char| !char.is_alphanumeric() && char != '_').next();
        name.is_some_and(|name| LEVELS.contains(&name.trim_end_matches("_span")))
    };
    followed_otherwise("const TARGET: &str =", "\"raft_server::")
        .chain(followed_otherwise("!(", "target: TARGET").filter(logs))
        .map(|at| format!("{}:{}", file.path, text[..at].matches('\n').count() + 1))
        .collect()
}
