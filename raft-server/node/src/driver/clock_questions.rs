//! The questions of members about each other's clocks. Every node answers them, also a witness.

use raft_core::NodeId;
use raft_core::ports::Transport;

use crate::clock::nanos;
use crate::host::Host;
use crate::mailbox::{ClockReadings, ForwardId, HostMessage};
use crate::managed::timekeeping::Timekeeping;
use crate::shared::Shared;

#[derive(Clone, Copy)]
pub(super) struct ClockQuestions<'a> {
    pub(super) shared: &'a Shared,
    pub(super) host: &'a Host,
}

impl ClockQuestions<'_> {
    /// A leader that was deposed may answer: its stamp has no effect in another term.
    pub(super) fn respond(&self, to: NodeId, id: ForwardId, transport: &dyn Transport) {
        let leading = self.shared.leading.get().zip(self.timekeeping());
        let time = leading.and_then(|(term, keeping)| Some((term, keeping.time_as_leader(term)?)));
        let readings = ClockReadings { date: nanos(self.host.date()), time };
        // The member that asks gives up in time.
        let _ = transport.send_to_host(to, HostMessage::Clocks { id, readings }.encode());
    }

    pub(super) fn complete(&self, from: NodeId, id: ForwardId, readings: Option<ClockReadings>) {
        self.timekeeping().inspect(|it| it.questions.complete(from, id, readings));
    }

    fn timekeeping(&self) -> Option<&Timekeeping> {
        self.shared.managed.as_ref()?.timekeeping()
    }
}
