//! The lines between the benchmark and a host, in JSON.
//!
//! A host prints [`Ready`], and then one line for each [`Request`]: `null`, unless the request names a type. It exits when
//! its input closes or a request fails. The host in `dragonboat/` serves the requests up to [`Request::StopClients`].

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// Groups are numbered from 1 to `groups`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub(crate) enum Request {
    /// Creates the members of this host.
    Create { groups: u64 },
    /// Responds with a [`Status`].
    Status,
    /// Starts clients, which write in a closed loop to the groups that this host leads now.
    StartClients { clients: u64 },
    /// Ends the warm-up of the clients.
    Measure,
    /// Responds with the [`Writes`] since [`Request::Measure`].
    StopClients,
    /// Recovers the groups, and reads from this host's share of them. Responds with [`Recovered`].
    Recover { groups: u64 },
    /// Tries once to transfer each leadership of this host.
    Transfer { to: u64 },
    /// Starts a writer for each of `writers` groups, which are spread evenly over all.
    StartWriters { groups: u64, writers: u64, old_leader: u64 },
    /// Responds with the [`Moment`] at which each group has known another leader.
    AwaitLeaders { groups: u64, old_leader: u64 },
    /// Responds with the [`Moment`] of each writer's first acknowledgement under another leader, and stops the writers.
    AwaitWriters,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Ready {
    /// The system and its configuration, for the table.
    pub(crate) description: String,
}

#[derive(PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) with_leader: u64,
    pub(crate) leading: u64,
    pub(crate) asleep: u64,
    /// The sum of the terms of all groups.
    pub(crate) terms: u64,
    /// For the message of a wait that fails.
    pub(crate) explanation: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Writes {
    pub(crate) seconds: f64,
    /// One for each acknowledged write.
    pub(crate) latencies_micros: Vec<u64>,
    pub(crate) errors: u64,
    pub(crate) last_error: Option<String>,
    /// `None` if the system does not count them.
    pub(crate) syncs: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Recovered {
    /// When all groups ran.
    pub(crate) started: Moment,
    /// When each had known a leader.
    pub(crate) led: Moment,
    /// When each of this host's share had served a linearizable read.
    pub(crate) served: Moment,
}

/// A time of the monotonic clock, which all processes of a machine share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Moment(Duration);

impl Moment {
    pub(crate) fn now() -> Self {
        let time = clock_gettime(ClockId::Monotonic).try_into();
        Self(time.expect("the monotonic clock is not negative"))
    }

    pub(crate) fn seconds_since(self, earlier: Self) -> f64 {
        self.0.saturating_sub(earlier.0).as_secs_f64()
    }
}
