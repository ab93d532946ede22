//! The service Follow, through which `raft-server import` keeps a cluster in step with its source.

use prost::Message;
use raft_server_store::Version4;
use raft_server_store::etcd_types::etcd::{HeaderResponse, LeaseGrantRequest};
use raft_server_store::etcd_types::follow::{Command, Part, State, StateRequest};
use raft_server_store::etcd_types::store::Output;
use raft_server_store::etcd_types::{Error, PART_BYTES_MAX};

use super::auth::caller::Caller;
use super::base::Base;
use super::layers::built_on;
use super::proposer::{Proposal, Retry};
use super::room::Room;

const PURPOSE: &str = "follow another cluster";
/// The length of a lease in a list.
const LISTED_LEASE_BYTES: usize = 24;

/// Applies the changes of the source of a live migration.
pub(crate) struct Following {
    pub(super) base: Base,
}
built_on!(Following.base: Base);

impl Following {
    /// How far the cluster has followed.
    pub(crate) async fn follow_state(
        &self,
        caller: &Caller,
        request: StateRequest,
    ) -> Result<State, Error> {
        self.freshness.prepare_read(false).await?;
        self.auth.permit_administration(caller, PURPOSE).await?;
        let mut room = Room::of(caller);
        if request.lists_leases {
            room.wait(self.reader.tables(|it| it.leases.len()) * LISTED_LEASE_BYTES).await;
        }
        let state = self.reader.tables(|tables| {
            let following = tables.following.unwrap_or_default();
            let leases = tables.leases.granted_from(0).take_while(|_| request.lists_leases);
            State {
                is_following: tables.following.is_some(),
                revision: 0,
                compared_revision: following.compared_revision,
                generation: following.generation,
                leases: leases.map(|it| LeaseGrantRequest { id: it.id, ttl: it.ttl }).collect(),
            }
        });
        Ok(State { revision: self.reader.revision().field(), ..state })
    }

    /// Applies a part of a step.
    pub(crate) async fn follow_step(
        &self,
        caller: &Caller,
        part: Part,
    ) -> Result<HeaderResponse, Error> {
        self.upgrade.prepare_store().await?;
        let account = self.auth.permit_administration(caller, PURPOSE).await?.account;
        // Only a release that applies the command opens a store that follows. No other cluster gets it into its log.
        if !self.replica.is_following() {
            return Err(Error::not_following());
        }
        if part.bytes.len() > PART_BYTES_MAX || part.digest.len() > 32 {
            return Err(Error::TOO_LARGE);
        }
        let space_use = part.space_use();
        let command = Command { account, part: Some(part) }.encode_to_vec();
        let proposal = Proposal { command: Version4::Follow(command.into()).encode(), space_use };
        let proposed = self.proposer.propose_with(&proposal, Retry::WhileRefused).await?;
        Ok(HeaderResponse {
            header: self.replica.header_at(Output::from_bytes(&proposed.output)?.revision),
        })
    }
}
