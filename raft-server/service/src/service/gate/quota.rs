//! The quota on the size of the store.
//!
//! Sizes differ between members, so none decides the outcome of a command. A member refuses the writes of its own
//! clients, and raises the alarm that refuses all others. That lasts until an operator disarms it, so the member first
//! frees what it can.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use raft_core::{NodeId, ReadableBytes};
use raft_server_protocol::commands::Revision;
use raft_server_protocol::space::SpaceUse;
use raft_server_store::KvReader;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::alarm_request::AlarmAction;
use raft_server_store::etcd_types::etcd::{AlarmRequest, AlarmType};
use raft_server_store::etcd_types::store::command::Op;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::candidate::Candidate;
use crate::service::layers::built_on;
use crate::service::write_path::WritePath;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::quota";

/// The time between two looks at the size.
const INTERVAL: Duration = Duration::from_secs(1);
/// What a write takes in the store besides its command, approximately.
const OVERHEAD_BYTES: u64 = 256;
/// When less than one such part of the quota is left, a compaction is followed by a full sweep.
const LAST_PART: u64 = 10;
/// That reads the whole store, so it must free at least one such part of the quota.
const FREED_PART: u64 = 50;
/// While a sweep can bring it back below the quota, the store may exceed that by one such part.
const EXCESS_PART: u64 = 2;
/// How long a write waits for the sweep before it uses that part.
const SWEEP_WAIT: Duration = Duration::from_millis(500);
/// The same before it is refused. Most clients give up after five seconds, and would never learn the reason.
const SWEEP_WAIT_MAX: Duration = Duration::from_secs(3);
/// How often it looks.
const SWEEP_INTERVAL: Duration = Duration::from_millis(10);
/// After so long a member that is still behind counts as caught up.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(300);

/// Keeps the store within its quota.
pub(crate) struct Quota {
    write_path: WritePath,
    /// The size of the store when it was measured, and the writes of this member since.
    size_bytes: AtomicU64,
    /// The revision at which this member has last found the store full.
    full_at: AtomicU64,
    /// Held while the alarm is being raised.
    raising: Mutex<()>,
    /// The last look at a store that has reached its quota.
    latest: watch::Sender<Option<Look>>,
    overrun: watch::Sender<Overrun>,
}
built_on!(Quota.write_path: WritePath);

/// How the writes of other members have taken the store beyond its quota.
#[derive(Clone, Copy, Default, Debug)]
enum Overrun {
    #[default]
    None,
    /// They may be old ones, with which this member catches up.
    CatchingUp { since: Instant },
    /// It has caught up, and this is the least size since then.
    CaughtUp { size_bytes: u64 },
}

/// The size of the store, and what a sweep may free.
#[derive(Clone, Copy, Debug)]
struct Look {
    at: Instant,
    size_bytes: u64,
    freeable_bytes: u64,
}

impl Quota {
    pub(crate) fn new(write_path: WritePath) -> Self {
        Self {
            size_bytes: write_path.reader.size_bytes().into(),
            full_at: AtomicU64::new(0),
            raising: Mutex::new(()),
            latest: watch::Sender::default(),
            overrun: watch::Sender::default(),
            write_path,
        }
    }

    /// Whether a command would take the store beyond the quota. May wait for a sweep.
    pub(super) async fn exceeds_quota(&self, candidate: Candidate<'_>) -> bool {
        let Some(quota) = self.config.options.quota_bytes else { return false };
        let (space_use, bytes) = match candidate {
            Candidate::Etcd(_, op) => (op.space_use(), op.encoded_len()),
            Candidate::Native { command, .. } => (command.space_use(), command.encode().len()),
        };
        let bytes = bytes as u64 + OVERHEAD_BYTES;
        // To measure takes a lock of the database, so the sum of the writes tells when that is needed.
        space_use == SpaceUse::Writes
            && self.size_bytes.fetch_add(bytes, Relaxed) + bytes >= quota
            && Box::pin(self.stays_full(bytes, quota, SWEEP_WAIT_MAX)).await
    }

    /// Whether the store has no room for so many bytes, and no sweep makes it in time. Beyond the permitted excess that is
    /// `wait_max`.
    async fn stays_full(&self, bytes: u64, quota: u64, wait_max: Duration) -> bool {
        let (reader, began) = (&self.reader, Instant::now());
        let mut look = self.look();
        loop {
            let size = look.size_bytes + bytes;
            if size < quota {
                return false;
            }
            let excess = match *self.overrun.borrow() {
                Overrun::None => size - quota,
                Overrun::CatchingUp { .. } => 0,
                Overrun::CaughtUp { size_bytes } => size.saturating_sub(size_bytes.max(quota)),
            };
            let is_within_excess = excess < quota / EXCESS_PART;
            if !sweep_may_make_room(size, look.freeable_bytes, quota)
                || (!is_within_excess && began.elapsed() >= wait_max)
            {
                return true;
            }
            if !reader.is_sweeping_fully() {
                drop(reader.sweep_fully());
            }
            if began.elapsed() >= SWEEP_WAIT && is_within_excess {
                return false;
            }
            sleep(SWEEP_INTERVAL).await;
            // A thousand writes may wait, and each look takes locks of the database.
            let latest = self.latest.borrow().filter(|it| it.at.elapsed() < SWEEP_INTERVAL);
            look = latest.unwrap_or_else(|| self.look());
        }
    }

    fn look(&self) -> Look {
        // A sweep lowers the size first.
        let freeable_bytes = self.reader.freeable_bytes_max();
        let look = Look { at: Instant::now(), freeable_bytes, size_bytes: self.measure() };
        self.latest.send_replace(Some(look));
        look
    }

    /// Raises `NOSPACE`, unless it is raised. The next write repeats an attempt that fails.
    pub(super) async fn raise_quota_alarm(&self) {
        let Ok(_turn) = timeout_at(self.replica.deadline(), self.raising.lock()).await else {
            return;
        };
        self.full_at.store(self.reader.revision().get(), Relaxed);
        if self.reader.tables(|tables| tables.has_alarm(AlarmType::Nospace)) {
            return;
        }
        let size = ReadableBytes(self.measure());
        match self.raise_alarm(AlarmType::Nospace, self.config.node).await {
            Ok(()) => tracing::warn!(
                target: TARGET, %size,
                "the store has reached quota_bytes, and the cluster refuses writes: compact, then run `etcdctl defrag \
                 --cluster` and `etcdctl alarm disarm`"
            ),
            Err(error) => {
                tracing::debug!(target: TARGET, %error, "the alarm NOSPACE was not raised")
            }
        }
    }

    /// Raises the alarm for the writes of other members, and has compactions free all that they can while space is short.
    pub(crate) async fn follow_size(self: Arc<Self>) {
        let (reader, quota) = (&self.reader, self.config.options.quota_bytes);
        let (mut revision, mut swept) = (reader.revision(), Revision::ZERO);
        loop {
            self.node.sleep_at_most(INTERVAL).await;
            // After the alarm is disarmed, only a write raises it again.
            let has_changed = std::mem::replace(&mut revision, reader.revision()) != revision
                && revision.get() != self.full_at.load(Relaxed);
            let size = quota.map(|quota| (self.measure(), quota));
            let is_tight = size.is_some_and(|(size, quota)| {
                needs_full_sweep(size, reader.figures().used_bytes, quota)
            });
            if (is_tight || self.replica.is_short_of_space()) && reader.compact_revision() > swept {
                swept = reader.compact_revision();
                drop(reader.sweep_fully());
            }
            if let Some((size, quota)) = size
                && self.is_overrun(size, quota, has_changed).await
            {
                self.raise_quota_alarm().await;
            }
        }
    }

    /// Whether the writes of other members must end.
    ///
    /// A member that catches up applies old writes faster than it frees their versions, and no alarm would stop those. So it
    /// decides once it has caught up, and counts the permitted excess from its size then.
    async fn is_overrun(&self, size: u64, quota: u64, has_changed: bool) -> bool {
        // To wait would not slow down the writes of other members.
        let is_full = async || self.stays_full(0, quota, Duration::ZERO).await;
        let overrun = &self.overrun;
        let before = *overrun.borrow();
        let since = match before {
            _ if size < quota => {
                overrun.send_replace(Overrun::None);
                return false;
            }
            Overrun::CaughtUp { size_bytes } => {
                overrun.send_replace(Overrun::CaughtUp { size_bytes: size_bytes.min(size) });
                return has_changed && is_full().await;
            }
            Overrun::CatchingUp { since } => since,
            Overrun::None if has_changed && is_full().await => Instant::now(),
            Overrun::None => return false,
        };
        overrun.send_replace(Overrun::CatchingUp { since });
        if self.readiness.read_barrier().await.is_err()
            && has_changed
            && since.elapsed() < CATCH_UP_TIME_MAX
        {
            return false;
        }
        overrun.send_replace(Overrun::CaughtUp { size_bytes: self.measure() });
        is_full().await
    }

    fn measure(&self) -> u64 {
        let bytes = self.reader.size_bytes();
        self.size_bytes.store(bytes, Relaxed);
        bytes
    }

    /// The size at which a store of this size refuses writes: the quota, or else what its disk permits. Alerts for etcd
    /// divide by it, so it is never zero.
    pub(crate) fn size_bytes_max(&self, size_bytes: u64) -> u64 {
        let of_disk = || {
            let space = self.config.space.as_ref()?.report();
            Some(size_bytes.saturating_add(space.free_bytes.saturating_sub(space.reserve_bytes)))
        };
        let bytes = self.config.options.quota_bytes.or_else(of_disk).unwrap_or(u64::MAX);
        bytes.clamp(1, i64::MAX.unsigned_abs())
    }

    /// Raises an alarm that names a member, and waits until this member has applied it. That upgrades the store.
    async fn raise_alarm(&self, alarm: AlarmType, member: NodeId) -> Result<(), Error> {
        self.upgrade.prepare_store().await?;
        let (action, alarm) = (AlarmAction::Activate.into(), alarm.into());
        let request = AlarmRequest { action, alarm, member_id: member.get() };
        self.proposer.propose(self.replica.own_account(), Op::Alarm(request)).await.map(drop)
    }
}

/// Why the cluster refuses writes, while the alarm `NOSPACE` is raised.
pub(crate) fn quota_problem(reader: &KvReader) -> Option<String> {
    const TEXT: &str = "the alarm NOSPACE refuses writes: compact, then run `etcdctl defrag --cluster` and `etcdctl \
                        alarm disarm`";
    reader.tables(|tables| tables.has_alarm(AlarmType::Nospace)).then(|| TEXT.to_owned())
}

const fn needs_full_sweep(size_bytes: u64, used_bytes: u64, quota_bytes: u64) -> bool {
    quota_bytes.saturating_sub(size_bytes) < quota_bytes / LAST_PART
        && size_bytes.saturating_sub(used_bytes) >= quota_bytes / FREED_PART
}

const fn sweep_may_make_room(size_bytes: u64, freeable_bytes: u64, quota_bytes: u64) -> bool {
    size_bytes.saturating_sub(freeable_bytes) < quota_bytes
        && freeable_bytes >= quota_bytes / FREED_PART
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kubernetes compacts every five minutes, also a store that stays near its quota.
    #[test]
    fn store_near_its_quota_is_read_in_full_only_if_that_frees_enough() {
        let needs = |(size, used)| needs_full_sweep(size, used, 1_000);
        assert_eq!(
            [(950, 920), (1_200, 10), (950, 940), (850, 700)].map(needs),
            [true, true, false, false]
        );
    }
}
