//! Tells who proposes a command, although the user's code has an ordinary handle.
//!
//! A handle checks each command with the state machine's type, in the task of its caller. That check reports here.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::RoleKind;
use raft_server_node::NodeHandle;

use super::ledger::{Proposal, Proposer, SharedLedger};
use crate::simulation::Machine;

/// Code that proposes so often without any time passing would do so for ever.
const PROPOSALS_AT_ONCE_MAX: usize = 10_000;

tokio::task_local! {
    static CALLER: (SharedLedger, Caller);
}

pub(super) enum Caller {
    /// The call with this number.
    Client(usize),
    Task {
        node: NodeHandle,
        machine: Arc<Machine>,
        is_for_leader: bool,
    },
}

impl Caller {
    /// Runs the user's code. The tasks that it spawns are not seen.
    pub(super) async fn run<T>(self, ledger: SharedLedger, work: impl Future<Output = T>) -> T {
        CALLER.scope((ledger, self), work).await
    }
}

pub(super) fn on_proposal(command: &[u8]) {
    // The built-in client is no such caller.
    let _ = CALLER.try_with(|(ledger, caller)| {
        let mut ledger = ledger.lock();
        let by = match caller {
            Caller::Client(call) => Proposer::Client(*call),
            Caller::Task { node, machine, is_for_leader } => {
                if let Some(time) = ledger.task_pause.take() {
                    let id = node.identity().node;
                    ledger.note(format!("node {id} is paused while its task proposes"));
                    let machine = Arc::clone(machine);
                    machine.pause();
                    tokio::spawn(async move {
                        tokio::time::sleep(time).await;
                        machine.resume();
                    });
                }
                let (id, now) = (node.identity().node, node.leadership());
                let term = (now.role == RoleKind::Leader).then_some(now.term);
                if *is_for_leader { Proposer::LeaderTask(id, term) } else { Proposer::Task(id) }
            }
        };
        let at = ledger.now();
        let earlier = ledger.proposals.iter().nth_back(PROPOSALS_AT_ONCE_MAX);
        assert!(
            earlier.is_none_or(|it| it.at.time < at.time),
            "a client or a task proposes in a loop without a pause; the handle of a stopped node fails at once"
        );
        ledger.proposals.push(Proposal { by, command: Bytes::copy_from_slice(command), at });
    });
}
