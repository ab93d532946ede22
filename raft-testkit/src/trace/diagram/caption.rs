//! The text above a diagram.

use super::elements::escaped;
use crate::trace::describe::clip;
use crate::trace::paragraph::in_lines;
use crate::trace::record::{Header, RECORDING_SCENARIO};

/// What fits into the narrowest picture.
const LINE_CHARACTERS_MAX: usize = 104;
const LINES_MAX: usize = 8;
const LINE_HEIGHT: f64 = 18.0;

/// The elements of the caption, and the height that they take below the title.
pub(super) fn of(header: &Header) -> (String, f64) {
    let title = if header.title.is_empty() { &header.scenario } else { &header.title };
    if header.scenario != RECORDING_SCENARIO {
        return (
            format!("<text class=\"title\" x=\"20\" y=\"30\">{}</text>\n", escaped(title)),
            0.0,
        );
    }
    // The diagram of an incident begins with the answer.
    let line = |class, y: f64, text: &str| {
        format!("<text {class} x=\"20\" y=\"{y}\">{}</text>\n", escaped(text))
    };
    let (mut elements, mut height) =
        (line("class=\"section\"", 26.0, &clip(title, LINE_CHARACTERS_MAX - 8)), 0.0);
    let answer = header.description.split("\n\n").next().unwrap_or_default();
    for text in in_lines(answer, LINE_CHARACTERS_MAX).iter().take(LINES_MAX) {
        height += LINE_HEIGHT;
        elements += &line("style=\"font-size:13px\"", 30.0 + height, text);
    }
    (elements, height)
}
