//! The state of a call between its attempts: when the next one is due, and which error is true if
//! there is none.

use std::time::Duration;

use crate::error::Error;

/// How long a call pauses before the next attempt, at first and at most.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(80);
/// How many redirects are followed without a pause.
const REDIRECTS_MAX: u32 = 3;

/// Whether a request may be sent again after its response was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RetrySafety {
    /// Yes: it is a read, or a command that may be applied twice.
    Idempotent,
    /// Yes. It is a read that continues with the next request after it was refused as busy, which ends the call.
    InTurns,
    /// Yes, because it belongs to a session. Until a response arrives it is unknown whether the
    /// command was applied.
    Deduplicated,
    /// No: it could be applied twice.
    Unsafe,
}

/// Whether an earlier attempt of the call may be in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Attempts {
    /// Only the attempt that received the response.
    Single,
    /// An earlier attempt as well: its response was lost.
    Repeated,
}

/// The state of a call between its attempts.
pub(crate) struct Progress {
    retry_safety: RetrySafety,
    attempts: Attempts,
    redirects: u32,
    pauses: u32,
    pause: Option<Duration>,
    has_connected: bool,
    #[cfg(feature = "typed")]
    outputs_missed: u32,
    /// Why the last attempt failed.
    reason: String,
    /// When the node of the last attempt accepts requests again, if it refused that as busy.
    busy: Option<Duration>,
}

impl Progress {
    pub(crate) fn new(retry_safety: RetrySafety) -> Self {
        Self {
            retry_safety,
            attempts: Attempts::Single,
            redirects: 0,
            pauses: 0,
            pause: None,
            has_connected: false,
            #[cfg(feature = "typed")]
            outputs_missed: 0,
            reason: "the timeout expired before the first attempt".to_owned(),
            busy: None,
        }
    }

    pub(crate) const fn attempts(&self) -> Attempts {
        self.attempts
    }

    /// Whether a further node is asked for the output of an earlier attempt.
    #[cfg(feature = "typed")]
    pub(crate) fn asks_another_node(&mut self) -> bool {
        self.outputs_missed += 1;
        self.attempts == Attempts::Repeated && self.outputs_missed <= REDIRECTS_MAX
    }

    /// Whether the request may be sent again although its response is lost.
    pub(crate) fn may_repeat(&self) -> bool {
        self.retry_safety != RetrySafety::Unsafe
    }

    /// Whether the call establishes a connection for the first time.
    pub(crate) const fn is_first_connection(&mut self) -> bool {
        !std::mem::replace(&mut self.has_connected, true)
    }

    /// The pause before the next attempt.
    pub(crate) fn take_pause(&mut self) -> Duration {
        self.pause.take().unwrap_or_default()
    }

    /// The attempt failed and has no effect: another one follows after a pause.
    pub(crate) fn failed(&mut self, reason: String) {
        self.reason = reason;
        self.busy = None;
        let pause = PAUSE_MIN.saturating_mul(1 << self.pauses.min(8)).min(PAUSE_MAX);
        self.pauses += 1;
        self.pause = Some(pause.mul_f64(0.5 + fastrand::f64() / 2.0));
    }

    /// As [`Self::failed`], with a pause of at least `retry_after`.
    ///
    /// # Errors
    /// [`Error::Busy`] if the caller continues by itself.
    pub(crate) fn failed_busy(
        &mut self,
        reason: String,
        retry_after: Duration,
    ) -> Result<(), Error> {
        if self.retry_safety == RetrySafety::InTurns {
            return Err(Error::Busy { reason, retry_after });
        }
        self.failed(reason);
        self.pause = self.pause.max(Some(retry_after));
        self.busy = Some(retry_after);
        Ok(())
    }

    /// As [`Self::failed`], but the next node is known: no pause follows unless there were many
    /// redirects.
    pub(crate) fn redirected(&mut self, reason: String) {
        self.failed(reason);
        self.redirects += 1;
        if self.redirects <= REDIRECTS_MAX {
            self.pauses -= 1;
            self.pause = None;
        }
    }

    /// The attempt may be in the log, but its response is lost.
    ///
    /// # Errors
    /// [`Error::Unknown`] if the request must not be sent again.
    pub(crate) fn lost(&mut self, reason: String) -> Result<(), Error> {
        if self.retry_safety == RetrySafety::Unsafe {
            return Err(Error::Unknown { reason });
        }
        self.attempts = Attempts::Repeated;
        self.failed(reason);
        Ok(())
    }

    /// The reason for an attempt that the timeout of the call has ended. The one before may say more.
    pub(crate) fn unanswered(&self) -> String {
        match self.pauses {
            0 => "no response arrived in time".to_owned(),
            _ => format!("no response arrived in time; before that: {}", self.reason),
        }
    }

    /// The error of a call whose timeout expired.
    pub(crate) fn timed_out(&self) -> Error {
        let reason = self.reason.clone();
        self.error(match self.busy {
            Some(retry_after) => Error::Busy { reason, retry_after },
            None => Error::Unavailable { reason },
        })
    }

    /// The error of a call whose last attempt was refused or not sent. That attempt is not in the
    /// log; an earlier one whose response was lost may be.
    pub(crate) fn error(&self, last: Error) -> Error {
        match (self.retry_safety, self.attempts) {
            (RetrySafety::Deduplicated, Attempts::Repeated) => Error::Unknown {
                reason: format!("the response to an earlier attempt was lost, and then: {last}"),
            },
            // An idempotent request has no outcome to lose; an unsafe one ends with the first
            // lost response.
            (RetrySafety::Deduplicated, Attempts::Single)
            | (RetrySafety::Idempotent | RetrySafety::InTurns | RetrySafety::Unsafe, _) => last,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether this is a random part of at least a half of `longest_ms`.
    fn is_pause(pause: Duration, longest_ms: u64) -> bool {
        let longest = Duration::from_millis(longest_ms);
        (longest / 2..=longest).contains(&pause)
    }

    #[test]
    fn each_failure_doubles_the_pause() {
        let mut progress = Progress::new(RetrySafety::Idempotent);
        for longest_ms in [5, 10, 20, 40, 80, 80] {
            progress.failed(String::new());
            let pause = progress.take_pause();
            assert!(is_pause(pause, longest_ms), "{pause:?}, {longest_ms}");
            assert_eq!(progress.take_pause(), Duration::ZERO, "it is over");
        }
    }

    /// Nodes that name each other as the leader must not cause a loop without a pause.
    #[test]
    fn fourth_redirect_is_followed_after_a_pause() {
        let mut progress = Progress::new(RetrySafety::Idempotent);
        for _ in 0..3 {
            progress.redirected(String::new());
            assert_eq!(progress.take_pause(), Duration::ZERO);
        }
        for longest_ms in [5, 10] {
            progress.redirected(String::new());
            let pause = progress.take_pause();
            assert!(is_pause(pause, longest_ms), "{pause:?}, {longest_ms}");
        }
    }

    #[test]
    fn attempt_that_the_timeout_ends_does_not_hide_the_refusal_before_it() {
        let mut progress = Progress::new(RetrySafety::Idempotent);
        assert_eq!(progress.unanswered(), "no response arrived in time");
        progress.failed("node 3 does not respond".to_owned());
        assert!(progress.unanswered().ends_with("before that: node 3 does not respond"));
    }
}
