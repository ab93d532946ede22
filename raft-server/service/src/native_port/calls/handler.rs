//! The calls of one connection.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raft_server_port::budgets::Share;
use raft_server_port::timing::{TimedRequest, timed};
use raft_server_port::{CallHandler, ConnectionError, Replies};
use raft_server_protocol::commands::Limits;
use raft_server_protocol::wire::{Call, Reply};
use tokio::time::Instant;

use super::replies::{failure, invalid};
use super::{leases, watch};
use crate::native_port::timing;
use crate::service::{Caller, Parts};

pub(crate) struct Calls<'a> {
    pub(crate) services: &'a Parts,
    pub(crate) limits: &'a Limits,
    pub(crate) caller: Caller,
    pub(crate) watches: AtomicUsize,
}

impl CallHandler for Calls<'_> {
    fn permit(&self, action: &'static str) -> Result<String, Reply> {
        let grants = self.caller.grants();
        let of_user = self.services.auth.user_of_certificate(grants);
        let grants = of_user.as_ref().map_or(grants, |(grants, _)| grants);
        grants.permit_administration(action).map_err(|denied| invalid(&denied))?;
        Ok(self.caller.identity(None))
    }

    /// The leader checks no rights, and this node may lag.
    async fn permit_now(&self, action: &'static str) -> Result<Duration, Reply> {
        let (services, failed) = (self.services, |error| failure(&error, false));
        services.readiness.read_barrier().await.map_err(failed)?;
        services.auth.permit_administration(&self.caller, action).await.map_err(failed)?;
        Ok(services.replica.deadline() - Instant::now())
    }

    async fn serve(
        &self,
        call: Call,
        space: &mut Option<Share>,
        replies: &mut Replies<'_>,
    ) -> Result<Option<Reply>, ConnectionError> {
        let Self { services, limits, caller, .. } = self;
        if let Call::Watch(request) = call {
            *space = None;
            let (others, _counted) = Counted::among(&self.watches);
            // Below the limit of streams, so that watches cannot keep the client from renewing its leases.
            if others >= replies.streams_max * 3 / 4 {
                return Ok(Some(Reply::Invalid(format!(
                    "this connection has {others} watches, and no room for more: watch ranges instead of single keys"
                ))));
            }
            return watch::serve(services, caller, limits, request, replies).await;
        }
        let (replica, client) = (&services.replica, || caller.identity(None));
        let request = |method| TimedRequest { method, client: &client, parent: None };
        let reporter = replica.reporter().zip(timing::method_of_call(&call).map(request));
        let serve = || leases::serve(services, caller, limits, call);
        Ok(Some(timed(reporter, &replica.node, serve, timing::failure_of_call).await))
    }
}

/// One of a number, until it is dropped.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    /// Also returns the number of the others.
    fn among(count: &'a AtomicUsize) -> (usize, Self) {
        (count.fetch_add(1, Ordering::Relaxed), Self(count))
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
