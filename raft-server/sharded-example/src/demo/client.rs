//! A client, which finds the shard of a key and a host of that shard.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_core::{GroupId, NodeId};
use raft_server_node::BoxError;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::history::{Operation, Outcome};
use crate::layout::{HOSTS, Layout, first_shards};
use crate::protocol::{Request, Response, receive, send};
use crate::shard::{Key, Reply, Write, group_at};

/// How long a request may take, with all its attempts.
const TIME_MAX: Duration = Duration::from_secs(30);
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Client {
    layout: Layout,
    rng: fastrand::Rng,
    /// The shard to try for the keys from each key on. Redirects correct it.
    shards: BTreeMap<Key, GroupId>,
    /// Those without a request in progress.
    connections: BTreeMap<NodeId, TcpStream>,
}

impl Client {
    pub(super) fn new(layout: Layout, rng: fastrand::Rng) -> Self {
        let shards = first_shards().map(|keys| (keys.start, group_at(keys.start))).collect();
        Self { layout, rng, shards, connections: BTreeMap::new() }
    }

    /// Writes a key, or reads it, at a random host and then at the next ones. A write with an unknown outcome is not repeated.
    pub(super) async fn operate(
        &mut self,
        key: Key,
        write: Option<Write>,
    ) -> Result<Operation, BoxError> {
        let first_began = Instant::now();
        let mut turn = self.rng.usize(..HOSTS.len());
        loop {
            turn = (turn + 1) % HOSTS.len();
            let host = HOSTS[turn];
            let group = *self.shards.range(..=key).last().expect("a shard begins at 0").1;
            let request =
                write.map_or(Request::Get(group, key), |write| Request::Write(group, key, write));
            let began = Instant::now();
            let response = self.attempt(host, request).await;
            if let Response::Reply(Reply::Record(record)) = response {
                let outcome = Some(Outcome { record, host, ended: Instant::now() });
                return Ok(Operation { key, write, began, outcome });
            } else if let (Response::Unknown, Some(_)) = (&response, write) {
                return Ok(Operation { key, write, began, outcome: None });
            } else if let Response::Reply(Reply::Redirect(group)) = response {
                self.shards.insert(key, group);
            }
            pause(first_began, host, request, &response).await?;
        }
    }

    /// Repeats a request at one host until it is done.
    pub(super) async fn manage(
        &mut self,
        host: NodeId,
        request: Request,
    ) -> Result<Response, BoxError> {
        let began = Instant::now();
        loop {
            let response = self.attempt(host, request).await;
            if !matches!(response, Response::Again(_) | Response::Unknown) {
                return Ok(response);
            }
            pause(began, host, request, &response).await?;
        }
    }

    async fn attempt(&mut self, host: NodeId, request: Request) -> Response {
        let mut stream = match self.connect(host).await {
            Ok(stream) => stream,
            Err(error) => return Response::Again(error.to_string()),
        };
        let exchange = async {
            send(&mut stream, &request).await?;
            receive(&mut stream).await
        };
        let Ok(Ok(response)) = timeout(ATTEMPT_TIME_MAX, exchange).await else {
            return Response::Unknown;
        };
        self.connections.insert(host, stream);
        response
    }

    async fn connect(&mut self, host: NodeId) -> Result<TcpStream, BoxError> {
        if let Some(stream) = self.connections.remove(&host) {
            return Ok(stream);
        }
        Ok(timeout(ATTEMPT_TIME_MAX, TcpStream::connect(self.layout.client_address(host)))
            .await??)
    }
}

/// Waits before the next attempt, or fails if the request has taken too long.
async fn pause(
    began: Instant,
    host: NodeId,
    request: Request,
    response: &Response,
) -> Result<(), BoxError> {
    if began.elapsed() > TIME_MAX {
        return Err(format!("{request:?} has timed out; host {host} responds {response:?}").into());
    }
    sleep(RETRY_INTERVAL).await;
    Ok(())
}
