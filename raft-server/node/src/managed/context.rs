//! What a state machine knows about the entry that it executes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, SystemTime};

use raft_core::ports::StorageFailure;
use raft_core::{LogId, LogIndex};

/// The index, the time, the date and the caller of an entry. They are in the log, so they are equal on every member.
///
/// A machine gets it if it declares [`HAS_CONTEXT`](crate::typed::TypedMachine::HAS_CONTEXT) or
/// [`CONTEXT_SINCE`](crate::typed::DiskMachine::CONTEXT_SINCE).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Context {
    id: LogId,
    time: Duration,
    date: SystemTime,
    caller: Option<String>,
    notified: Vec<Topic>,
}

/// Names a part of the state, so that a command wakes only the [followers](crate::typed::TypedHandle::follow) of that part.
///
/// It is a hash that stays within the process. Two names with the same hash cost a needless query.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Topic(u64);

impl Context {
    /// A context for a unit test of a state machine. It has no caller, and its date is `time` after the Unix epoch.
    #[must_use]
    pub fn new(id: LogId, time: Duration) -> Self {
        let date = SystemTime::UNIX_EPOCH.checked_add(time).unwrap_or(SystemTime::UNIX_EPOCH);
        Self { id, time, date, caller: None, notified: Vec::new() }
    }

    /// The same with this date.
    #[must_use]
    pub fn with_date(self, date: SystemTime) -> Self {
        Self { date, ..self }
    }

    /// The same with this caller.
    #[must_use]
    pub fn with_caller(self, caller: Option<&str>) -> Self {
        Self { caller: caller.map(str::to_owned), ..self }
    }

    /// The term and the index of the entry.
    #[must_use]
    pub const fn id(&self) -> LogId {
        self.id
    }

    /// The index of the entry. Indexes begin again in a restored cluster, so number the things in your state yourself.
    #[must_use]
    pub const fn index(&self) -> LogIndex {
        self.id.index
    }

    /// How long the cluster has run since its machine got a context. It never falls, and no time of day changes it.
    #[must_use]
    pub const fn time(&self) -> Duration {
        self.time
    }

    /// The deadline of a timer that runs this long from now. No duration overflows.
    #[must_use]
    pub const fn after(&self, duration: Duration) -> Duration {
        self.time.saturating_add(duration)
    }

    /// The date on which a majority of the voters agree. It jumps when their clocks are corrected, so base no timer on it.
    #[must_use]
    pub const fn date(&self) -> SystemTime {
        self.date
    }

    /// The name in the certificate of the client, or the owner of the session. `None` for a timer, and for a command of a
    /// [`TypedHandle`](crate::typed::TypedHandle).
    #[must_use]
    pub fn caller(&self) -> Option<&str> {
        self.caller.as_deref()
    }

    /// States that this entry may change the answers to the queries of a [topic](crate::typed::TypedMachine::topic).
    pub fn notify(&mut self, topic: Topic) {
        self.notified.push(topic);
    }

    /// The topics that were passed to [`notify`](Self::notify).
    #[must_use]
    pub fn notified(&self) -> &[Topic] {
        &self.notified
    }
}

impl Topic {
    /// The topic with this name. A `String` and a `str` with the same text name one topic, but a `u32` and a `u64` never do.
    #[must_use]
    pub fn of(name: &(impl Hash + ?Sized)) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// Refuses a machine that needs a context, for a caller that passes none.
pub(crate) fn check_unmanaged(has_context: bool) -> Result<(), StorageFailure> {
    let text = "a state machine with a context runs only within `Managed`, or in a `Service`";
    if has_context { Err(StorageFailure::of(text)) } else { Ok(()) }
}
