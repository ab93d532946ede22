//! The state machine of these runs: the numbers of all writes, in their order.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex};

use super::backup::writes_in;
use super::site::{Member, Site};
use crate::node_swarm::journal::{decode, encode, encode_all};

/// It is in memory, and shows each of its states to the rules. Outputs are its length.
#[derive(Default)]
pub(super) struct List {
    /// `None` for one that belongs to no member.
    owner: Option<(Arc<Site>, Member)>,
    writes: Vec<u64>,
}

impl List {
    pub(super) fn new(site: &Arc<Site>, member: Member) -> Self {
        Self { owner: Some((Arc::clone(site), member)), writes: Vec::new() }
    }

    /// The writes from this place on are new.
    fn show(&self, from: usize) {
        self.owner.iter().for_each(|(site, member)| site.on_state(*member, &self.writes, from));
    }
}

impl StateMachine for List {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        let foreign = || ApplyError::Command { reason: "no client has written this".to_owned() };
        self.writes.push(decode(command).ok_or_else(foreign)?);
        self.show(self.writes.len() - 1);
        Ok(encode(self.writes.len() as u64))
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, _query: &Bytes) -> Result<Bytes, QueryError> {
        Ok(encode(self.writes.len() as u64))
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(encode_all(&self.writes)))
    }

    fn restore(
        &mut self,
        _applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.writes = writes_in(source);
        self.show(0);
        Ok(())
    }
}
