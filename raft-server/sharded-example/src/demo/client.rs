//! A client, which keeps the route of each key until it fails, and repeats writes in their sessions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_core::{GroupId, NodeId};
use raft_server_node::BoxError;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::history::Operation;
use crate::layout::{HOSTS, Layout};
use crate::protocol::{Request, Response, receive, send};
use crate::shard::{Key, Write};

/// How long a request may take, with all its attempts.
const TIME_MAX: Duration = Duration::from_secs(30);
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct Client {
    layout: Layout,
    rng: fastrand::Rng,
    routes: BTreeMap<Key, (GroupId, Vec<NodeId>)>,
    /// The session of each key, and its next serial number.
    sessions: BTreeMap<Key, (u64, u64)>,
    /// Those without a request in progress.
    connections: BTreeMap<NodeId, TcpStream>,
}

impl Client {
    pub(super) fn new(layout: Layout, rng: fastrand::Rng) -> Self {
        let (routes, sessions, connections) = Default::default();
        Self { layout, rng, routes, sessions, connections }
    }

    /// Writes a key exactly once, or reads it.
    pub(super) async fn operate(
        &mut self,
        key: Key,
        write: Option<Write>,
    ) -> Result<Operation, BoxError> {
        let began = Instant::now();
        loop {
            let route = self.routes.get(&key);
            let hosts = route.map_or(&HOSTS[..], |it| &it.1);
            let host = hosts[self.rng.usize(..hosts.len())];
            let request = match (route, write, self.sessions.get(&key)) {
                (None, ..) => Request::Locate(key),
                (Some(&(group, _)), None, _) => Request::Get(group, key),
                (Some(&(group, _)), Some(_), None) => Request::Open(group, key),
                (Some(&(group, _)), Some(write), Some(&id)) => {
                    Request::Write(group, key, write, id)
                }
            };
            match self.attempt(host, request).await {
                Ok(Response::Route(group, hosts)) => _ = self.routes.insert(key, (group, hosts)),
                Ok(Response::Session(session)) => _ = self.sessions.insert(key, (session, 1)),
                Ok(Response::Record(record)) => {
                    self.sessions.entry(key).and_modify(|(_, serial)| *serial += 1);
                    return Ok(Operation {
                        key,
                        write,
                        record,
                        host,
                        began,
                        ended: Instant::now(),
                    });
                }
                failed => {
                    self.routes.remove(&key);
                    pause(began, host, request, &failed).await?;
                }
            }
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
            match self.attempt(host, request).await {
                failed @ (Ok(Response::Failed(_)) | Err(_)) => {
                    pause(began, host, request, &failed).await?
                }
                done => return done,
            }
        }
    }

    async fn attempt(&mut self, host: NodeId, request: Request) -> Result<Response, BoxError> {
        let exchange = async {
            let mut stream = match self.connections.remove(&host) {
                Some(stream) => stream,
                None => TcpStream::connect(self.layout.client_address(host)).await?,
            };
            send(&mut stream, &request).await?;
            let response = receive(&mut stream).await?;
            self.connections.insert(host, stream);
            Ok(response)
        };
        timeout(ATTEMPT_TIME_MAX, exchange).await?
    }
}

/// Waits before the next attempt, or fails if the request has taken too long.
async fn pause(
    began: Instant,
    host: NodeId,
    request: Request,
    failed: &Result<Response, BoxError>,
) -> Result<(), BoxError> {
    if began.elapsed() > TIME_MAX {
        return Err(format!("{request:?} has timed out; host {host} responds {failed:?}").into());
    }
    sleep(RETRY_INTERVAL).await;
    Ok(())
}
