//! The answer to the question whether a member may be stopped now.

use std::fmt;
use std::time::Duration;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// The pause between two questions of a caller that waits.
const PAUSE: Duration = Duration::from_millis(250);

/// Whether a member may be stopped now, and why ([`NodeHandle::may_stop`](crate::NodeHandle::may_stop)). Displayed as one
/// line.
///
/// It reserves nothing: two callers that ask about two members at the same time may both get a yes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StopVerdict {
    /// The member.
    pub node: NodeId,
    /// The answer.
    pub answer: StopAnswer,
    /// Why, in words.
    pub reason: String,
    /// Whether the answer is unknown, and a member runs release 0.1.3 or an earlier one. Such a member tells its peers too
    /// little. The command `may-stop` then asks at the client port of each member.
    #[serde(default)]
    pub has_earlier_release: bool,
}

/// Whether a member may be stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StopAnswer {
    /// The cluster keeps serving without it.
    Yes,
    /// The cluster needs it.
    No,
    /// The evidence for either answer is missing. Do not stop it.
    CannotTell,
}

impl StopVerdict {
    /// The reason of the yes that a removed process gives about itself.
    #[doc(hidden)]
    pub const REMOVED: &str = "it was removed from the cluster";

    /// A verdict with this answer.
    pub fn new(node: NodeId, answer: StopAnswer, reason: impl Into<String>) -> Self {
        Self { node, answer, reason: reason.into(), has_earlier_release: false }
    }

    /// Whether the member may be stopped.
    #[must_use]
    pub fn is_yes(&self) -> bool {
        self.answer == StopAnswer::Yes
    }

    /// Repeats a question until the answer is yes, or `time_max` is over. Returns the last verdict.
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn until_yes<F: Future<Output = Self>>(
        time_max: Duration,
        mut ask: impl FnMut() -> F,
    ) -> Self {
        let began = Instant::now();
        loop {
            let verdict = ask().await;
            let left = time_max.saturating_sub(began.elapsed());
            if verdict.is_yes() || left.is_zero() {
                return verdict;
            }
            sleep(PAUSE.min(left)).await;
        }
    }
}

impl fmt::Display for StopVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, reason, .. } = self;
        match self.answer {
            StopAnswer::Yes => write!(f, "yes, node {node} may be stopped: {reason}"),
            StopAnswer::No => write!(f, "no, node {node} must keep running: {reason}"),
            StopAnswer::CannotTell => {
                write!(f, "cannot tell whether node {node} may be stopped: {reason}")
            }
        }
    }
}
