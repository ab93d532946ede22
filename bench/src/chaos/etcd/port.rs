//! Calls in the JSON form of etcd's API, each on a new connection to a random member.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::nodes::{Nodes, id_of};

/// Shorter than a lease, so that a holder can try another member.
const CALL_TIME_MAX: Duration = Duration::from_millis(700);

/// The etcd ports of all members.
#[derive(Clone, Debug)]
pub(super) struct Port {
    nodes: Arc<Nodes>,
    begun: Instant,
}

/// Why a call has no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    NotSent,
    /// The call may still take effect.
    Unknown,
}

/// The responses of a call that a member has accepted.
#[derive(Debug)]
pub(super) struct Responses {
    pub(super) node: NodeId,
    stream: BufReader<TcpStream>,
}

impl Port {
    pub(super) const fn new(nodes: Arc<Nodes>, begun: Instant) -> Self {
        Self { nodes, begun }
    }

    /// The time since the beginning of the run.
    pub(super) fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Sends a request, and returns its first response.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, Failure> {
        let call = async {
            let mut responses = self.open(path, std::slice::from_ref(request)).await?;
            responses.next().await.ok_or(Failure::Unknown)
        };
        timeout(CALL_TIME_MAX, call).await.unwrap_or(Err(Failure::Unknown))
    }

    /// Sends all requests of a call. It has no time limit.
    pub(super) async fn open(
        &self,
        path: &str,
        requests: &[impl Serialize],
    ) -> Result<Responses, Failure> {
        let body: Result<String, _> = requests.iter().map(serde_json::to_string).collect();
        let body = body.map_err(|_| Failure::NotSent)?;
        let place = fastrand::choice(self.nodes.members()).ok_or(Failure::NotSent)?;
        let connected = TcpStream::connect(self.nodes.addresses(place).etcd).await;
        let mut stream = connected.map_err(|_| Failure::NotSent)?;
        // With HTTP/1.0 a stream has no chunks.
        let request =
            format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.map_err(|_| Failure::Unknown)?;
        let mut responses = Responses { node: id_of(place), stream: BufReader::new(stream) };
        responses.read_head().await.ok_or(Failure::Unknown)?;
        Ok(responses)
    }
}

impl Responses {
    /// `None` at the end of the call, and after an error.
    pub(super) async fn next<T: DeserializeOwned>(&mut self) -> Option<T> {
        let mut line: Value = serde_json::from_str(&self.line().await?).ok()?;
        // Unknown fields are ignored, so an error would be an empty message.
        if line.get("error").is_some() {
            return None;
        }
        let result = line.get_mut("result").map(Value::take);
        serde_json::from_value(result.unwrap_or(line)).ok()
    }

    /// `None` unless the status is 200.
    async fn read_head(&mut self) -> Option<()> {
        let status = self.line().await?;
        while self.line().await? != "\r\n" {}
        (status.split(' ').nth(1) == Some("200")).then_some(())
    }

    async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        (self.stream.read_line(&mut line).await.ok()? > 0).then_some(line)
    }
}
