//! The log on stderr, as text or JSON.
//!
//! Control characters are escaped, so that bytes from a client or peer can neither move the cursor of a
//! terminal nor forge a log line.

use std::borrow::Cow;
use std::io::{self, Write};
use std::sync::Arc;

use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use super::log_level::LogLevel;
use crate::config::{LogFilter, LogFormat, LogSettings};
use crate::terminal::printable::{printable, printable_json};

/// Starts logging for the whole process. Called once.
pub fn start(settings: &LogSettings) -> Arc<LogLevel> {
    let (filter, handle) = reload::Layer::new(settings.filter.to_env_filter());
    let filtered = tracing_subscriber::registry().with(filter);
    let lines = tracing_subscriber::fmt::layer().with_ansi(false);
    match settings.format {
        LogFormat::Text => filtered.with(lines.with_writer(EscapedStderr(printable))).init(),
        LogFormat::Json => {
            filtered.with(lines.json().with_writer(EscapedStderr(printable_json))).init();
        }
    }
    // It fails only without the subscriber, which lasts as long as the process.
    let apply = move |filter: &LogFilter| drop(handle.reload(filter.to_env_filter()));
    Arc::new(LogLevel::new(settings.filter.clone(), Box::new(apply)))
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
