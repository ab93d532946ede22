//! The source and the new cluster, and the two calls that only the latter serves.

use std::cell::Cell;

use raft_server_etcd_client::methods::Method;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::HeaderResponse;
use raft_server_store::etcd_types::follow::step::Action;
use raft_server_store::etcd_types::follow::{Part, State, StateRequest, Step};
use tokio::sync::{Mutex, Notify};

use super::client::Client;
use super::fault::{Fault, Kind};

const STATE: &Method<StateRequest, State> = &Method::new("/raftserver.Follow/State");
const STEP: &Method<Part, HeaderResponse> = &Method::new("/raftserver.Follow/Step");

pub(super) struct Sides {
    pub(super) source: Client,
    pub(super) target: Client,
    /// A client of the source that does not log in.
    pub(super) stranger: Client,
    /// Whether the source refuses an invalid token even while authentication is disabled, as etcd 3.4 does.
    pub(super) always_checks_tokens: Cell<bool>,
    /// Users from before authentication was enabled must not arrive after the new cluster is closed.
    pub(super) users_step: Mutex<()>,
    /// Tells that the new cluster is closed, and waits for the users of the source.
    pub(super) closed: Notify,
    /// The store keeps the parts of one step at a time.
    long_step: Mutex<()>,
}

impl Sides {
    pub(super) fn new(source: Client, target: Client) -> Self {
        Self {
            stranger: source.without_login(),
            source,
            target: target.with_keeper(),
            always_checks_tokens: Cell::new(false),
            users_step: Mutex::default(),
            closed: Notify::new(),
            long_step: Mutex::default(),
        }
    }

    /// The state of the new cluster, which must follow.
    pub(super) async fn state(&self) -> Result<State, Fault> {
        self.state_with(StateRequest::default()).await
    }

    pub(super) async fn state_with(&self, request: StateRequest) -> Result<State, Fault> {
        match self.target.call(STATE, &request).await {
            Ok(state) if state.is_following => Ok(state),
            Ok(_) => Err(Fault::of_status("--to", Error::not_following())),
            Err(fault) if fault.is_unimplemented() => {
                let advice =
                    "--to must name a cluster that began with `raft-server import --follow`";
                Err(Fault::new(Kind::Lasting, format!("{fault}: {advice}")))
            }
            Err(fault) => Err(fault),
        }
    }

    /// Whether the source is a cluster that follows, as the new one is if both flags name it.
    pub(super) async fn source_follows(&self) -> Result<bool, Fault> {
        match self.source.call(STATE, &StateRequest::default()).await {
            Err(fault) if fault.is_unimplemented() => Ok(false),
            state => Ok(state?.is_following),
        }
    }

    /// Changes the new cluster.
    pub(super) async fn step(&self, action: Action) -> Result<(), Fault> {
        self.send(&Step { action: Some(action) }.parts()).await
    }

    /// Sends the parts of one step.
    pub(super) async fn send(&self, parts: &[Part]) -> Result<(), Fault> {
        let _turn = if parts.len() > 1 { Some(self.long_step.lock().await) } else { None };
        for part in parts {
            self.target.call(STEP, part).await?;
        }
        Ok(())
    }
}
