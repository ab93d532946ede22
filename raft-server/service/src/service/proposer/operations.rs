//! Makes commands of the operations of etcd's API.

use bytes::Bytes;
use raft_server_protocol::commands::SessionSerial;
use raft_server_protocol::space::SpaceUse;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::{Account, Command, Output};
use raft_server_store::etcd_types::{Code, Error, REQUEST_BYTES_MAX};
use raft_server_store::{Version4, Version5, Version6};

use super::{Proposal, Proposer, Retry};

impl Proposer {
    /// Applies an operation at most once.
    pub(crate) async fn propose(&self, account: Option<Account>, op: Op) -> Result<Output, Error> {
        // Version 5 has other rules only for these.
        let differs = matches!((&op, &account), (Op::Auth(_), _) | (Op::Grant(_), Some(_)));
        let needs_bounds =
            matches!(op, Op::DeleteRange(_) | Op::Txn(_) | Op::Revoke(_) | Op::Expire(_));
        let mut proposal = self.proposal(account, op)?;
        if differs && self.versions.is_version5_agreed() {
            proposal.command = Version5(proposal.command).encode();
        }
        if needs_bounds {
            let (command, bounds) = (proposal.command, Some(self.memory_bounds()));
            proposal.command = self.entry(Version6 { command, bounds, ..Version6::default() });
        }
        Output::from_bytes(&self.propose_with(&proposal, Retry::WhileRefused).await?.output)
    }

    /// Applies an operation unless its session has. Returns the output of [`Version4::InSession`].
    pub(crate) async fn propose_in(
        &self,
        (session, owner): (SessionSerial, u64),
        account: Option<Account>,
        op: Op,
    ) -> Result<Bytes, Error> {
        let mut proposal = self.proposal(account, op)?;
        let command = Version4::InSession(session, proposal.command).encode();
        proposal.command =
            self.entry(Version6 { command, owner: Some(owner), ..Version6::default() });
        Ok(self.propose_with(&proposal, Retry::WhileRefused).await?.output)
    }

    /// The entry for a wrapped command. Until the members have agreed on version 6, that is the command alone.
    pub(crate) fn entry(&self, wrapped: Version6) -> Bytes {
        if self.versions.is_version6_agreed() { wrapped.to_bytes() } else { wrapped.command }
    }

    /// The history on which the id of a new session depends, by what this node knows to be committed.
    pub(crate) fn history_of_sessions(&self) -> Option<u64> {
        let id = self.versions.is_version6_agreed().then(|| self.node.history_now().id)?;
        id.map(|id| id.0)
    }

    /// Proposes the command of a follower, if the disk has space for it.
    pub(crate) async fn propose_as_leader(&self, mut command: Bytes) -> Result<Bytes, Error> {
        // The follower responds with the output of this node, which builds none beyond its own bound.
        let bytes_max = self.reader.memory_bounds().output_bytes_max;
        if let Some(mut wrapped) = Version6::from_bytes(&command)
            && let Some(bounds) = &mut wrapped.bounds
            && bounds.output_bytes_max > bytes_max
        {
            bounds.output_bytes_max = bytes_max;
            command = wrapped.to_bytes();
        }
        let inner = Version6::unwrapped(&command);
        let inner = Version5::decode(&inner).map_or(inner, |it| it.0);
        let space_use = match Command::from_bytes(&inner).and_then(|command| command.op) {
            Some(op) => op.space_use(),
            // An announcement wraps no command.
            None if inner.is_empty() => SpaceUse::Compacts,
            None => SpaceUse::Writes,
        };
        if !self.replica.leads() {
            return Err(Error::NO_LEADER);
        }
        match self.propose_with(&Proposal { command, space_use }, Retry::Never).await {
            Ok(proposed) => Ok(proposed.output),
            Err(failure) if failure.is_passing() => Err(Error::NO_LEADER),
            Err(failure) => Err(failure.into()),
        }
    }

    fn proposal(&self, account: Option<Account>, op: Op) -> Result<Proposal, Error> {
        let (space_use, mut bytes_max) = (op.space_use(), self.replica.options().request_bytes_max);
        if !matches!(op, Op::Put(_) | Op::DeleteRange(_) | Op::Txn(_)) {
            // A low limit must not keep leases from expiring, or a member from announcing itself.
            bytes_max = REQUEST_BYTES_MAX;
        }
        let command = Command { account, op: Some(op) }.to_bytes();
        if command.len() > bytes_max {
            return Err(Error::TOO_LARGE);
        }
        Ok(Proposal { command, space_use })
    }
}

pub(crate) fn other_outcome() -> Error {
    Error::new(Code::Internal, "the output is that of another kind of command")
}
