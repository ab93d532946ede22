//! What all services of a node share.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use raft_core::{NodeId, RoleKind};
use raft_server_node::{MembershipInForce, NodeHandle};
use raft_server_protocol::commands::{HashResult, Revision};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::ResponseHeader;
use raft_server_store::{CallError, KvReader, Waiting};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use super::access_log::AccessLog;
use super::barriers::Barriers;
use super::budgets::Budget;
use super::counters::Counters;
use super::identity_budgets::Budgets;
use super::large_commands::LargeCommands;
use super::lease_time::clock::LeaseClock;
use super::lease_time::renewals::Renewals;
use super::message_budgets::MessageBudgets;
use super::options::{ServiceOptions, ServicesConfig};
use super::passwords::Passwords;
use super::peer_calls::PeerCalls;
use super::proposal_batches::ProposalBatches;
use super::read_threads::{ReadKind, ReadThreads};
use super::saves::Saves;
use super::successors::Successors;
use super::watchers::hub::Hub;
use crate::timing::RequestReporter;

/// How long a call may take, in addition to two election timeouts.
const CALL_TIME_MAX: Duration = Duration::from_secs(5);

/// The services of a node. Clones share them.
///
/// Every method fails with the [`Error`] that etcd has for the case. After one with the code `Unavailable`, a write
/// may or may not take effect.
#[derive(Clone)]
pub struct Services(pub(super) Arc<State>, pub(super) Arc<Batches>);

/// Where the calls of one runtime wait for the node together.
pub(super) struct Batches {
    pub(super) barriers: Barriers,
    /// `None` in the runtime of the node, whose driver takes all commands that wait.
    pub(super) proposals: Option<ProposalBatches>,
}

pub(super) struct State {
    pub(super) config: ServicesConfig,
    pub(super) node: NodeHandle,
    pub(super) reader: KvReader,
    pub(super) threads: ReadThreads,
    pub(super) readiness: Readiness,
    pub(super) budgets: Budgets,
    pub(super) quota: Quota,
    pub(super) large_commands: LargeCommands,
    /// The one place of the commands that read many keys.
    pub(super) long_commands: Arc<Budget>,
    /// Each contender whose key may have to be withdrawn has a receiver.
    pub(super) contenders: watch::Sender<()>,
    pub(super) successors: Successors,
    pub(super) saves: Saves,
    pub(super) counters: Counters,
    pub(super) peers: PeerCalls,
    pub(super) hub: Hub,
    /// Whether the node names a leader that it no longer hears from, or may not follow.
    pub(super) is_leader_silent: watch::Sender<bool>,
    pub(super) clock: LeaseClock,
    pub(super) renewals: Renewals,
    /// The members that have confirmed that they support commands of version 4.
    pub(super) with_version4: watch::Sender<Vec<NodeId>>,
    /// The last hash of a named revision that was later than the compact revision.
    pub(super) last_hash: watch::Sender<Option<HashResult>>,
    pub(super) passwords: Passwords,
    pub(super) access_log: AccessLog,
    pub(super) membership: watch::Receiver<MembershipInForce>,
}

/// The state of the [`quota`](super::quota).
#[derive(Debug)]
pub(super) struct Quota {
    /// The size of the store when it was measured, and the writes of this member since.
    pub(super) size_bytes: AtomicU64,
    /// The revision at which this member has last found the store full.
    pub(super) full_at: AtomicU64,
    /// Held while the alarm is being raised.
    pub(super) raising: Mutex<()>,
    /// The last look at a store that has reached its quota.
    pub(super) latest: watch::Sender<Option<Look>>,
    pub(super) overrun: watch::Sender<Overrun>,
}

/// How the writes of other members have taken the store beyond its quota.
#[derive(Clone, Copy, Default, Debug)]
pub(super) enum Overrun {
    #[default]
    None,
    /// They may be old ones, with which this member catches up.
    CatchingUp { since: Instant },
    /// It has caught up, and this is the least size since then.
    CaughtUp { size_bytes: u64 },
}

/// The size of the store, and what a sweep may free.
#[derive(Clone, Copy, Debug)]
pub(super) struct Look {
    pub(super) at: Instant,
    pub(super) size_bytes: u64,
    pub(super) freeable_bytes: u64,
}

/// What [`readiness`](super::readiness) has found.
#[derive(Default, Debug)]
pub(super) struct Readiness {
    pub(super) replay: watch::Sender<Replay>,
    /// Whether that is done, without a lock.
    pub(super) has_replayed_now: AtomicBool,
    /// Whether a read barrier was passed since the start.
    pub(super) has_caught_up: AtomicBool,
    pub(super) is_excluded: watch::Sender<bool>,
    /// Whether the corruption check has named this member. It follows the store.
    pub(super) differs: watch::Sender<bool>,
}

/// How far a node is with the entries that it must apply before it serves.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum Replay {
    #[default]
    Running,
    /// It has no entry and no leader, and so no state that could be outdated.
    NothingYet,
    /// It runs for longer than a client waits.
    Overdue,
    Done,
}

impl Services {
    pub(super) fn new(
        config: ServicesConfig,
        node: NodeHandle,
        reader: KvReader,
        renewals: Renewals,
    ) -> Self {
        let threads =
            ReadThreads::new(reader.clone(), config.network.clone(), config.disk_reads_max);
        let state = State {
            budgets: Budgets::new(&config.options.limits),
            quota: Quota {
                size_bytes: reader.size_bytes().into(),
                full_at: AtomicU64::new(0),
                raising: Mutex::new(()),
                latest: watch::Sender::default(),
                overrun: watch::Sender::default(),
            },
            readiness: Readiness::default(),
            large_commands: LargeCommands::new(),
            long_commands: Budget::new(1),
            contenders: watch::Sender::default(),
            successors: Successors::default(),
            saves: Saves::new(config.network.clone()),
            counters: Counters::new(),
            peers: PeerCalls::new(node.clone()),
            hub: Hub::default(),
            is_leader_silent: watch::Sender::new(false),
            with_version4: watch::Sender::default(),
            last_hash: watch::Sender::default(),
            clock: LeaseClock::default(),
            passwords: Passwords::new(threads.clone()),
            access_log: AccessLog::default(),
            membership: node.membership(),
            config,
            node,
            reader,
            threads,
            renewals,
        };
        Self::with_batches(Arc::new(state), None)
    }

    pub(super) fn with_batches(state: Arc<State>, proposals: Option<ProposalBatches>) -> Self {
        Self(state, Arc::new(Batches { barriers: Barriers::new(), proposals }))
    }

    pub(crate) fn node(&self) -> &NodeHandle {
        &self.0.node
    }

    pub(crate) fn reader(&self) -> &KvReader {
        &self.0.reader
    }

    pub(crate) fn options(&self) -> &ServiceOptions {
        &self.0.config.options
    }

    pub(crate) fn reporter(&self) -> Option<&RequestReporter> {
        self.0.config.options.reporter.as_deref()
    }

    pub(crate) fn message_budgets(&self) -> &MessageBudgets {
        &self.0.config.message_budgets
    }

    pub(crate) fn read_threads(&self) -> &ReadThreads {
        &self.0.threads
    }

    pub(crate) fn election_timeout(&self) -> Duration {
        let of_cluster = self.0.membership.borrow().membership.settings.election_timeout_min;
        of_cluster.unwrap_or(self.0.config.options.election_timeout)
    }

    /// When a call that begins now gives up.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.call_time_max()
    }

    pub(super) fn call_time_max(&self) -> Duration {
        CALL_TIME_MAX + 2 * self.election_timeout()
    }

    pub(super) fn leads(&self) -> bool {
        self.0.node.leadership().role == RoleKind::Leader
    }

    /// The header of a response at this revision.
    pub(super) fn header_at(&self, revision: i64) -> Option<ResponseHeader> {
        let [high, low] = [64, 0].map(|shift| {
            u64::try_from((self.0.config.cluster.0 >> shift) & u128::from(u64::MAX)).unwrap_or(0)
        });
        Some(ResponseHeader {
            cluster_id: high ^ low,
            member_id: self.0.config.node.get(),
            revision,
            raft_term: self.0.node.leadership().term.get(),
        })
    }

    /// The header of a response at the newest revision.
    pub(super) fn header(&self) -> Option<ResponseHeader> {
        self.header_at(self.0.reader.revision().max(Revision(1)).field())
    }

    /// Runs a read that may wait for the disk.
    pub(super) async fn read<T: Send + 'static, E: Into<CallError> + Send + 'static>(
        &self,
        kind: ReadKind,
        read: impl FnOnce(&KvReader, &Waiting) -> Result<T, E> + Send + 'static,
    ) -> Result<T, Error> {
        ended(self.0.threads.run(kind, read).await)
    }

    /// Waits until the store has a property. It is checked after each flush of an upgraded store.
    pub(super) async fn until(&self, holds: impl Fn(&KvReader) -> bool) {
        let mut flushes = self.0.reader.subscribe();
        // The reader has the sender.
        while !holds(&self.0.reader) && flushes.changed().await.is_ok() {}
    }

    /// The same for a property of the tables and the membership. Writes of keys do not wake the task.
    pub(super) async fn until_in_tables(&self, holds: impl Fn() -> bool) {
        let (mut tables, mut membership) =
            (self.0.reader.subscribe_to_tables(), self.0.node.membership());
        while !holds() {
            tokio::select! {
                biased;
                Ok(()) = membership.changed() => {}
                // The reader has the sender.
                _ = tables.changed() => {}
            }
        }
    }
}

/// The result of a read on another thread.
pub(super) fn ended<T, E: Into<CallError>>(read: Option<Result<T, E>>) -> Result<T, Error> {
    read.ok_or(Error::STOPPED)?.map_err(|error| Error::from(error.into()))
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services").field("config", &self.0.config).finish_non_exhaustive()
    }
}
