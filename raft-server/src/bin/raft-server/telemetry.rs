//! The log on stderr, as text or JSON.
//!
//! Control characters are escaped, so that bytes from a client or peer can neither move the cursor of a
//! terminal nor forge a log line.

use std::borrow::Cow;
use std::io::{self, Write};

use tracing_subscriber::fmt::MakeWriter;

use crate::config::{LogFormat, LogSettings};
use crate::printable::{printable, printable_json};

/// Starts logging for the whole process. Called once.
pub(crate) fn start(settings: &LogSettings) {
    let filter = settings.filter.to_env_filter();
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
    match settings.format {
        LogFormat::Text => builder.with_writer(EscapedStderr(printable)).init(),
        LogFormat::Json => builder.json().with_writer(EscapedStderr(printable_json)).init(),
    }
}

/// Escapes the control characters in a line.
type Escape = fn(&str) -> Cow<'_, str>;

/// Stderr through [`Escaping`].
#[derive(Clone, Copy, Debug)]
struct EscapedStderr(Escape);

impl<'a> MakeWriter<'a> for EscapedStderr {
    type Writer = Escaping<io::Stderr>;

    fn make_writer(&'a self) -> Self::Writer {
        Escaping { inner: io::stderr(), escape: self.0 }
    }
}

/// Writes log lines with control characters escaped, except the line break at the end. Each call of
/// `write` passes a whole line.
#[derive(Debug)]
struct Escaping<W> {
    inner: W,
    escape: Escape,
}

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let (body, end) = text.strip_suffix('\n').map_or((&*text, ""), |body| (body, "\n"));
        self.inner.write_all(((self.escape)(body).into_owned() + end).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_a_log_line_are_escaped() {
        let mut out = Vec::new();
        let line = "put key=\u{1b}[2J\nERROR fake\r\u{9b}31m\u{202e} grün\n";
        let mut log = Escaping { inner: &mut out, escape: printable };
        log.write_all(line.as_bytes()).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "put key=\\u{1b}[2J\\nERROR fake\\r\\u{9b}31m\\u{202e} grün\n"
        );
        let mut out = Vec::new();
        let mut log = Escaping { inner: &mut out, escape: printable_json };
        log.write_all("{\"key\":\"\u{9b}31m\"}\n".as_bytes()).unwrap();
        assert_eq!(out, b"{\"key\":\"\\u009b31m\"}\n");
    }
}
