//! Text of others in the output: control characters are escaped, so that a peer, a key or a certificate can
//! neither move the cursor of a terminal nor forge a line.

use std::borrow::Cow;
use std::fmt;

/// A part of a line, with all control characters escaped, line breaks included.
pub fn printable(text: &str) -> Cow<'_, str> {
    escaped(text, is_control, |c| c.escape_default().to_string())
}

/// The message of an error that may contain text of others, as a part of a line.
pub fn one_line(error: impl fmt::Display) -> String {
    printable(&error.to_string()).into_owned()
}

/// Lines of text, with all control characters but the line breaks escaped.
pub fn printable_lines(text: &str) -> Cow<'_, str> {
    escaped(text, |c| c != '\n' && is_control(c), |c| c.escape_default().to_string())
}

/// JSON with the control characters escaped that JSON permits in a text. The value stays the same.
pub fn printable_json(json: &str) -> Cow<'_, str> {
    escaped(json, is_control, |c| format!("\\u{:04x}", u32::from(c)))
}

/// Whether a terminal does not show a character, but does something because of it.
fn is_control(c: char) -> bool {
    c.is_control() || changes_direction(c)
}

/// Characters that change the direction in which a terminal shows text, and those that separate lines
/// and paragraphs.
const fn changes_direction(c: char) -> bool {
    matches!(
        c,
        '\u{061c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    )
}

fn escaped(
    text: &str,
    is_escaped: impl Fn(char) -> bool,
    escape: impl Fn(char) -> String,
) -> Cow<'_, str> {
    if !text.contains(&is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        if is_escaped(c) {
            shown += &escape(c);
        } else {
            shown.push(c);
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_other_text_stays() {
        let text = "a\u{1b}]0;x\u{7}\r\n\u{9b}31m\u{7f}\u{202e}\u{2066} grün\t日本";
        let line = "a\\u{1b}]0;x\\u{7}\\r\\n\\u{9b}31m\\u{7f}\\u{202e}\\u{2066} grün\\t日本";
        assert_eq!(printable(text), line);
        assert_eq!(printable_lines(text), line.replace("\\n", "\n"));
        assert!(matches!(printable("grün"), Cow::Borrowed("grün")));
    }

    /// A terminal executes U+009B like an escape sequence, and JSON permits it.
    #[test]
    fn json_has_no_control_characters_and_the_same_value() {
        let value = serde_json::json!({ "k\u{9b}": "\u{1b}[2J\u{7f}\u{202e}\n\\u grün" });
        let json = value.to_string();
        assert!(json.contains(is_control));
        let shown = printable_json(&json);
        assert!(!shown.contains(is_control) && shown.contains("grün"), "{shown}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&shown).unwrap(), value);
    }
}
