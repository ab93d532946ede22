//! What the clients requested and received.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_server::kv::state_machine::{KeyValue, Revision};
use serde::{Deserialize, Serialize};

/// What a value has besides its number, so that logs grow.
const PADDING: &str = "................................................................";

/// The number of a call. A value that the call writes contains it, so that no two writes are equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct CallNumber(pub(crate) u64);

impl CallNumber {
    /// The value that the call writes.
    pub(crate) fn value(self) -> Bytes {
        format!("{} {PADDING}", self.0).into()
    }

    /// The call that wrote a value; `None` if no client of the run did.
    pub(crate) fn of_value(value: &[u8]) -> Option<Self> {
        let (number, _) = std::str::from_utf8(value).ok()?.split_once(' ')?;
        number.parse().ok().map(Self)
    }
}

/// The state of a key: the revision that wrote it, and the call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) revision: Revision,
    pub(crate) writer: Option<CallNumber>,
}

impl From<KeyValue> for Version {
    fn from(kv: KeyValue) -> Self {
        Self { revision: kv.mod_revision, writer: CallNumber::of_value(&kv.value) }
    }
}

/// What a client requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Sets the key.
    Put,
    /// Sets the key if this revision changed it last; zero if the key does not exist.
    PutIf(Revision),
    /// Reads the key, linearizable.
    Get,
}

/// What a client learned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The key was set at this revision of the store. Before, it had this version.
    Written { at: Revision, before: Option<Version> },
    /// At this revision of the store the key had this version. Nothing was written.
    Read { at: Revision, version: Option<Version> },
    /// Nothing was written or read.
    Refused,
    /// The write may take effect at any time, or never.
    Unknown,
}

/// One call of a client, at times since the beginning of the run.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) number: CallNumber,
    pub(crate) key: Bytes,
    pub(crate) request: Request,
    pub(crate) begun: Duration,
    /// `None` if the client still waits.
    pub(crate) ended: Option<Duration>,
    pub(crate) outcome: Outcome,
}

/// All calls of a run.
#[derive(Debug)]
pub(crate) struct Recorder {
    begun: Instant,
    calls: Mutex<Vec<Call>>,
}

impl Recorder {
    pub(crate) const fn new(begun: Instant) -> Self {
        Self { begun, calls: Mutex::new(Vec::new()) }
    }

    pub(crate) fn begin(&self, key: Bytes, request: Request) -> CallNumber {
        let mut calls = self.lock();
        let number = CallNumber(calls.len() as u64);
        // The time is read under the lock: the calls are in the order in which they began.
        let begun = self.begun.elapsed();
        calls.push(Call { number, key, request, begun, ended: None, outcome: Outcome::Unknown });
        number
    }

    pub(crate) fn end(&self, number: CallNumber, outcome: Outcome) {
        let ended = self.begun.elapsed();
        let place = usize::try_from(number.0).expect("it is the place of a call in memory");
        let call = &mut self.lock()[place];
        (call.ended, call.outcome) = (Some(ended), outcome);
    }

    /// All calls so far, in the order in which they began.
    pub(crate) fn calls(&self) -> Vec<Call> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Call>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
