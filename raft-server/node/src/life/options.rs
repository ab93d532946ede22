//! The options of the life cycle.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::error::StartError;
use crate::history::record::HistoryId;
use crate::history::{Origin, RolesStanding, StatedRoles};

/// The names in an introduction, and the length of each.
pub(super) const SUPPORTS_MAX: usize = 8;
pub(super) const NAME_BYTES_MAX: usize = 32;

/// The time of service after which a history is established, by default.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(crate) struct LifeOptions {
    pub(crate) token: Option<u64>,
    pub(crate) confirmed: Option<HistoryId>,
    pub(crate) established_after: Duration,
    pub(crate) supports: BTreeMap<String, u64>,
    pub(crate) origin: Option<Origin>,
    pub(crate) allows_rollback: bool,
    pub(crate) campaigns_at_start: bool,
    /// The roles that the node states, and its standing at the start.
    pub(crate) roles: Option<(StatedRoles, RolesStanding)>,
    /// The probation, if the node has self-repair.
    pub(crate) self_repair: Option<Duration>,
    /// The history of the damaged data that the node stands in for.
    pub(crate) stands_in: Option<HistoryId>,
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
            campaigns_at_start: false,
            roles: None,
            self_repair: None,
            stands_in: None,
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
