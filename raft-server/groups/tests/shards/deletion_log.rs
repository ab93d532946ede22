//! What a host logs when it deletes a shard.

use std::cell::RefCell;
use std::fmt::{self, Write};

use raft_core::NodeId;
use raft_server_groups::shards::KeyRange;
use raft_server_node::HistoryId;
use tracing::field::Field;
use tracing::{Event, Metadata, Subscriber, span};

use super::site::Site;
use super::world::{LEFT, RIGHT};
use crate::cluster::{PATIENCE, until};

thread_local! {
    /// Hosts in virtual time run on the thread of their test.
    static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// It is global, because a call site that another test has reached first could stay disabled for a local subscriber.
struct OfShards;

/// Begins to keep what the shards log. Tests may share a process.
pub(super) fn keep_lines() {
    let _ = tracing::subscriber::set_global_default(OfShards);
}

/// Whether a task on this thread has logged these words since [`keep_lines`].
pub(super) fn is_logged(words: &str) -> bool {
    LINES.with_borrow(|lines| lines.iter().any(|it| it.contains(words)))
}

#[tokio::test(start_paused = true)]
async fn each_deletion_is_logged_once_with_its_history_and_its_proof() {
    keep_lines();
    let mut site = Site::new(3).await;
    site.found(LEFT, KeyRange::default(), &[1, 2, 3]).await;
    site.split(1, LEFT, b"m", RIGHT).await;
    let [left, right] = [LEFT, RIGHT].map(|it| site.host(1).group(it).unwrap().history_now().id);
    site.stop(&[3]).await;
    for group in [LEFT, RIGHT] {
        site.member(1, group).await.remove_member(NodeId(3), PATIENCE).await.unwrap();
    }
    site.at(1).merge(LEFT, b"m", PATIENCE).await.unwrap();
    site.start(&[3]).await;
    until("all is deleted", || site.host(3).groups().is_empty()).await;

    let lines = LINES.take();
    let count = |history: Option<HistoryId>, proof| {
        let history = format!("history={}", history.unwrap());
        lines.iter().filter(|it| it.contains(&history) && it.contains(proof)).count()
    };
    let counts = [
        count(right, "shard 1 on this host has committed the merge"),
        count(right, "has recorded the committed merge of its history, in epoch 2"),
        count(left, "lack this host"),
    ];
    assert_eq!(counts, [2, 1, 1], "{lines:#?}");
}

impl Subscriber for OfShards {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "raft_server::groups::shards"
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            write!(line, "{field}={value:?} ").unwrap();
        });
        LINES.with_borrow_mut(|lines| lines.push(line));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
