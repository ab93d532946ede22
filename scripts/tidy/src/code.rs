//! Commands and other code in documents.

use std::fmt;

use crate::files::{SourceFile, files};

/// A span of code in a document, or a command in one of its blocks.
#[derive(Debug)]
pub struct Code {
    /// The code, on one line.
    pub text: String,
    /// Whether it is in a block, which a reader types as it is. A span may name just a part of a command.
    pub is_in_block: bool,
    document: String,
    line: usize,
}

impl Code {
    /// The program and the arguments of the first command, without optional parts (`[...]`).
    #[must_use]
    pub fn words(&self) -> Vec<String> {
        let text = self.text.split(" #").next().unwrap_or_default();
        let mut words = split_words(text);
        words.retain(|word| word != "...");
        let variables = words.iter().take_while(|word| sets_variable(word)).count();
        words.split_off(variables)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.document, self.line, self.text)
    }
}

/// The commands with arguments that the documents show of a program. The changelog does not count.
///
/// # Panics
/// When there is none: a check of them would pass without having checked anything.
#[must_use]
pub fn commands_of(program: &str) -> Vec<Code> {
    let documents = files(&[".md"]);
    let current = documents.iter().filter(|document| document.path != "CHANGELOG.md");
    let mut commands: Vec<_> = current.flat_map(code_in).collect();
    commands.retain(|code| matches!(code.words().as_slice(), [first, _, ..] if first == program));
    assert!(!commands.is_empty(), "no document has a command of {program}");
    commands
}

/// The commands in the blocks of a document, and then its spans of code.
#[must_use]
pub fn code_in(document: &SourceFile) -> Vec<Code> {
    let code =
        |line, text, is_in_block| Code { text, is_in_block, document: document.path.clone(), line };
    let mut found: Vec<Code> = Vec::new();
    let mut block = None;
    let mut prose = String::new();
    for (number, line) in document.text.lines().enumerate() {
        match (line.trim_start().strip_prefix("```"), block) {
            (Some(_), Some(_)) => block = None,
            (Some(language), None) => block = Some(language),
            (None, Some("" | "sh" | "console")) => {
                let text = line.trim().trim_start_matches("$ ");
                if let Some(continued) = found.last_mut().filter(|last| last.text.ends_with('\\')) {
                    continued.text.pop();
                    continued.text += text;
                } else {
                    found.push(code(number + 1, text.to_owned(), true));
                }
            }
            (None, Some(_)) => {}
            (None, None) => prose += line,
        }
        prose.push('\n');
    }
    // A span may continue on the next line.
    let mut line = 1;
    for (number, part) in prose.split('`').enumerate() {
        if number % 2 == 1 {
            found.push(code(line, part.split_whitespace().collect::<Vec<_>>().join(" "), false));
        }
        line += part.matches('\n').count();
    }
    found
}

/// Splits at spaces outside of quotes, up to the first operator of a shell.
fn split_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            ' ' => words.extend(word.take()),
            '"' | '\'' => {
                word.get_or_insert_default().extend(chars.by_ref().take_while(|next| *next != char))
            }
            '[' if word.is_none() => _ = chars.find(|next| *next == ']'),
            '|' | '&' | '<' | '>' if word.is_none() => break,
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    words
}

fn sets_variable(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| {
        !name.is_empty() && name.chars().all(|char| char.is_ascii_uppercase() || char == '_')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_blocks_and_in_text() {
        let text = "Run `a\nb [--c d]` or:\n\n```sh\n$ A=1 e \\\n  f # g\nh 'i \"j\"' < k\n```\n";
        let document = SourceFile { path: "x.md".to_owned(), text: text.to_owned() };
        let commands: Vec<_> = code_in(&document).iter().map(Code::words).collect();
        assert_eq!(commands, [["e", "f"], ["h", "i \"j\""], ["a", "b"]]);
    }
}
