//! What a command passes before it is proposed, at either port: readiness, rights, its cost, alarms, disk space.
//!
//! The store checks rights and alarms again when it applies a command of version 3.

use std::sync::Arc;

use bytes::Bytes;
use raft_server_protocol::commands::{self, Outcome, TxnOpResult};
use raft_server_protocol::space::{NoSpace, SpaceLevel, SpaceUse};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::AlarmType;
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::{Account, Output};
use raft_server_store::{CallError, CommandReads, Waiting, Work};
use tokio::time::timeout_at;

use super::budgets::{Fit, Share};
use super::caller::{Authorized, Caller};
use super::read_threads::ReadKind;
use super::room::Room;
use super::state::Services;
use crate::timing::{self, Stage};

impl Services {
    /// Proposes an operation of a caller that has the rights for it, once there is room for its output.
    pub(super) async fn execute(&self, caller: &Caller, op: Op) -> Result<Output, Error> {
        let (account, _room, _turn) = self.pass_gate(caller, &op).await?;
        self.propose(account, op).await
    }

    /// The user of a caller that may propose an operation, the room for its output, and its turn if it is long.
    pub(super) async fn pass_gate(
        &self,
        caller: &Caller,
        op: &Op,
    ) -> Result<(Option<Account>, Room, Option<Share>), Error> {
        self.prepare_store().await?;
        let Authorized { grants, account } =
            self.permit(caller, |grants| grants.permit_command(op)).await?;
        if !grants.is_unrestricted() {
            for lease in op.leases() {
                self.permit_lease(&grants, lease).await?;
            }
        }
        let reads = CommandReads::of(op);
        let in_memory = self.0.reader.output_bytes_in_memory(&reads).map_err(CallError::from)?;
        let (bytes, is_long) = match in_memory {
            Some(bytes) => (bytes, false),
            // The future is large, and most commands do not need it.
            None => Box::pin(self.output_bytes(reads)).await?,
        };
        let mut room = Room::of(caller);
        room.wait(usize::try_from(bytes).unwrap_or(usize::MAX)).await?;
        if !is_long {
            return Ok((account, room, None));
        }
        let turn = Box::pin(self.turn_of_long_command()).await.ok_or(Error::TOO_MANY_REQUESTS)?;
        Ok((account, room, Some(turn)))
    }

    /// Commands that read more than a short range enter the log one at a time, so that others pass between them.
    /// `None` if its turn does not come in time.
    pub(crate) async fn turn_of_long_command(&self) -> Option<Share> {
        let turn = Arc::clone(&self.0.long_commands).wait(1, Fit::Whole);
        timeout_at(self.deadline(), turn).await.ok()
    }

    /// The alarm that forbids a command of the native protocol. The rules of those commands know no alarms.
    pub(crate) fn alarm_against(&self, space_use: SpaceUse) -> Option<AlarmType> {
        let nospace = (space_use == SpaceUse::Writes).then_some(AlarmType::Nospace);
        let mut alarms = [AlarmType::Corrupt].into_iter().chain(nospace);
        self.0.reader.tables(|tables| alarms.find(|alarm| tables.has_alarm(*alarm)))
    }

    /// Refuses a command for which the disk of a leader has too little space. A leader accepts no
    /// forwarded commands then, so that it decides about each one.
    pub(super) fn admit_to_disk(&self, space_use: SpaceUse, bytes: usize) -> Result<(), NoSpace> {
        let Some(space) = self.0.config.space.as_ref().filter(|_| self.leads()) else {
            return Ok(());
        };
        space.admit(space_use)?;
        space.charge(bytes as u64, 0);
        Ok(())
    }

    /// Takes note of the keys that a command has deleted, if the disk is short of space.
    pub(super) fn charge_deletions(&self, output: &Bytes) {
        if let Some(space) = self.0.config.space.as_ref().filter(|_| self.is_short_of_space()) {
            space.charge(0, deleted_keys(output));
        }
    }

    pub(super) fn is_short_of_space(&self) -> bool {
        self.0.config.space.as_ref().is_some_and(|space| space.level() != SpaceLevel::Ample)
    }

    /// Estimates the output, and whether the command is long. Refuses one that is too much work: every other one would
    /// wait for it.
    async fn output_bytes(&self, reads: CommandReads) -> Result<(u64, bool), Error> {
        let kind = if reads.has_ranges() { ReadKind::Range } else { ReadKind::Key };
        if reads.has_ranges() && !self.leads() {
            // A follower that lags may lack the keys that make it expensive.
            self.prepare_read(false).await?;
        }
        timing::enter(Stage::Read);
        let reads = Arc::new(reads);
        let within = |kind, work: fn(&Waiting) -> Work| {
            let reads = Arc::clone(&reads);
            self.read(kind, move |reader, waiting| reader.output_bytes(&reads, &work(waiting)))
        };
        match within(kind, Work::of_short_range).await {
            Ok(bytes) => Ok((bytes, false)),
            Err(_) => Ok((within(ReadKind::LongRange, Work::of_version3).await?, true)),
        }
    }
}

/// By an output of either format.
fn deleted_keys(output: &Bytes) -> u64 {
    let Ok(commands::Output { outcome, .. }) = commands::Output::decode(output) else {
        return Output::from_bytes(output).map_or(0, |output| output.deleted_keys());
    };
    match outcome {
        Outcome::DeleteRange(deleted) => deleted.count,
        Outcome::Txn(result) => {
            let of_result = |result: &TxnOpResult| match result {
                TxnOpResult::DeleteRange(deleted) => deleted.count,
                TxnOpResult::Put { .. } | TxnOpResult::Range(_) => 0,
            };
            result.results.iter().map(of_result).sum()
        }
        Outcome::Put { .. }
        | Outcome::Compact
        | Outcome::SessionOpened { .. }
        | Outcome::OutputNotKept
        | Outcome::SessionLimits(_)
        | Outcome::Refused(_) => 0,
    }
}
