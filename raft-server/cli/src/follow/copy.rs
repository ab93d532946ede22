//! Copies the revisions of the source, and its compactions.

use std::collections::VecDeque;
use std::pin::pin;

use raft_server_store::etcd_types::PART_BYTES_MAX;
use raft_server_store::etcd_types::etcd::RangeRequest;
use raft_server_store::etcd_types::follow::Step;
use raft_server_store::etcd_types::follow::step::Action;

use super::client::ZERO;
use super::fault::{Fault, Kind};
use super::revisions::{Changes, PREFIX_BYTES, Revisions};
use super::sides::Sides;

/// The watch is read so far ahead of the new cluster.
const QUEUED_BYTES_MAX: usize = 16 << 20;

/// Revisions that are received and not yet sent.
#[derive(Default)]
struct Queue {
    revisions: VecDeque<Changes>,
    bytes: usize,
}

impl Sides {
    /// Copies revisions until the new cluster has this one.
    pub(super) async fn copy_revisions(&self, up_to: i64) -> Result<(), Fault> {
        let after = self.state().await?.revision;
        if after >= up_to {
            return Ok(());
        }
        let Err(fault) = self.copy_between(after, up_to).await else { return Ok(()) };
        let Kind::Compacted(compacted) = fault.kind else { return Err(fault) };
        // Another command may have copied them.
        let reached = self.state().await?.revision;
        if reached >= compacted {
            return Err(fault);
        }
        let advice = "begin again with a new snapshot and empty data directories, and let the source keep its \
                      history for longer";
        let message = format!("{fault}, and the new cluster is at revision {reached}: {advice}");
        Err(Fault::new(Kind::Lasting, message))
    }

    /// Compacts the new cluster as far as the source, which has compacted up to `known` or later. Returns the next such
    /// revision.
    pub(super) async fn copy_compaction(&self, known: i64) -> Result<i64, Fault> {
        let read = RangeRequest { key: ZERO, revision: known, ..RangeRequest::default() };
        match self.source.range(&read).await {
            Err(Fault { kind: Kind::Compacted(_), .. }) => {}
            read => return read.map(|_| known),
        }
        // Only a watch tells the revision.
        let compacted = match Revisions::after(&self.source, known).next().await {
            Err(Fault { kind: Kind::Compacted(compacted), .. }) => compacted,
            next => return next.map(|_| known),
        };
        let revision = compacted.min(self.state().await?.revision).max(known);
        self.step(Action::Compact(revision)).await.map(|()| revision)
    }

    async fn copy_between(&self, after: i64, up_to: i64) -> Result<(), Fault> {
        let (mut revisions, mut queue) = (Revisions::after(&self.source, after), Queue::default());
        // The source may have enabled authentication before any revision after this one.
        let mut checked = after;
        loop {
            let Some((events, last)) = queue.take() else {
                queue.push(revisions.next().await?);
                continue;
            };
            let needs_check = last > checked;
            if needs_check {
                checked = queue.revisions.back().map_or(last, |newest| newest.revision);
            }
            let mut step = pin!(async move {
                if needs_check {
                    self.close_if_protected().await?;
                }
                self.send_events(events, last).await
            });
            loop {
                tokio::select! {
                    biased;
                    applied = &mut step => break applied?,
                    next = revisions.next(), if queue.bytes < QUEUED_BYTES_MAX => queue.push(next?),
                }
            }
            if last >= up_to {
                return Ok(());
            }
        }
    }

    async fn send_events(&self, events: Vec<u8>, last: i64) -> Result<(), Fault> {
        let parts = Step::parts_of_events(&events);
        drop(events);
        let Err(fault) = self.send(&parts).await else { return Ok(()) };
        // The call that applies a large revision may time out, and its repetition finds the other parts gone.
        let is_applied = fault.kind == Kind::Raced && self.state().await?.revision >= last;
        if is_applied { Ok(()) } else { Err(fault) }
    }
}

impl Queue {
    fn push(&mut self, changes: Changes) {
        self.bytes += changes.events.len();
        self.revisions.push_back(changes);
    }

    /// The events of the next step, and its last revision. A step of several parts has one revision, so that it is the
    /// same in every command that copies.
    fn take(&mut self) -> Option<(Vec<u8>, i64)> {
        let Changes { mut revision, mut events } = self.revisions.pop_front()?;
        while let Some(next) = self.revisions.front()
            && events.len() + next.events.len() < PART_BYTES_MAX - PREFIX_BYTES
        {
            revision = next.revision;
            events.extend_from_slice(&next.events);
            self.revisions.pop_front();
        }
        self.bytes -= events.len();
        Some((events, revision))
    }
}
