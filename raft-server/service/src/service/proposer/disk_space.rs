//! The last step of the gate, which the leader takes for each attempt of a command: space on its disk.

use bytes::Bytes;
use raft_server_protocol::commands::{self, Outcome, TxnOpResult};
use raft_server_protocol::space::{NoSpace, SpaceUse};
use raft_server_store::etcd_types::store::Output;

use super::Proposer;

impl Proposer {
    /// Refuses a command for which the disk of a leader has too little space. A leader accepts no
    /// forwarded commands then, so that it decides about each one.
    pub(super) fn admit_to_disk(&self, space_use: SpaceUse, bytes: usize) -> Result<(), NoSpace> {
        let Some(space) = self.config.space.as_ref().filter(|_| self.replica.leads()) else {
            return Ok(());
        };
        space.admit(space_use)?;
        space.charge(bytes as u64, 0);
        Ok(())
    }

    /// Takes note of the keys that a command has deleted, if the disk is short of space.
    pub(super) fn charge_deletions(&self, output: &Bytes) {
        if let Some(space) = self.config.space.as_ref().filter(|_| self.replica.is_short_of_space())
        {
            space.charge(0, deleted_keys(output));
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
