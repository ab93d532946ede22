//! What a program tells a node about its history, and what it asks.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;

use super::history::HistoryId;
use super::introduction::hash;
use super::origin::Origin;
use super::status::HistoryStatus;
use crate::builder::NodeBuilder;
use crate::error::StartError;
use crate::handle::NodeHandle;

/// The names in an introduction, and the length of each.
pub(super) const SUPPORTS_MAX: usize = 8;
pub(super) const NAME_BYTES_MAX: usize = 32;

/// The time of service after which a history is established, by default.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(crate) struct LifeOptions {
    pub(super) token: Option<u64>,
    pub(super) confirmed: Option<HistoryId>,
    pub(super) established_after: Duration,
    pub(super) supports: BTreeMap<String, u64>,
    pub(super) origin: Option<Origin>,
    pub(super) allows_rollback: bool,
}

impl Default for LifeOptions {
    fn default() -> Self {
        let (token, confirmed, supports, origin, allows_rollback) = Default::default();
        Self {
            token,
            confirmed,
            established_after: ESTABLISHED_AFTER,
            supports,
            origin,
            allows_rollback,
        }
    }
}

impl LifeOptions {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let is_permitted = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_name = |name: &str| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_permitted)
        };
        let beyond = self.supports.keys().nth(SUPPORTS_MAX);
        let unusable = self.supports.keys().find(|name| !is_name(name)).or(beyond);
        unusable.map_or(Ok(()), |name| Err(StartError::Supports(name.clone())))
    }
}

/// The history.
impl NodeBuilder {
    /// Names the installation. A history that this node begins records the token. It does not [yield](crate::Yielded) to one
    /// that has recorded another token: so a new token begins a new cluster on the machines of an old one.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.life.token = Some(hash(token));
        self
    }

    /// Establishes this history, if it is the one of this node: for a node that has [yielded](crate::Yielded) and is to go on.
    /// It has no effect on any other history, so it may stay in a configuration.
    #[must_use]
    pub const fn confirm_history(mut self, history: HistoryId) -> Self {
        self.life.confirmed = Some(history);
        self
    }

    /// A history that was begun implicitly is established once one process has served it for this long. The default is an hour.
    #[must_use]
    pub const fn established_after(mut self, time: Duration) -> Self {
        self.life.established_after = time;
        self
    }

    /// States that this program supports the versions up to `version` of something, such as its commands. Once every member
    /// does, the leader commits an [`Agreement`](crate::Agreement), and nodes without that version are refused from then on.
    ///
    /// A node has at most 8 names, of at most 32 letters, digits and `-_.`; otherwise it does not start.
    #[must_use]
    pub fn supports(mut self, name: &str, version: u64) -> Self {
        self.life.supports.insert(name.to_owned(), version);
        self
    }

    /// While its log has no record, the node acts as one of release 0.1.2, which cannot read a record. So its cluster gets no
    /// identity and can return to that release, but has none of the guards of a history.
    #[must_use]
    pub const fn allow_rollback(mut self, allows: bool) -> Self {
        self.life.allows_rollback = allows;
        self
    }

    /// For a node that has survived a recovery which has kept its log: it belongs to the history with this origin, and the
    /// identities of others in that log do not bind it. Pass it at every start.
    #[must_use]
    pub const fn recovered_as(mut self, origin: Origin) -> Self {
        self.life.origin = Some(origin);
        self
    }
}

/// The history.
impl NodeHandle {
    /// A receiver for the history of this node and its place in it, now and after each change. It holds the latest value only.
    #[must_use]
    pub fn history(&self) -> watch::Receiver<HistoryStatus> {
        self.shared().history.subscribe()
    }

    /// The same at this moment. Cheap: no request to the driver.
    #[must_use]
    pub fn history_now(&self) -> HistoryStatus {
        self.shared().history.get()
    }

    /// Establishes the history of this node, so that it [yields](crate::Yielded) to no peer. It holds here at once, and at all
    /// members once the leader has recorded it.
    pub fn confirm_history(&self) {
        self.shared().mailbox.post(|arrivals| arrivals.confirms_history = true);
    }
}
