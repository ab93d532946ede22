//! The process of one host.

use std::io::{BufRead, BufReader, Write};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use bench_kit::Process;
use serde::de::DeserializeOwned;

use crate::control::Request;

/// Longer than a host waits by itself, so that it can say what it has waited for.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(90);

/// A child process that speaks the lines of [`control`](crate::control). Dropping it kills it.
pub(crate) struct HostProcess {
    node: u64,
    pub(crate) process: Process,
    input: ChildStdin,
    lines: Receiver<String>,
}

impl HostProcess {
    pub(crate) fn start(node: u64, mut command: Command) -> anyhow::Result<Self> {
        let mut process = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let input = process.stdin.take().expect("its input is a pipe");
        let output = BufReader::new(process.stdout.take().expect("its output is a pipe"));
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        Ok(Self { node, process, input, lines })
    }

    pub(crate) fn send(&mut self, request: Request) -> anyhow::Result<()> {
        let line = serde_json::to_string(&request)? + "\n";
        let sent = self.input.write_all(line.as_bytes());
        sent.with_context(|| format!("host {} has ended before {request:?}", self.node))
    }

    pub(crate) fn receive<T: DeserializeOwned>(&mut self) -> anyhow::Result<T> {
        let node = self.node;
        match self.lines.recv_timeout(RESPONSE_TIME_MAX) {
            Ok(line) => serde_json::from_str(&line)
                .with_context(|| format!("host {node} has printed {line:.200}")),
            Err(RecvTimeoutError::Timeout) => {
                bail!("host {node} has not responded in {RESPONSE_TIME_MAX:?}")
            }
            Err(RecvTimeoutError::Disconnected) => bail!("host {node} has ended"),
        }
    }

    pub(crate) fn ask<T: DeserializeOwned>(&mut self, request: Request) -> anyhow::Result<T> {
        self.send(request)?;
        self.receive().with_context(|| format!("{request:?}"))
    }
}
