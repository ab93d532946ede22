//! What the clients of a run know about its revisions, and whether that fits together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;
use raft_server_store::etcd_types::etcd::event::EventType;
use raft_server_store::etcd_types::etcd::{Event, KeyValue};

/// The keys of a write with their values, which are empty for deleted keys.
pub(super) type Written = Vec<(Bytes, Bytes)>;

#[derive(Default)]
pub(super) struct History {
    /// What watches of all keys have seen, without previous versions. Compactions leave gaps.
    pub(super) events: BTreeMap<i64, Vec<Event>>,
    pub(super) acknowledged: BTreeMap<i64, Written>,
    /// Those that were requested.
    pub(super) compactions: BTreeSet<i64>,
    pub(super) claims: Vec<Claim>,
    /// Set once nobody writes any more.
    pub(super) last_revision: Option<i64>,
}

/// The events that a watch receives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Filter {
    pub(super) prefix: &'static str,
    pub(super) has_puts: bool,
}

/// What a response says: these revisions have no events for a watch, but for those of the last one.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) filter: Filter,
    pub(super) revisions: RangeInclusive<i64>,
    /// Empty in a report of progress.
    pub(super) events: Vec<Event>,
}

impl History {
    /// Returns the first rule that is violated, and how.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        for (revision, acknowledged) in &self.acknowledged {
            let Some(events) = self.events.get(revision) else { continue };
            let written =
                events.iter().map(|event| (kv(event).key.clone(), kv(event).value.clone()));
            if written.collect::<Written>() != *acknowledged {
                return Err(("events are the acknowledged writes", format!("not {events:?}")));
            }
        }
        for claim in &self.claims {
            for (revision, events) in self.events.range(claim.revisions.clone()) {
                let sent = if revision == claim.revisions.end() { &claim.events[..] } else { &[] };
                if !events.iter().filter(|event| claim.filter.selects(event)).eq(sent) {
                    let rule = match claim.events.is_empty() {
                        true => "progress skips no event",
                        false => "all watches see the same events",
                    };
                    return Err((rule, format!("{claim:?} contradicts {events:?}")));
                }
            }
        }
        Ok(())
    }
}

impl Filter {
    pub(super) const fn selects_all(self) -> bool {
        self.prefix.is_empty() && self.has_puts
    }

    fn selects(self, event: &Event) -> bool {
        kv(event).key.starts_with(self.prefix.as_bytes())
            && (self.has_puts || event.r#type() == EventType::Delete)
    }
}

pub(super) const fn kv(event: &Event) -> &KeyValue {
    event.kv.as_ref().unwrap()
}
