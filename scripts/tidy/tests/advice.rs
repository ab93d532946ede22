//! What messages and documents advise.

use super::words::words_of;
use super::{files, report};

/// What destroys data.
const VERBS: &[&str] = &["empty", "delete", "remove", "wipe", "discard", "erase"];
const ARTICLES: &[&str] = &["the", "this", "its", "their", "your", "all", "old"];
const OBJECTS: &[&str] = &["directory", "directories"];

/// Where the first of these words begin an advice to remove a directory with data.
fn advice_in(text: &str) -> Vec<String> {
    let without_comments = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let words: Vec<_> = without_comments.flat_map(words_of).collect();
    let is_in = |list: &[&str], word: &String| list.contains(&word.as_str());
    let at = |start: usize| {
        let (verb, rest) = words[start..].split_first()?;
        let articles = rest.iter().take_while(|word| is_in(ARTICLES, word)).count();
        let object = rest[articles..].iter().find(|word| *word != "data");
        let found =
            is_in(VERBS, verb) && articles > 0 && object.is_some_and(|word| is_in(OBJECTS, word));
        found.then(|| words[start..(start + 6).min(words.len())].join(" "))
    };
    (0..words.len()).filter_map(at).collect()
}

/// An operator that follows such an advice at each node that gives it destroys the last copies.
#[test]
fn no_message_and_no_document_advises_to_remove_a_data_directory() {
    let files = files(&[".rs", ".md"]);
    let violations: Vec<_> = files
        .iter()
        .filter(|file| file.path != "CHANGELOG.md" && !file.path.contains("/tests/"))
        .flat_map(|file| advice_in(&file.text).into_iter().map(|it| format!("{}: {it}", file.path)))
        .collect();
    report("advice to remove data; let operators move the directory away", &violations);
}

#[test]
fn advice_is_found_across_lines() {
    let found = advice_in(
        "\"correct it, empty the data \\\n  directory and start\"\n// delete the directory\n",
    );
    assert_eq!(found, ["empty the data directory and start"]);
}
