//! Whether the log of the leader agrees with what is committed here.

use super::term::TermState;
use crate::contradiction::Contradiction;
use crate::ports::HardState;
use crate::recorded::recorded;
use crate::types::{LogIndex, NodeId};

/// The last contradiction, until a leader agrees with everything that is committed here.
#[derive(Clone, Debug, Default)]
pub(crate) struct Agreement {
    contradiction: Option<Contradiction>,
}

recorded!(Agreement { contradiction });

impl Agreement {
    /// The leader whose log contradicts what is committed here, if there is one.
    pub(crate) const fn contradiction(&self) -> Option<Contradiction> {
        self.contradiction
    }

    /// This node refuses entries or a snapshot of the leader, since they conflict with committed entries.
    pub(crate) const fn on_contradiction(&mut self, leader: NodeId, term: &TermState) {
        let HardState { term, commit, .. } = term.hard_state();
        self.contradiction = Some(Contradiction::new(leader, term, commit));
    }

    /// The log agrees with that of the present leader up to `index`. An agreement on a part of what is
    /// committed here shows nothing about the rest.
    pub(crate) fn on_match(&mut self, index: LogIndex, commit: LogIndex) {
        if index >= commit {
            self.contradiction = None;
        }
    }

    /// This node leads: every log follows its own.
    pub(crate) const fn on_elected(&mut self) {
        self.contradiction = None;
    }
}
