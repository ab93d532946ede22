//! Breaks a paragraph into lines.

/// Lines of at most this width, unless a word is longer. Control characters count as spaces.
pub fn in_lines(paragraph: &str, width_max: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in paragraph.split(|letter: char| letter == ' ' || letter.is_control()) {
        match lines.last_mut().filter(|line| line.len() + word.len() < width_max) {
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}
