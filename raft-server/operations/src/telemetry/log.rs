//! The log on stderr, on stdout or in files, as text or JSON.
//!
//! Control characters are escaped, so that bytes from a client or peer can neither move the cursor of a
//! terminal nor forge a log line.

use std::borrow::Cow;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use raft_storage::data_directory::{shown_escaped_in, shown_in};
use serde_json::{Value, json};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use super::log_file::LogFile;
use super::log_level::LogLevel;
use crate::config::{Config, LogFilter, LogFormat, LogOutputs, LogPlace};
use crate::terminal::printable::{printable, printable_json};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::telemetry::log";

/// Starts logging for the whole process. Called once.
pub fn start(config: &Config) -> Arc<LogLevel> {
    let settings = &config.log;
    let (filter, handle) = reload::Layer::new(settings.filter.to_env_filter());
    let filtered = tracing_subscriber::registry().with(filter);
    let lines = tracing_subscriber::fmt::layer().with_ansi(false);
    let (outputs, failures) = Outputs::open(&config.log_outputs);
    match settings.format {
        LogFormat::Text => filtered.with(lines.with_writer(Escaped(outputs, text_line))).init(),
        LogFormat::Json => {
            let escape: Escape =
                if config.log_outputs.has_etcd_fields { with_etcd_fields } else { json_line };
            filtered.with(lines.json().with_writer(Escaped(outputs, escape))).init();
        }
    }
    for failure in failures {
        tracing::warn!(target: TARGET, "{failure}");
    }
    // It fails only without the subscriber, which lasts as long as the process.
    let apply = move |filter: &LogFilter| drop(handle.reload(filter.to_env_filter()));
    Arc::new(LogLevel::new(settings.filter.clone(), Box::new(apply)))
}

/// Whether the log goes to stderr, where the program also says why it exits.
pub fn logs_to_stderr(config: &Config) -> bool {
    config.log_outputs.places.contains(&LogPlace::Stderr)
}

/// A state machine logs the path that it was given, which leads through the handle of the data directory.
fn text_line(line: &str) -> Cow<'_, str> {
    match shown_in(line) {
        Cow::Borrowed(line) => printable(line),
        Cow::Owned(line) => printable(&line).into_owned().into(),
    }
}

/// As [`text_line`], for JSON.
fn json_line(line: &str) -> Cow<'_, str> {
    let escape = |name: &str| {
        let quoted = json!(name).to_string();
        quoted[1..quoted.len() - 1].to_owned()
    };
    match shown_escaped_in(line, escape) {
        Cow::Borrowed(line) => printable_json(line),
        Cow::Owned(line) => printable_json(&line).into_owned().into(),
    }
}

/// As [`json_line`], and repeats the time, the target and the message under the names that etcd has for them.
fn with_etcd_fields(line: &str) -> Cow<'_, str> {
    let parsed = serde_json::from_str::<Value>(line).ok();
    let Some((parsed, open)) = parsed.zip(line.strip_suffix('}')) else {
        return json_line(line);
    };
    let message = json!(parsed["fields"]["message"].as_str().unwrap_or_default());
    let (time, target) = (&parsed["timestamp"], &parsed["target"]);
    let line = format!(r#"{open},"ts":{time},"caller":{target},"msg":{message}}}"#);
    json_line(&line).into_owned().into()
}

/// The open outputs of the log.
#[derive(Default, Debug)]
struct Outputs {
    has_stderr: bool,
    has_stdout: bool,
    files: Vec<Mutex<LogFile>>,
}

impl Outputs {
    /// Stderr takes the place of a file that cannot be opened: that is no reason to keep a node down. Also returns a
    /// warning for each such file.
    fn open(settings: &LogOutputs) -> (Self, Vec<String>) {
        let (mut outputs, mut failures) = (Self::default(), Vec::new());
        for place in &settings.places {
            match place {
                LogPlace::Stderr => outputs.has_stderr = true,
                LogPlace::Stdout => outputs.has_stdout = true,
                LogPlace::File(path) => match LogFile::open(path, settings.rotation) {
                    Ok(file) => outputs.files.push(Mutex::new(file)),
                    Err(error) => failures.push(format!(
                        "cannot open the log file {}, so the log goes to stderr: {error}",
                        path.display()
                    )),
                },
            }
        }
        outputs.has_stderr |= !failures.is_empty();
        (outputs, failures)
    }
}

/// An output that fails, such as a file on a full disk, loses the line. The others still get it.
impl Write for &Outputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.has_stderr {
            let _ = io::stderr().write_all(line);
        }
        if self.has_stdout {
            let _ = io::stdout().write_all(line);
        }
        for file in &self.files {
            let mut file = file.lock().unwrap_or_else(PoisonError::into_inner);
            let _ = file.append(line, SystemTime::now());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Escapes the control characters in a line.
type Escape = fn(&str) -> Cow<'_, str>;

/// The outputs through [`Escaping`].
#[derive(Debug)]
struct Escaped(Outputs, Escape);

impl<'a> MakeWriter<'a> for Escaped {
    type Writer = Escaping<&'a Outputs>;

    fn make_writer(&'a self) -> Self::Writer {
        Escaping { inner: &self.0, escape: self.1 }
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
