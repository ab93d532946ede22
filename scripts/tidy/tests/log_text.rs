//! Logs have no `Debug` text. It shows Rust's syntax, such as `Some(..)`, changes with the names in the code, and
//! includes every field of a type, secrets too.

use tidy::{SourceFile, files, report};

const LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "error", "event"];

#[test]
fn logs_have_no_debug_text() {
    let files = files(&[".rs"]);
    let found: Vec<_> = files.iter().filter(|it| !it.is_test()).flat_map(violations).collect();
    report("`Debug` text in a log: use `%` and `Display`", &found);
}

#[test]
fn debug_text_is_found_in_fields_and_in_messages() {
    let lines = [
        r#"tracing::info!(?role, "a");"#,
        r#"warn!(a = f(b), http = ?address, "a");"#,
        r#"error!("a ) \" {role:#?}");"#,
        r#"debug_span!("a", b = field::debug(c));"#,
        r#"info!(a = b()?, %c, "is it up, ? (yes)"); assert!(a, "{b:?}");"#,
    ];
    let file = SourceFile { path: "a.rs".to_owned(), text: lines.join("\n") };
    assert_eq!(violations(&file), ["a.rs:1", "a.rs:2", "a.rs:3", "a.rs:4"]);
}

fn violations(file: &SourceFile) -> Vec<String> {
    let text = &file.text;
    let logs = |&at: &usize| {
        let name = text[..at].rsplit(|char: char| !char.is_alphanumeric() && char != '_').next();
        name.is_some_and(|name| LEVELS.contains(&name.trim_end_matches("_span")))
    };
    let calls = text.match_indices("!(").map(|(at, _)| at).filter(logs);
    calls
        .filter(|at| has_debug_text(&text[at + 1..]))
        .map(|at| format!("{}:{}", file.path, text[..at].matches('\n').count() + 1))
        .collect()
}

/// Looks from the parenthesis with which the text begins to the one that closes it.
fn has_debug_text(text: &str) -> bool {
    let (mut depth, mut is_in_string, mut previous) = (0, false, ' ');
    let mut chars = text.char_indices().filter(|(_, char)| !char.is_whitespace());
    while let Some((at, char)) = chars.next() {
        match (char, is_in_string) {
            ('"', _) => is_in_string = !is_in_string,
            ('\\', true) if text[at + 1..].starts_with(['"', '\\']) => _ = chars.next(),
            ('}', true) if previous == '?' => return true,
            ('?', false) if "(,=".contains(previous) => return true,
            ('(', false) if text[..at].ends_with("field::debug") => return true,
            ('(', false) => depth += 1,
            (')', false) if depth == 1 => break,
            (')', false) => depth -= 1,
            _ => {}
        }
        previous = char;
    }
    false
}
