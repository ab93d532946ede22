//! Passes the requests and the inputs of a test to the handle of a whole node.

use bytes::Bytes;
use raft_core::ports::{LogStore, StateMachine};
use raft_core::{Input, LogIndex, MembershipRequest, Proposal, ReadConsistency};
use raft_server_node::{
    ChangeMembershipError, Freshness, NodeHandle, ProposeError, ReadError, TransferError,
};

use crate::cluster::clients::refused;
use crate::cluster::sim_cluster::Cluster;
use crate::trace::describe;
use crate::trace::record::{CommandOutcome, RecordKind, command_text};
use crate::whole_node::HostEvent;

/// The outcome of a request, and the index and the output of an applied command.
type Responded = (CommandOutcome, Option<(LogIndex, Bytes)>);

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// Submits the request with this number and this record to a node that is up.
    pub(in crate::cluster) fn submit_to_handle(
        &mut self,
        at: usize,
        input: Input,
        number: u64,
        record: u64,
    ) {
        let events = self.whole().nodes[at].events.clone();
        self.process_mut(at).request = Some((number, record));
        self.call_handle(at, |handle| async move {
            let (outcome, output) = request(&handle, input).await;
            events.report(HostEvent::Responded(number, outcome, output));
        });
        self.process_mut(at).request = None;
    }

    /// Causes an input at a node that is up, in the way in which a program or a transport does. `action` is
    /// the text of its record.
    pub(in crate::cluster) fn cause_input(
        &mut self,
        at: usize,
        input: Input,
        action: Option<&str>,
    ) {
        let process = self.process_mut(at);
        process.action = action.map(|action| (input.clone(), action.to_owned()));
        let Some(inbox) = process.inbox.get().cloned() else { return };
        if matches!(input, Input::Persisted(_) | Input::DurablyApplied(_)) {
            *self.whole().nodes[at].host.report() = Some(input.clone());
        }
        self.host(at).allow_tick(input == Input::Tick);
        self.call_handle(at, |handle| async move {
            if let Input::Message(message) = input {
                inbox.deliver(message);
            } else if let Input::PeerUnreachable(peer) = input {
                inbox.peer_unreachable(peer);
            } else if let Input::AcceptForwarded(accepts) = input {
                handle.accept_forwarded(accepts).await;
            } else if input == Input::Campaign {
                handle.campaign().await;
            } else if input == Input::StepDown {
                handle.step_down().await;
            } else if input == Input::Compact {
                // The trace has a record of a snapshot that fails.
                drop(handle.compact().await);
            } else {
                // Any cycle of the driver gives the core that report, and a tick that is due.
                handle.status().await;
            }
        });
        self.host(at).allow_tick(false);
        self.process_mut(at).action = None;
    }

    /// If the input has requests, notifies the checker of them and returns their record.
    pub(super) fn on_request_taken(&mut self, at: usize, input: &Input) -> Option<u64> {
        let action = if let Input::Propose(proposals) = input {
            match proposals.as_slice() {
                [one] => format!("a caller proposes {}", command_text(&one.command)),
                several => format!("callers propose {} commands", several.len()),
            }
        } else if let Input::Read { .. } = input {
            "a caller reads".to_owned()
        } else if let Input::ChangeMembership(request) = input {
            format!("a caller requests: {}", describe::membership_change(&request.change))
        } else if let Input::TransferLeadership { .. } = input {
            "a caller requests a transfer".to_owned()
        } else {
            return None;
        };
        let (number, record) = self.process_mut(at).request.take().unzip();
        let record =
            record.unwrap_or_else(|| self.record_at(at, RecordKind::TestAction { action }, None));
        if let Input::Propose(proposals) = input {
            for Proposal { id, command } in proposals {
                self.checker.on_proposed(self.checked_id(at, *id), command, record);
            }
        } else if let Input::Read { requests, consistency } = input {
            for &id in requests {
                let floor = self.checker.client_seen();
                self.process_mut(at).reads.insert(id, (floor, number));
                self.on_read_submitted(at, self.checked_id(at, id), *consistency, record);
            }
        }
        Some(record)
    }

    /// The handle has returned the outcome of a request of the test.
    pub(super) fn on_handle_responded(
        &mut self,
        at: usize,
        number: u64,
        mut outcome: CommandOutcome,
        output: Option<(LogIndex, Bytes)>,
    ) {
        let record = self.last_step(at);
        if let Some((index, output)) = output {
            self.checker.on_output(at, index, &output, record);
            if let Some(request) = self.clients.get_mut(number) {
                request.output = Some(output);
            }
        }
        // The handle does not tell whether a read has needed a confirmation.
        if let CommandOutcome::LocalReadReady { applied, .. } = outcome
            && !self.process_mut(at).local_reads.remove(&number)
        {
            outcome = CommandOutcome::ReadReady(applied);
        }
        self.record_outcome(at, number, outcome, record);
    }

    /// Runs a call of the handle as a task of the process, as far as it gets.
    fn call_handle<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        at: usize,
        call: impl FnOnce(NodeHandle) -> F,
    ) {
        let node = &self.whole().nodes[at];
        let handle = node.process.handle.clone().expect("a node that is up has a handle");
        node.host.machine.spawn(Box::pin(call(handle)));
        self.settle_whole();
    }
}

async fn request(handle: &NodeHandle, input: Input) -> Responded {
    let outcome = if let Input::Propose(mut proposals) = input {
        let proposal = proposals.pop().expect("a test proposes one command at a time");
        return propose(handle, proposal.command).await;
    } else if let Input::Read { consistency, .. } = input {
        read(handle, consistency).await
    } else if let Input::TransferLeadership { to, .. } = input {
        match handle.transfer_leadership(to).await {
            Ok(leader) => CommandOutcome::Transferred(leader),
            Err(TransferError::Refused(refusal)) => refused(refusal),
            Err(TransferError::Failed(failure)) => {
                CommandOutcome::NotTransferred(failure.to_string())
            }
            Err(_) => CommandOutcome::Unknown,
        }
    } else if let Input::ChangeMembership(MembershipRequest { change, if_version, .. }) = input {
        // As with a bare core, a test may take the quorum away.
        match handle.force_membership_change(change, if_version).await {
            Ok(version) => CommandOutcome::MembershipChanged(version),
            Err(ChangeMembershipError::Refused(refusal)) => refused(refusal),
            Err(ChangeMembershipError::Unknown { .. }) => CommandOutcome::Unknown,
            Err(error) => CommandOutcome::Refused(error.to_string()),
        }
    } else {
        unreachable!("a request is a command, a read, a transfer or a change of the membership")
    };
    (outcome, None)
}

async fn propose(handle: &NodeHandle, command: Bytes) -> Responded {
    let outcome = match handle.propose_entry(command).await {
        Ok(applied) => {
            let outcome = CommandOutcome::Applied(command_text(&applied.output));
            return (outcome, Some((applied.index, applied.output)));
        }
        Err(ProposeError::Refused(refusal)) => refused(refusal),
        Err(ProposeError::Unknown { .. }) => CommandOutcome::Unknown,
        Err(ProposeError::ApplyFailed { reason, .. }) => CommandOutcome::ApplyFailed(reason),
        Err(error @ ProposeError::Restoring { .. }) => CommandOutcome::Retry(error.to_string()),
        Err(error) => CommandOutcome::Refused(error.to_string()),
    };
    (outcome, None)
}

async fn read(handle: &NodeHandle, consistency: ReadConsistency) -> CommandOutcome {
    match handle.read_barrier(consistency).await {
        Ok(Freshness { index, staleness }) => {
            CommandOutcome::LocalReadReady { applied: index, staleness }
        }
        Err(ReadError::Refused(refusal)) => refused(refusal),
        Err(error @ (ReadError::Restoring { .. } | ReadError::TimedOut)) => {
            CommandOutcome::Retry(error.to_string())
        }
        Err(error) => CommandOutcome::Refused(error.to_string()),
    }
}
