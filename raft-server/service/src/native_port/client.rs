//! The client of a connection, as its requests need it.

pub(super) use raft_server_port::ChargedResponse;
use raft_server_port::admin::Administration;
use raft_server_port::budgets::{Charge, ConnectionBudget};
use raft_server_port::timing::{TimedRequest, timed};
use raft_server_protocol::commands::Limits;
use raft_server_protocol::wire::ResponseBody;
use raft_server_store::access::Grants;
use raft_transport_quic::tls::PeerIdentity;

use super::disk_reads::DiskReads;
use super::response_size::response_bytes;
use super::timing;
use crate::service::Parts;

/// A client, and the parts of the port that serve its reads.
pub(super) struct Client<'a> {
    pub(super) identity: &'a PeerIdentity,
    /// What its certificate permits.
    pub(super) grants: &'a Grants,
    pub(super) budget: &'a ConnectionBudget,
    pub(super) services: &'a Parts,
    pub(super) limits: &'a Limits,
    pub(super) admin: &'a Administration,
    pub(super) disk_reads: &'a DiskReads,
}

impl<'a> Client<'a> {
    /// Serves a request, and times it if it has the name of a method.
    pub(super) async fn timed<F: Future<Output = ChargedResponse>>(
        &self,
        method: Option<&'static str>,
        serve: impl FnOnce() -> F,
    ) -> ChargedResponse {
        let client = || format!("certificate {}", self.grants.certificate().unwrap_or_default());
        let request = |method| TimedRequest { method, client: &client, parent: None };
        let reporter = self.services.replica.reporter().zip(method.map(request));
        timed(reporter, &self.services.node, serve, |(response, _)| timing::failure(response)).await
    }
}

/// Corrects the charge from the largest possible size to the size of the response.
pub(super) fn corrected(response: ResponseBody, mut charge: Option<Charge>) -> ChargedResponse {
    if let Some(charge) = &mut charge {
        charge.correct(response_bytes(&response));
    }
    (response, charge)
}
