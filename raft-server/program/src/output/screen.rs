//! A terminal that is redrawn in place.

use std::io::{self, IsTerminal};

use raft_server_operations::terminal::printable::printable;

use super::stdout::write;

/// The size of a terminal that reports none.
const SIZE_DEFAULT: ScreenSize = ScreenSize { columns: 80, rows: 24 };
/// Hides the cursor, turns the wrapping of lines off, and moves to the first row.
const FRAME_START: &str = "\x1b[?25l\x1b[?7l\x1b[H";
/// Erases all below the frame, and restores the wrapping and the cursor.
const FRAME_END: &str = "\x1b[J\x1b[?7h\x1b[?25h";
/// Erases the row of the cursor.
const ERASE_ROW: &str = "\r\x1b[K";

/// The terminal of stdout, on which each frame replaces the one before. The last frame stays, with the cursor
/// below it.
///
/// Each frame restores the modes of the terminal, so that it is usable however the process stops or ends.
#[derive(Debug)]
pub(crate) struct Screen {
    is_drawn: bool,
}

/// The room for a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ScreenSize {
    pub(crate) columns: usize,
    /// Without the last row of the terminal, which is that of the cursor.
    pub(crate) rows: usize,
}

impl Screen {
    /// `None` if stdout is not a terminal that can move its cursor.
    pub(crate) fn open() -> Option<Self> {
        let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        (io::stdout().is_terminal() && !is_dumb).then_some(Self { is_drawn: false })
    }

    /// The room that the next frame has. It changes with the window.
    pub(crate) fn size(&self) -> ScreenSize {
        let reported = rustix::termios::tcgetwinsize(io::stdout()).ok();
        let size = reported.filter(|size| size.ws_col > 0 && size.ws_row > 0);
        let size = size.map_or(SIZE_DEFAULT, |size| ScreenSize {
            columns: size.ws_col.into(),
            rows: size.ws_row.into(),
        });
        ScreenSize { rows: size.rows.saturating_sub(1).max(1), ..size }
    }

    /// Replaces the frame with lines of text. Control characters are escaped, and what does not fit is cut
    /// off with a mark.
    pub(crate) fn draw(&mut self, text: &str) -> io::Result<()> {
        let size = self.size();
        // What the terminal showed before is scrolled away, not erased.
        let scroll = if self.is_drawn { String::new() } else { "\n".repeat(size.rows) };
        self.is_drawn = true;
        let rows = clipped(text, size).into_iter().map(|row| format!("{ERASE_ROW}{row}\r\n"));
        let rows: String = rows.collect();
        write(format!("{scroll}{FRAME_START}{rows}{FRAME_END}").as_bytes())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if self.is_drawn {
            // The terminal has echoed `^C` there. One that is gone is not an error.
            let _ = write(ERASE_ROW.as_bytes());
        }
    }
}

/// The rows of a text that fit.
fn clipped(text: &str, size: ScreenSize) -> Vec<String> {
    let mut rows: Vec<String> = text.lines().map(|line| printable(line).into_owned()).collect();
    if rows.len() > size.rows {
        let shown = size.rows.saturating_sub(1);
        let hidden = rows.len() - shown;
        rows.truncate(shown);
        rows.push(format!("({hidden} more lines)"));
    }
    for row in rows.iter_mut().filter(|row| row.chars().count() > size.columns) {
        *row = row.chars().take(size.columns.saturating_sub(1)).chain(['>']).collect();
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A frame that wraps or scrolls leaves parts of itself on the terminal.
    #[test]
    fn frame_is_clipped_to_the_terminal() {
        let rows = |text, columns, rows| clipped(text, ScreenSize { columns, rows });
        assert_eq!(rows("grün\nyellow\n", 4, 2), ["grün", "yel>"]);
        assert_eq!(rows("a\nb\nc\nd", 20, 3), ["a", "b", "(2 more lines)"]);
        assert_eq!(rows("a\nb", 1, 1), [">"]);
    }

    /// A node writes parts of a frame.
    #[test]
    fn text_of_a_frame_cannot_move_the_cursor() {
        assert_eq!(clipped("a\x1b[2Jb", SIZE_DEFAULT), ["a\\u{1b}[2Jb"]);
    }
}
