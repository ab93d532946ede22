//! What a drain or a decommission has left.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::GroupId;

use crate::observation::Finding;

/// A drain or a decommission has not finished all groups. Calling it again continues the work.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub struct Unfinished {
    /// The remaining groups, each with the reason.
    pub groups: BTreeMap<GroupId, String>,
}

impl Unfinished {
    pub(super) fn check(groups: BTreeMap<GroupId, String>) -> Result<(), Self> {
        if groups.is_empty() { Ok(()) } else { Err(Self { groups }) }
    }
}

impl fmt::Display for Unfinished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_reason = BTreeMap::new();
        for (group, reason) in &self.groups {
            by_reason.entry(reason).or_insert((group, 0_usize)).1 += 1;
        }
        write!(f, "groups that remain: {}", self.groups.len())?;
        by_reason.into_iter().take(Finding::GROUPS_MAX).try_for_each(|(reason, (group, count))| {
            match count {
                1 => write!(f, "; group {group}: {reason}"),
                _ => write!(f, "; group {group} and {} more: {reason}", count - 1),
            }
        })
    }
}
