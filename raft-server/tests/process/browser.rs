//! Headless Chromium with one tab, controlled through a pipe.

use std::io::{BufRead, BufReader, Write};
use std::process::{ChildStdout, Command, Stdio};

use bench_kit::Process;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::poll;

/// A running browser. It ends when this is dropped.
pub(super) struct Browser {
    process: Process,
    responses: BufReader<ChildStdout>,
    last_id: u64,
    session: Option<Value>,
    _profile: TempDir,
}

impl Browser {
    /// `None` if no browser is installed.
    pub(super) fn start() -> Option<Self> {
        let path = std::env::var_os("PATH")?;
        let installed =
            |name| std::env::split_paths(&path).map(|it| it.join(name)).find(|it| it.is_file());
        let known = ["chromium", "chromium-browser", "google-chrome", "chrome"];
        let program = known.into_iter().find_map(installed)?;
        let profile = tempfile::tempdir().unwrap();
        // It reads commands from descriptor 3 and responds on descriptor 4.
        let mut shell = Command::new("sh");
        shell
            .args(["-c", "exec \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1", "sh"])
            .arg(program)
            .args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run"])
            .args(["--disable-background-networking", "--disable-component-update"])
            .args(["--disable-sync", "--remote-debugging-pipe"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .args(rustix::process::geteuid().is_root().then_some("--no-sandbox"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = Process::start(&mut shell).unwrap();
        let responses = BufReader::new(process.stdout.take().unwrap());
        let mut browser = Self { process, responses, last_id: 0, session: None, _profile: profile };
        let mut target = browser.call("Target.createTarget", &json!({ "url": "about:blank" }));
        target["flatten"] = true.into();
        browser.session = Some(browser.call("Target.attachToTarget", &target)["sessionId"].take());
        Some(browser)
    }

    /// Calls a method of the DevTools protocol.
    pub(super) fn call(&mut self, method: &str, parameters: &Value) -> Value {
        self.last_id += 1;
        let mut request = json!({ "id": self.last_id, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        self.process.stdin.as_mut().unwrap().write_all(format!("{request}\0").as_bytes()).unwrap();
        loop {
            let mut message = Vec::new();
            self.responses.read_until(0, &mut message).unwrap();
            assert_eq!(message.pop(), Some(0), "the browser has ended");
            let mut message: Value = serde_json::from_slice(&message).unwrap();
            if message["id"] == self.last_id {
                return message["result"].take();
            }
        }
    }

    /// The value of a script in the page, or the description of its exception.
    pub(super) fn evaluate(&mut self, script: &str) -> Value {
        let request = json!({ "expression": script, "awaitPromise": true, "returnByValue": true });
        let mut result = self.call("Runtime.evaluate", &request)["result"].take();
        result.get("value").cloned().unwrap_or_else(|| result["description"].take())
    }

    /// Waits until the page shows a text.
    pub(super) fn wait_for(&mut self, text: &str) {
        let browser = std::cell::RefCell::new(self);
        let shown = || browser.borrow_mut().evaluate("document.body.innerText");
        poll::until_contains(|| shown().as_str().unwrap_or_default().to_owned(), text);
    }

    /// Presses a key.
    pub(super) fn press(&mut self, key: &str) {
        for event in ["keyDown", "keyUp"] {
            self.call("Input.dispatchKeyEvent", &json!({ "type": event, "key": key }));
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The browser ends with the pipe, and ends its other processes.
        poll::ended(&mut self.process);
    }
}
