//! Packs the core of an idle group, which saves a quarter of the group's memory.

use std::cell::{Cell, OnceCell};
use std::mem::{replace, take};
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use raft_core::{Node, PackedNode, Timestamp};

use crate::prefetch::{prefetch, prefetch_line};

/// A group that is used again within this time gains nothing from being packed.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// A group has a few such uses when it starts. With more it is in use.
const EARLY_USES_MAX: u8 = 8;

/// A core that unpacks itself when it is used, so no caller knows whether it was packed.
pub(super) struct PackableCore {
    /// Exactly one of the two has the core.
    unpacked: OnceCell<Box<Node>>,
    packed: Cell<Option<PackedNode>>,
}

/// Decides when the core of an idle group is packed: at once, unless that has been in vain or the group was woken.
#[derive(Debug, Default)]
pub(super) struct Packing {
    last_cycle: Timestamp,
    /// How often the core was packed since the group was last idle for [`IDLE_TIME`].
    times: u8,
    /// Whether the group has been idle for [`IDLE_TIME`], and has not been awake since.
    has_rested: bool,
    was_idle: bool,
}

impl PackableCore {
    pub(super) fn new(core: Node) -> Self {
        Self { unpacked: Box::new(core).into(), packed: Cell::new(None) }
    }

    pub(super) fn pack(&mut self) {
        match self.unpacked.take().map(Node::pack) {
            Some(Ok(packed)) => self.packed.set(Some(packed)),
            Some(Err(core)) => self.unpacked = core.into(),
            None => {}
        }
    }

    pub(super) fn prefetch(&self) {
        self.unpacked.get().into_iter().for_each(|core| prefetch(&**core));
    }

    pub(super) fn prefetch_lists(&self) {
        self.unpacked.get().into_iter().for_each(|core| core.visit_lists(prefetch_line));
    }
}

impl Deref for PackableCore {
    type Target = Node;

    #[inline]
    fn deref(&self) -> &Node {
        self.unpacked.get_or_init(|| self.packed.take().expect("it is packed").unpack())
    }
}

impl DerefMut for PackableCore {
    #[inline]
    fn deref_mut(&mut self) -> &mut Node {
        let _: &Node = self;
        self.unpacked.get_mut().expect("it was just unpacked")
    }
}

impl Packing {
    /// A cycle ends. Returns after which time the core is packed, unless another cycle comes before.
    pub(super) fn on_cycle(&mut self, now: Timestamp, is_idle: bool) -> Option<Duration> {
        let was_idle = replace(&mut self.was_idle, is_idle);
        let pause = now.since(replace(&mut self.last_cycle, now));
        // A group that waits for its turn to campaign has no cycles either.
        if was_idle && pause >= IDLE_TIME {
            (self.times, self.has_rested) = (0, true);
        }
        if !is_idle {
            // A lost host wakes thousands of groups, and to pack each after its election would delay those of the others.
            if take(&mut self.has_rested) {
                self.times = EARLY_USES_MAX;
            }
            None
        } else if self.times < EARLY_USES_MAX {
            self.times += 1;
            Some(Duration::ZERO)
        } else {
            Some(IDLE_TIME)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_in_use_is_packed_only_once_it_has_been_idle_for_a_while() {
        let (mut packing, mut now) = (Packing::default(), Timestamp(0));
        let mut wait_after = |pause, is_idle| {
            now = now.after(pause);
            packing.on_cycle(now, is_idle)
        };
        assert_eq!(wait_after(Duration::ZERO, false), None);
        for _ in 0..EARLY_USES_MAX {
            assert_eq!(wait_after(IDLE_TIME / 2, true), Some(Duration::ZERO));
        }
        for _ in 0..100 {
            assert_eq!(wait_after(IDLE_TIME / 2, true), Some(IDLE_TIME));
        }
        assert_eq!(wait_after(IDLE_TIME, true), Some(Duration::ZERO));
    }

    #[test]
    fn group_that_wakes_after_a_rest_is_not_packed_at_once() {
        let (mut packing, mut now) = (Packing::default(), Timestamp(0));
        let mut wait_after = |pause, is_idle| {
            now = now.after(pause);
            packing.on_cycle(now, is_idle)
        };
        // At a start it may wait long for its election, which is no rest.
        assert_eq!(wait_after(IDLE_TIME, false), None);
        assert_eq!(wait_after(Duration::ZERO, true), Some(Duration::ZERO));
        // A use that does not wake it.
        assert_eq!(wait_after(IDLE_TIME, true), Some(Duration::ZERO));
        assert_eq!(wait_after(Duration::ZERO, false), None);
        assert_eq!(wait_after(Duration::ZERO, true), Some(IDLE_TIME));
        // It is woken again, and its election comes late.
        assert_eq!(wait_after(IDLE_TIME, false), None);
        assert_eq!(wait_after(IDLE_TIME, true), Some(IDLE_TIME));
    }
}
