//! What the rule about the end of a restore needs to know of a node.

use std::time::Duration;

use raft_core::{Effect, Event, LogIndex, Node};

use super::shared::Shared;

/// A restore continues after at most so many rounds that are no shorter than an earlier one. The core ends it
/// after three.
const ROUNDS_WITHOUT_GAIN_MAX: u64 = 5;

/// The restore of one process. Its time has no bound, because the state machine may hang in any round. So the
/// rounds are counted.
#[derive(Clone, Default)]
pub(super) struct RestoreRecords {
    round: Option<RestoreRound>,
}

/// A round in which the state machine applies the entries up to a target. Times are those of the node's clock.
#[derive(Clone, Copy)]
struct RestoreRound {
    target: LogIndex,
    began: Duration,
    /// The time of the shortest round after the first one, which restores the snapshot. `None` during that one.
    shortest: Option<Duration>,
    rounds_without_gain: u64,
}

impl RestoreRecords {
    /// The core has handled an input, at this reading of its clock.
    pub(super) fn on_step(
        &mut self,
        clock: Duration,
        effects: &[Effect],
        core: &Node,
        shared: &Shared,
    ) {
        let earlier = self.round.take();
        let Some(target) = core.restoring_to() else { return };
        let installs = effects
            .iter()
            .any(|effect| matches!(effect, Effect::Event(Event::SnapshotInstalled { .. })));
        let round = match earlier {
            Some(round) if !installs => round.next(target, clock),
            Some(_) | None => {
                RestoreRound { target, began: clock, shortest: None, rounds_without_gain: 0 }
            }
        };
        if round.rounds_without_gain > ROUNDS_WITHOUT_GAIN_MAX {
            let observed = format!("node {} still restores, up to {target}", core.status().node);
            shared.violate("restores end once their rounds get no shorter", &observed);
        }
        self.round = Some(round);
    }
}

impl RestoreRound {
    /// The round with this target: this one, or one that begins now.
    fn next(self, target: LogIndex, clock: Duration) -> Self {
        if target == self.target {
            return self;
        }
        let took = clock.saturating_sub(self.began);
        let is_without_gain = self.shortest.is_some_and(|shortest| took >= shortest);
        Self {
            target,
            began: clock,
            shortest: Some(self.shortest.map_or(Duration::MAX, |shortest| shortest.min(took))),
            rounds_without_gain: self.rounds_without_gain + u64::from(is_without_gain),
        }
    }
}
