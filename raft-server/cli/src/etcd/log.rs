//! Translates the flags for the log.

use std::time::Duration;

use serde_json::{Map, Value};

use super::given::Given;
use super::translation::{Translation, span};

/// The size of a file in MiB at which etcd rotates it by default.
const ROTATION_MEBIBYTES: u32 = 100;

/// Translates the level, the format and the outputs.
pub(super) fn translate(given: &mut Given, out: &mut Translation) -> Result<(), String> {
    let (level, is_debug) = (given.text("log-level"), given.is_on("debug"));
    let level = match level.map(|level| level.to_ascii_lowercase()).as_deref() {
        _ if is_debug => Some("debug".to_owned()),
        None => None,
        Some(level @ ("debug" | "info" | "warn" | "error")) => Some(level.to_owned()),
        Some("dpanic" | "panic" | "fatal") => Some("error".to_owned()),
        Some(other) => {
            return Err(format!(
                "--log-level: `{other}` is not debug, info, warn, error, panic or fatal"
            ));
        }
    };
    out.set_some("log_level", "log-level", level);
    let format = match given.text("log-format").as_deref() {
        None | Some("json") => "json",
        Some("console") => "text",
        Some(other) => return Err(format!("--log-format: `{other}` is not json or console")),
    };
    out.set("log_format", "log-format", format);
    out.set("log_etcd_fields", "log-format", true);
    let flag = "warning-unary-request-duration";
    out.set(
        "slow_request_time",
        flag,
        span(given.time(flag).unwrap_or(Duration::from_millis(300))),
    );
    outputs(given, out);
    rotation(given, out);
    Ok(())
}

fn outputs(given: &mut Given, out: &mut Translation) {
    const FLAG: &str = "log-outputs";
    let Some(texts) = given.list(FLAG) else { return };
    let output = |text: &String| match text.as_str() {
        // systemd passes the stderr of a service to its journal.
        "default" | "systemd/journal" => "stderr".to_owned(),
        other => other.strip_prefix("file://").unwrap_or(other).to_owned(),
    };
    out.set("log_outputs", FLAG, texts.iter().map(output).collect::<Vec<_>>());
}

/// A configuration that cannot be read is logged, and the defaults apply. They delete no file.
fn rotation(given: &mut Given, out: &mut Translation) {
    const FLAG: &str = "log-rotation-config-json";
    let text = given.text(FLAG);
    if !given.is_on("enable-log-rotation") {
        return;
    }
    let keys = serde_json::from_str::<Map<String, Value>>(text.as_deref().unwrap_or("{}"));
    let keys = keys.unwrap_or_else(|error| {
        given.notes.push(format!("--{FLAG} has no effect: it is no JSON object: {error}"));
        Map::new()
    });
    let (mut mebibytes, mut files, mut days) = (0, 0, 0);
    for (key, value) in keys {
        let number = value.as_u64().and_then(|number| u32::try_from(number).ok());
        match (key.to_ascii_lowercase().as_str(), number) {
            ("maxsize", Some(number)) => mebibytes = number,
            ("maxbackups", Some(number)) => files = number,
            ("maxage", Some(number)) => days = number,
            _ if value.as_bool() == Some(false) => {}
            _ => given.notes.push(format!(
                "--{FLAG}: `{key}` has no effect: only maxsize, maxbackups and maxage count, as whole numbers"
            )),
        }
    }
    let mebibytes = if mebibytes == 0 { ROTATION_MEBIBYTES } else { mebibytes };
    out.set("log_rotation_bytes", FLAG, i64::from(mebibytes) << 20);
    out.set("log_rotation_files", FLAG, i64::from(files));
    let age = Duration::from_secs(u64::from(days) * 86_400);
    out.set_some("log_rotation_age", FLAG, (days > 0).then(|| span(age)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outputs_and_rotation_become_their_settings() {
        let line = r#"--log-outputs=default,file:///a,b --enable-log-rotation
                      --log-rotation-config-json={"MaxBackups":3,"maxage":2,"compress":true,"localtime":false}"#;
        let (mut given, mut out) = (Given::of_line(line).unwrap(), Translation::default());
        translate(&mut given, &mut out).unwrap();
        out.settings().unwrap();
        let expected = "log_outputs = ['stderr', '/a', 'b']\nlog_rotation_bytes = 104857600\n\
                        log_rotation_files = 3\nlog_rotation_age = '172800s'";
        for (key, value) in expected.parse::<toml::Table>().unwrap() {
            assert_eq!(out.table.get(&key), Some(&value), "{key}");
        }
        assert!(matches!(&given.notes[..], [note] if note.contains("`compress`")));
    }
}
