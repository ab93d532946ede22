//! The client of a connection, as its requests need it.

use raft_server_protocol::commands::Limits;
use raft_server_protocol::wire::ResponseBody;
use raft_server_store::access::Grants;
use raft_transport_quic::tls::PeerIdentity;

use super::disk_reads::DiskReads;
use super::members::Members;
use super::response_size::response_bytes;
use super::timing;
use crate::service::Services;
use crate::service::{Charge, ConnectionBudget};
use crate::timing::{TimedRequest, timed};

/// A response and its charge to the budgets of its connection.
pub(super) type ChargedResponse = (ResponseBody, Option<Charge>);

/// A client, and the parts of the port that serve its reads.
pub(super) struct Client<'a> {
    pub(super) identity: &'a PeerIdentity,
    /// What its certificate permits.
    pub(super) grants: &'a Grants,
    pub(super) budget: &'a ConnectionBudget,
    pub(super) services: &'a Services,
    pub(super) limits: &'a Limits,
    pub(super) members: &'a Members,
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
        let reporter = self.services.replica().reporter().zip(method.map(request));
        timed(reporter, self.services.replica().node(), serve, |(response, _)| {
            timing::failure(response)
        })
        .await
    }
}

/// Corrects the charge from the largest possible size to the size of the response.
pub(super) fn corrected(response: ResponseBody, mut charge: Option<Charge>) -> ChargedResponse {
    if let Some(charge) = &mut charge {
        charge.correct(response_bytes(&response));
    }
    (response, charge)
}
