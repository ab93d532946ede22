//! Passes the commands of many calls to the node together.
//!
//! A command that arrives alone begins a write of the log and a round of messages of its own. So commands wait until
//! the runtime has no other work. No timer is involved.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raft_server_node::{AppliedCommand, ProposeError};
use tokio::sync::{mpsc, oneshot};

use crate::service::turns::let_others_run;

/// A batch ends with the command that reaches one of these. The node refuses it as a whole if its queue lacks the room.
const BATCH_COMMANDS_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 << 10;

type Outcome = Result<AppliedCommand, ProposeError>;
type Queued = (Bytes, oneshot::Sender<Outcome>);

/// Takes commands. The budgets of their calls bound the queue.
#[derive(Debug)]
pub(crate) struct ProposalBatches(mpsc::UnboundedSender<Queued>);

/// The commands that wait. Dropping this fails them, and all later ones.
#[derive(Debug)]
pub(crate) struct QueuedProposals(mpsc::UnboundedReceiver<Queued>);

impl ProposalBatches {
    pub(crate) fn new() -> (Self, QueuedProposals) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Self(sender), QueuedProposals(receiver))
    }

    pub(crate) async fn propose(&self, command: Bytes) -> Outcome {
        let (outcome, receiver) = oneshot::channel();
        self.0.send((command, outcome)).map_err(|_| ProposeError::Stopped)?;
        receiver.await.unwrap_or(Err(ProposeError::Unknown { leader: None }))
    }
}

impl QueuedProposals {
    /// Proposes each batch without waiting for the ones before it.
    pub(crate) async fn serve<F>(mut self, propose_all: impl Fn(Vec<Bytes>) -> F)
    where
        F: Future<Output = Vec<Outcome>>,
    {
        let mut pending = FuturesUnordered::new();
        loop {
            let first = tokio::select! {
                biased;
                Some(()) = pending.next() => continue,
                queued = self.0.recv() => queued,
            };
            let Some(first) = first else { return };
            let_others_run().await;
            let mut next = Some(first);
            while let Some(first) = next {
                let (commands, callers) = self.batch(first);
                let outcomes = propose_all(commands);
                pending.push(async move {
                    for (caller, outcome) in callers.into_iter().zip(outcomes.await) {
                        let _ = caller.send(outcome);
                    }
                });
                next = self.0.try_recv().ok();
            }
        }
    }

    /// The next commands whose callers still wait.
    fn batch(&mut self, first: Queued) -> (Vec<Bytes>, Vec<oneshot::Sender<Outcome>>) {
        let (mut commands, mut callers, mut bytes) = (Vec::new(), Vec::new(), 0);
        let queued = std::iter::once(first).chain(std::iter::from_fn(|| self.0.try_recv().ok()));
        for (command, caller) in queued.filter(|(_, caller)| !caller.is_closed()) {
            bytes += command.len();
            commands.push(command);
            callers.push(caller);
            if commands.len() >= BATCH_COMMANDS_MAX || bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        (commands, callers)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn commands_that_wait_together_are_proposed_together_within_bounds() {
        let ((batches, queued), lengths) = (ProposalBatches::new(), Mutex::new(Vec::new()));
        let mut serving = Box::pin(queued.serve(|commands| {
            lengths.lock().unwrap().push(commands.len());
            let applied = |output| Ok(AppliedCommand::new(raft_core::LogIndex(1), output));
            async move { commands.into_iter().map(applied).collect() }
        }));
        assert!(batches.propose("cancelled".into()).now_or_never().is_none());
        let short = (0..BATCH_COMMANDS_MAX + 1).map(|number| Bytes::from(number.to_string()));
        let commands: Vec<_> = short.chain([vec![0; BATCH_BYTES_MAX].into(), "a".into()]).collect();
        let calls = join_all(commands.iter().map(|command| batches.propose(command.clone())));
        let outcomes = tokio::select! {
            biased;
            outcomes = tokio::task::coop::unconstrained(calls) => outcomes,
            () = &mut serving => panic!("it has ended"),
        };
        assert!(outcomes.into_iter().map(|outcome| outcome.unwrap().output).eq(commands));
        assert_eq!(*lengths.lock().unwrap(), [BATCH_COMMANDS_MAX, 2, 1]);

        drop(serving);
        assert!(matches!(batches.propose("a".into()).await, Err(ProposeError::Stopped)));
    }
}
