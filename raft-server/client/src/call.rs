//! One call: attempts at one node after another, until one succeeds or the timeout expires.
//!
//! Of the [retries of a command](crate#retries-of-a-command) this module owns all that cross the
//! connection: after a refusal, a lost response, or an outcome that the node could not learn.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use raft_server_protocol::commands::SessionId;
use raft_server_protocol::wire::{
    Call, FrameError, Refusal, Reply, RequestBody, Response, ResponseBody,
};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::debug;

use crate::call_stream::CallStream;
use crate::config::{ClientConfig, Retry};
use crate::connection::{NodeConnection, RequestError};
use crate::dial::{Dialler, no_response};
use crate::error::Error;
use crate::exchange::Exchange;
use crate::nodes::{NodeIndex, Nodes, Target};
use crate::progress::{Attempts, Progress, RetrySafety};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::client::call";

/// What all clones of a client share.
#[derive(Debug)]
pub(crate) struct Caller {
    nodes: Nodes,
    timeout: Duration,
    disk_timeout: Duration,
    silence_timeout: Duration,
    retry: Retry,
    idle_sessions: Mutex<Vec<IdleSession>>,
    /// When a node has last replied that it serves no call in a session.
    pub(crate) lacked_sessions_at: Mutex<Option<Instant>>,
}

/// A session without a write in flight.
#[derive(Debug)]
pub(crate) struct IdleSession {
    pub(crate) id: SessionId,
    pub(crate) last_serial: u64,
}

/// How one attempt ended.
enum Attempt<R> {
    Response(R),
    /// The request did not reach the node.
    NotSent(String),
    /// The request may have reached the node.
    Lost(String),
    /// The request does not fit in a frame and was not sent.
    TooLarge(FrameError),
    /// It did not begin: a connection was established meanwhile, perhaps to another node.
    Superseded,
}

impl Caller {
    pub(crate) fn new(config: ClientConfig) -> Result<Self, Error> {
        if config.endpoints.is_empty() {
            let reason = "no endpoint is set: set the client address of at least one node";
            return Err(Error::Config(reason.to_owned()));
        }
        let dialler = Dialler::new(&config)?;
        Ok(Self {
            nodes: Nodes::new(dialler, &config.endpoints, config.timeout),
            timeout: config.timeout,
            disk_timeout: config.disk_time_max(),
            silence_timeout: config.silence_timeout,
            retry: config.retry,
            idle_sessions: Mutex::default(),
            lacked_sessions_at: Mutex::default(),
        })
    }

    /// Closes every connection, and returns once the nodes were sent the closes.
    pub(crate) async fn close(&self) {
        self.nodes.close_and_send().await;
    }

    pub(crate) const fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub(crate) const fn retry(&self) -> Retry {
        self.retry
    }

    /// The deadline of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// The time limit of a request that waits for the disk of a node.
    pub(crate) const fn disk_timeout(&self) -> Duration {
        self.disk_timeout
    }

    /// Whether no node can be reached, and another attempt would fail in the same way.
    pub(crate) fn cannot_connect(&self) -> bool {
        self.nodes.permanent_failures().is_some()
    }

    /// Calls the leader.
    pub(crate) async fn call_leader(
        &self,
        body: RequestBody,
        retry_safety: RetrySafety,
        deadline: Instant,
    ) -> Result<(ResponseBody, Attempts), Error> {
        self.call(Target::Leader, body, retry_safety, deadline).await
    }

    /// Calls any node.
    pub(crate) async fn call_any(&self, body: RequestBody) -> Result<ResponseBody, Error> {
        let deadline = self.deadline();
        let called = self.call(Target::AnyNode, body, RetrySafety::Idempotent, deadline).await;
        called.map(|(response, _)| response)
    }

    /// Calls one node, without a retry.
    pub(crate) async fn call_at(
        &self,
        address: &str,
        body: RequestBody,
    ) -> Result<ResponseBody, Error> {
        self.call_at_for(address, body, self.timeout).await
    }

    /// As [`Self::call_at`], for a request that waits for the disk of the node. The loss of the connection reports a
    /// node that does not run.
    pub(crate) async fn call_disk_at(
        &self,
        address: &str,
        body: RequestBody,
    ) -> Result<ResponseBody, Error> {
        self.call_at_for(address, body, self.disk_timeout).await
    }

    /// As [`Self::call_at`], on a stream of its own.
    pub(crate) async fn reply_at(&self, address: &str, call: &Call) -> Result<Reply, Error> {
        self.replies_at(address, call, self.timeout).await.map(|(reply, _)| reply)
    }

    /// As [`Self::reply_at`], with the stream of the further replies.
    pub(crate) async fn replies_at(
        &self,
        address: &str,
        call: &Call,
        time_max: Duration,
    ) -> Result<(Reply, CallStream), Error> {
        let (reply, stream) = self.exchange_at(address, call, time_max).await?;
        if let Reply::Invalid(reason) = reply {
            return Err(Error::Invalid { reason });
        }
        if let Reply::Unavailable(reason) | Reply::Unknown(reason) = reply {
            return Err(Error::Unavailable { reason });
        }
        Ok((reply, stream))
    }

    async fn call_at_for(
        &self,
        address: &str,
        body: RequestBody,
        time_max: Duration,
    ) -> Result<ResponseBody, Error> {
        match self.exchange_at(address, &body, time_max).await? {
            Response { body: ResponseBody::Refused(Refusal::Invalid { reason }), .. } => {
                Err(Error::Invalid { reason })
            }
            Response { body: ResponseBody::Refused(refusal), .. } => {
                Err(Error::Unavailable { reason: refusal.to_string() })
            }
            response => Ok(response.body),
        }
    }

    async fn exchange_at<E: Exchange>(
        &self,
        address: &str,
        exchange: &E,
        time_max: Duration,
    ) -> Result<E::Received, Error> {
        let node = self.nodes.index_of(address);
        let deadline = self.deadline();
        let unavailable = |reason| Error::Unavailable { reason };
        let connection = match timeout_at(deadline, self.nodes.connection(node)).await {
            Ok(dialled) => dialled.map_err(|error| unavailable(error.reason))?,
            Err(_) => return Err(unavailable(format!("{address} does not respond in time"))),
        };
        match timeout(time_max, exchange.send(&connection)).await {
            Ok(Ok(received)) => Ok(received),
            Ok(Err(RequestError::NotSent(reason) | RequestError::Lost(reason))) => {
                Err(unavailable(format!("{address}: {reason}")))
            }
            Ok(Err(RequestError::Frame(error))) => {
                Err(Error::Invalid { reason: error.to_string() })
            }
            Err(_) => {
                let seconds = time_max.as_secs_f64();
                Err(unavailable(format!("{address} does not respond within {seconds} seconds")))
            }
        }
    }

    pub(crate) fn take_session(&self) -> Option<IdleSession> {
        self.idle_sessions.lock().unwrap_or_else(PoisonError::into_inner).pop()
    }

    pub(crate) fn return_session(&self, session: IdleSession) {
        self.idle_sessions.lock().unwrap_or_else(PoisonError::into_inner).push(session);
    }

    /// Calls one node after another until one responds or the time is over.
    pub(crate) async fn call<E: Exchange>(
        &self,
        target: Target,
        body: E,
        retry_safety: RetrySafety,
        deadline: Instant,
    ) -> Result<(E::Result, Attempts), Error> {
        let mut progress = Progress::new(retry_safety);
        loop {
            let node = self.nodes.pick(target);
            match self.attempt((target, node), &body, &mut progress, deadline).await {
                Attempt::Response(response) => {
                    if let Some(response) =
                        E::conclude(&self.nodes, (target, node), response, &mut progress)?
                    {
                        return Ok((response, progress.attempts()));
                    }
                }
                Attempt::NotSent(reason) => {
                    debug!(target: TARGET, address = self.nodes.address(node), reason, "request not sent");
                    self.nodes.avoid(node);
                    if let Some(reason) = self.nodes.permanent_failures() {
                        return Err(progress.error(Error::Unavailable { reason }));
                    }
                    progress.failed(reason);
                }
                Attempt::Lost(reason) => {
                    debug!(target: TARGET, address = self.nodes.address(node), reason, "response lost");
                    self.nodes.avoid(node);
                    progress.lost(reason)?;
                }
                Attempt::TooLarge(error) => {
                    return Err(progress.error(Error::Invalid { reason: error.to_string() }));
                }
                Attempt::Superseded => {}
            }
            let pause = progress.take_pause();
            if Instant::now() + pause >= deadline {
                return Err(progress.timed_out());
            }
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }

    async fn attempt<E: Exchange>(
        &self,
        (target, node): (Target, NodeIndex),
        body: &E,
        progress: &mut Progress,
        deadline: Instant,
    ) -> Attempt<E::Received> {
        let connection = match self.nodes.established(node) {
            Some(connection) => connection,
            // Futures that few calls need are boxed: every call would take their memory, and the time to move it.
            None => {
                if progress.is_first_connection()
                    && Box::pin(self.connects_meanwhile(target, deadline)).await
                {
                    return Attempt::Superseded;
                }
                match Box::pin(self.connect(node, deadline)).await {
                    Ok(connection) => connection,
                    Err(reason) => return Attempt::NotSent(reason),
                }
            }
        };
        if !connection.is_responsive()
            && !Box::pin(self.responds_again(node, &connection, deadline)).await
        {
            return Attempt::NotSent(no_response(&self.nodes.address(node)));
        }
        let mut response = pin!(body.send(&connection));
        let soon = deadline.min(Instant::now() + self.silence_timeout);
        let received = timeout_at(soon, &mut response).await;
        let received = match received {
            Ok(received) => Ok(received),
            // Only a node that takes this long can be silent.
            Err(_) if progress.may_repeat() => tokio::select! {
                biased;
                received = timeout_at(deadline, response) => received,
                () = Box::pin(self.gives_way(node, &connection)) => {
                    return Attempt::Lost(no_response(&self.nodes.address(node)));
                }
            },
            Err(_) => timeout_at(deadline, response).await,
        };
        match received {
            Ok(Ok(response)) => Attempt::Response(response),
            Ok(Err(RequestError::NotSent(reason))) => Attempt::NotSent(reason),
            Ok(Err(RequestError::Lost(reason))) => Attempt::Lost(reason),
            Ok(Err(RequestError::Frame(error))) => Attempt::TooLarge(error),
            Err(_) => Attempt::Lost(progress.unanswered()),
        }
    }

    /// Waits for a silent node. Returns false if the request should not be sent to it.
    async fn responds_again(
        &self,
        node: NodeIndex,
        connection: &NodeConnection,
        deadline: Instant,
    ) -> bool {
        tokio::select! {
            biased;
            () = connection.responsive() => true,
            () = self.gives_way(node, connection) => false,
            () = sleep_until(deadline) => false,
        }
    }

    /// Waits before a connection is established, if nodes have many clients. Returns true as soon as there is one
    /// that can be used instead.
    async fn connects_meanwhile(&self, target: Target, deadline: Instant) -> bool {
        let pause = self.nodes.pause_before_dial();
        if pause.is_zero() {
            return false;
        }
        let time_left = deadline.saturating_duration_since(Instant::now());
        let is_connected = || self.nodes.established(self.nodes.pick(target)).is_some();
        timeout(pause.min(time_left / 2), self.nodes.wait_until(is_connected)).await.is_ok()
    }

    /// Establishes a connection, or waits for the one that is being established.
    async fn connect(
        &self,
        node: NodeIndex,
        deadline: Instant,
    ) -> Result<Arc<NodeConnection>, String> {
        let deadline = deadline.min(Instant::now() + self.silence_timeout);
        match timeout_at(deadline, self.nodes.connection(node)).await {
            Ok(dialled) => dialled.map_err(|error| error.reason),
            Err(_) => Err(no_response(&self.nodes.address(node))),
        }
    }

    /// Returns when requests should go to another node, because this one is silent.
    ///
    /// Most silent nodes have only paused. If all clients of a node that has many connected to another one
    /// meanwhile, that one would be busy with handshakes for longer than the pause.
    async fn gives_way(&self, node: NodeIndex, connection: &NodeConnection) {
        loop {
            connection.silent().await;
            let patience = match self.nodes.other_than(node) {
                None => Duration::MAX,
                Some(false) if connection.is_one_of_many() => {
                    self.silence_timeout.mul_f64(2.5 + 7.5 * fastrand::f64())
                }
                Some(_) => return,
            };
            let is_connected = || self.nodes.other_than(node) == Some(true);
            tokio::select! {
                biased;
                () = connection.responsive() => {}
                () = self.nodes.wait_until(is_connected) => return,
                () = sleep(patience) => return,
            }
        }
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.nodes.close();
    }
}
