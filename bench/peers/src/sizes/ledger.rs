//! Which key each event has, and the check that watchers receive every event once and in order.

use anyhow::{Context, ensure};
use peers_bench::client::{OPERATIONS_MAX, number_of};
use raft_server_etcd_client::messages::KeyValue;

/// All keys are between these.
pub(crate) const KEYS: (&str, &str) = ("watched/", "watched0");

/// The events of a run, numbered from 0. Every second write takes the next of all keys. The others share the first
/// keys, whose watchers so have many events in close succession.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) keys: usize,
    pub(crate) writes: usize,
    /// At most `keys` and [`OPERATIONS_MAX`], so that the keys of a write differ.
    pub(crate) events_per_write: usize,
}

impl Plan {
    pub(crate) const fn events(self) -> usize {
        self.writes * self.events_per_write
    }

    pub(crate) const fn write_of(self, event: usize) -> usize {
        event / self.events_per_write
    }

    pub(crate) fn key_of(self, event: usize) -> usize {
        let write = self.write_of(event);
        let keys = if write.is_multiple_of(2) { self.keys } else { self.keys.min(OPERATIONS_MAX) };
        (write / 2 * self.events_per_write + event % self.events_per_write) % keys
    }
}

pub(crate) fn key(number: usize) -> String {
    format!("{}{number:08}", KEYS.0)
}

/// What watchers have received that together watch each key once.
#[derive(Debug)]
pub(crate) struct Ledger {
    plan: Plan,
    /// The revision of each event that was received.
    revisions: Vec<Option<i64>>,
    /// The version and the revision of the last event of each key.
    last: Vec<(i64, i64)>,
    missing: usize,
}

impl Ledger {
    pub(crate) fn new(plan: Plan) -> Self {
        let (revisions, last) = (vec![None; plan.events()], vec![(0, 0); plan.keys]);
        Self { plan, revisions, last, missing: plan.events() }
    }

    /// The number of events that were not received yet.
    pub(crate) const fn missing(&self) -> usize {
        self.missing
    }

    /// Checks and records an event. Returns its number.
    pub(crate) fn record(&mut self, kv: &KeyValue) -> anyhow::Result<usize> {
        let event = number_of(kv).filter(|event| *event < self.plan.events());
        let event = event.with_context(|| format!("an event that was not written: {kv:?}"))?;
        let number = self.plan.key_of(event);
        ensure!(kv.key == key(number), "event {event} has the key {:?}", kv.key);
        ensure!(self.revisions[event].is_none(), "event {event} of {:?} is repeated", kv.key);
        let (version, revision) = self.last[number];
        ensure!(
            kv.version == version + 1 && kv.mod_revision > revision,
            "an event of {:?} is lost or out of order: version {} at revision {} follows version {version} at \
             revision {revision}",
            kv.key,
            kv.version,
            kv.mod_revision,
        );
        self.revisions[event] = Some(kv.mod_revision);
        self.last[number] = (kv.version, kv.mod_revision);
        self.missing -= 1;
        Ok(event)
    }

    /// Checks that every event was received, with the revision that its write has returned.
    pub(crate) fn check_complete(&self, revisions_of_writes: &[i64]) -> anyhow::Result<()> {
        ensure!(self.missing == 0, "{} of {} events are lost", self.missing, self.plan.events());
        for (event, received) in self.revisions.iter().enumerate() {
            let written = revisions_of_writes[self.plan.write_of(event)];
            ensure!(
                *received == Some(written),
                "event {event} was written at revision {written} and received with {received:?}"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use peers_bench::client::numbered;

    use super::*;

    /// A run that passes means nothing if the checks accept everything.
    #[test]
    fn only_all_events_once_and_in_order_are_accepted() {
        let verdict = |events: &[usize], revisions: &[i64]| {
            let mut ledger = Ledger::new(Plan { keys: 1, writes: 3, events_per_write: 1 });
            for &event in events {
                let (put, version) = (numbered(key(0), event), event as i64 + 1);
                let kv = KeyValue { key: put.key, value: put.value, ..KeyValue::default() };
                ledger.record(&KeyValue { version, mod_revision: version + 1, ..kv })?;
            }
            ledger.check_complete(revisions)
        };
        verdict(&[0, 1, 2], &[2, 3, 4]).unwrap();
        assert!(verdict(&[0, 1, 2], &[2, 3, 5]).is_err());
        for events in
            [&[0, 1][..], &[0, 2], &[0, 2, 1], &[0, 1, 1, 2], &[0, 1, 2, 2], &[0, 1, 2, 3]]
        {
            assert!(verdict(events, &[2, 3, 4]).is_err(), "{events:?}");
        }
    }
}
