//! The times of entries at all members, for the traces of requests.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use raft_core::{LogIndex, NodeId};
use raft_server_port::timing::MemberTimes;
use raft_server_store::etcd_types::store::call::Call;
use raft_server_store::etcd_types::store::reply::Reply;
use raft_server_store::etcd_types::store::{Entries, EntriesTimes, EntryTimes};
use tokio::time::timeout;

use super::Peers;

/// The entries of one call.
const ENTRIES_MAX: usize = 512;
/// How long a member may take for its reply.
const REPLY_TIME_MAX: Duration = Duration::from_millis(500);

impl Peers {
    pub(crate) async fn entry_times(&self, entries: &[LogIndex]) -> Vec<MemberTimes> {
        let membership = self.replica.membership.borrow().membership.clone();
        let members = membership.members().into_iter().filter(|it| !membership.is_witness(*it));
        let indexes = entries.iter().take(ENTRIES_MAX).map(|index| index.get()).collect();
        let entries = Entries { indexes };
        let of_member = async |node: NodeId| {
            if node == self.replica.config.node {
                return Some((node, self.own_entry_times(&entries)));
            }
            let call = self.call(node, Call::EntryTimes(entries.clone()));
            let reply = timeout(REPLY_TIME_MAX, call).await.ok()?.ok()?.ok()?;
            if let Reply::EntryTimes(times) = reply { Some((node, times)) } else { None }
        };
        let replies = join_all(members.map(of_member)).await;
        replies.into_iter().flatten().flat_map(|(node, times)| member_times(node, times)).collect()
    }

    pub(crate) fn own_entry_times(&self, entries: &Entries) -> EntriesTimes {
        let (now, time_of_day) = (Instant::now(), SystemTime::now());
        let age = |instant: Option<Instant>| Some(nanos(now.saturating_duration_since(instant?)));
        let times = |&index: &u64| {
            let times = self.replica.node.entry_times(LogIndex(index));
            EntryTimes {
                index,
                appended: age(times.appended),
                durable: age(times.durable),
                committed: age(times.committed),
                applied: age(times.applied),
            }
        };
        EntriesTimes {
            now: nanos(time_of_day.duration_since(UNIX_EPOCH).unwrap_or_default()),
            entries: entries.indexes.iter().take(ENTRIES_MAX).map(times).collect(),
        }
    }
}

fn member_times(node: NodeId, times: EntriesTimes) -> impl Iterator<Item = MemberTimes> {
    let EntriesTimes { now, entries } = times;
    let time_of_day = |nanos| UNIX_EPOCH + Duration::from_nanos(nanos);
    let at = move |age: Option<u64>| Some(time_of_day(now.checked_sub(age?)?));
    entries.into_iter().take(ENTRIES_MAX).map(move |entry| MemberTimes {
        node,
        entry: LogIndex(entry.index),
        appended: at(entry.appended),
        durable: at(entry.durable),
        committed: at(entry.committed),
        applied: at(entry.applied),
        reported: time_of_day(now),
    })
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
