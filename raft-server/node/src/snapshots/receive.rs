//! Receiving snapshots of the leader.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_core::ports::{
    IncomingSnapshot, SnapshotError, SnapshotMetadata, SnapshotOffer, SnapshotRefusal,
    SnapshotResponse, SnapshotWriter,
};
use raft_core::{Body, LogId, Message, NodeId};
use tokio::sync::OwnedSemaphorePermit;

use super::acceptance::Beginning;
use super::host::Snapshots;
use super::promises::{MissingBytes, Receiver};
use super::reception::ReceptionGuard;
use crate::mailbox::SnapshotReport;
use crate::observation::refused_snapshots::Offered;
use crate::observation::transfers::{TransferDirection, TransferGuard, TransferProgress};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::snapshots::receive";

/// Writes a snapshot into the store while it is received.
struct Incoming {
    writer: Box<dyn SnapshotWriter>,
    /// Installs the snapshot.
    message: Message,
    reception: ReceptionGuard,
    /// `None` in a single node.
    permit: Option<OwnedSemaphorePermit>,
    missing: MissingBytes,
    progress: TransferGuard,
    beginning: Beginning,
    snapshots: Arc<Snapshots>,
    /// Whether it replaces the first state of this node.
    replaces: bool,
}

/// Notes how a reception ends, for explanations.
struct Explained {
    into: Box<dyn IncomingSnapshot>,
    offered: Offered,
    snapshots: Arc<Snapshots>,
}

impl Snapshots {
    /// Decides about an offer of a peer.
    pub(crate) fn offered(
        self: &Arc<Self>,
        from: NodeId,
        offer: &SnapshotOffer,
    ) -> SnapshotResponse {
        let response = self.respond(from, offer).unwrap_or_else(SnapshotResponse::Refuse);
        let text = match &response {
            SnapshotResponse::Receive { offset, .. } => format!("Receive from {offset}"),
            SnapshotResponse::Complete => "Complete".to_owned(),
            SnapshotResponse::Refuse(refusal) => format!("Refuse: {refusal}"),
        };
        tracing::info!(target: TARGET, %from, last = %offer.last, size_bytes = offer.size_bytes, response = %text, "snapshot offered");
        let (direction, term) = (TransferDirection::Receiving, offer.message.rpc.term());
        let offered = Offered { peer: from, direction, term, last_index: offer.last.index };
        if let SnapshotResponse::Refuse(refusal) = &response {
            self.refused.on_refused(offered, refusal);
        }
        let SnapshotResponse::Receive { offset, into } = response else { return response };
        let into = Box::new(Explained { into, offered, snapshots: Arc::clone(self) });
        SnapshotResponse::Receive { offset, into }
    }

    fn respond(
        self: &Arc<Self>,
        from: NodeId,
        offer: &SnapshotOffer,
    ) -> Result<SnapshotResponse, SnapshotRefusal> {
        let message = &offer.message;
        let Body::InstallSnapshot(install) = message.body() else {
            return Err(not_wanted("the message of the offer installs no snapshot"));
        };
        if message.from != from || install.last != offer.last {
            return Err(not_wanted("the message of the offer is that of another snapshot"));
        }
        let replaces = self.replacement.prepare(self.store()).map_err(|error| refusal(&error))?;
        let is_applied = !replaces && offer.last.index <= self.applied();
        let is_held = !replaces && self.store().list().iter().any(|held| held.last == offer.last);
        if is_held && !is_applied {
            self.check_held(offer.last)?;
        }
        if is_applied || is_held {
            // The core discards a snapshot of applied entries, and its response reports to the leader
            // how far this node is.
            self.deliver(offer.last, message.clone())?;
            return Ok(SnapshotResponse::Complete);
        }
        let metadata = SnapshotMetadata {
            last: offer.last,
            membership: (install.membership_index, install.membership.clone()),
            size_bytes: offer.size_bytes,
            checksum: offer.checksum,
        };
        let reception = self.receptions.begin(message.rpc.term())?;
        let permit =
            self.permits().map(|it| it.try_receive().ok_or(SnapshotRefusal::Busy)).transpose()?;
        let missing = self.claim_space(&metadata)?;
        let writer = self.store().receive(&metadata).map_err(|error| refusal(&error))?;
        let beginning = Beginning::of(&metadata);
        let replaces = replaces && offer.last == LogId::FIRST_STATE;
        let (message, snapshots) = (message.clone(), Arc::clone(self));
        let receiving = TransferDirection::Receiving;
        let progress = TransferProgress::new(from, receiving, offer.last.index, offer.size_bytes);
        let mut progress = self.transfers.begin(progress);
        progress.reached(writer.offset());
        Ok(SnapshotResponse::Receive {
            offset: writer.offset(),
            into: Box::new(Incoming {
                writer,
                message,
                reception,
                permit,
                missing,
                progress,
                beginning,
                snapshots,
                replaces,
            }),
        })
    }
}

impl Snapshots {
    /// The data is stored, and then the state machine builds its new state beside the old one. Files that it links need that
    /// space too: a link may fail, and the snapshot keeps those that the state machine replaces.
    fn claim_space(
        self: &Arc<Self>,
        metadata: &SnapshotMetadata,
    ) -> Result<MissingBytes, SnapshotRefusal> {
        // What an interrupted reception has left is continued, or makes room for this one.
        let stored = self.store().prepare_reception(metadata).map_err(|error| refusal(&error))?;
        let missing = metadata.size_bytes.saturating_sub(stored);
        self.options
            .check_space(missing.saturating_add(metadata.size_bytes))
            .map_err(|error| SnapshotRefusal::Failed(error.to_string()))?;
        let missing = MissingBytes::new(missing.into());
        let receiver: Arc<dyn Receiver> = Arc::<Self>::clone(self);
        self.permits().map(|it| it.promises.make(&receiver, metadata, &missing)).transpose()?;
        Ok(missing)
    }

    /// Passes the message of a snapshot that is in the store to the core.
    fn deliver(&self, last: LogId, message: Message) -> Result<(), SnapshotRefusal> {
        if !self.deliveries.begin(last) {
            return Err(SnapshotRefusal::Busy);
        }
        // It may have been removed since the caller found it. The core would reset the log to it.
        if last.index > self.applied() && !matches!(self.store().open(last), Ok(Some(_))) {
            self.deliveries.cancel(last);
            return Err(SnapshotRefusal::Busy);
        }
        self.report(SnapshotReport::Received(message));
        Ok(())
    }
}

impl Receiver for Snapshots {
    fn has_space_for(&self, bytes: u64) -> bool {
        self.options.check_space(bytes).is_ok()
    }

    fn has_to_restore(&self, last: LogId) -> bool {
        !self.mailbox.is_stopping()
            && self.applied() < last.index
            && self.store().list().iter().any(|it| it.last == last)
    }
}

impl Incoming {
    fn check_wanted(&self) -> Result<(), SnapshotRefusal> {
        if self.reception.is_superseded() {
            return Err(not_wanted("a leader of a later term sends another snapshot"));
        }
        if self.snapshots.mailbox.is_stopping() {
            return Err(SnapshotRefusal::Failed("the node has stopped".to_owned()));
        }
        Ok(())
    }
}

impl IncomingSnapshot for Incoming {
    fn write_at(&mut self, offset: u64, chunk: &[u8]) -> Result<(), SnapshotRefusal> {
        self.check_wanted()?;
        let at = self.writer.offset();
        if offset != at {
            let reason = format!("a chunk begins at {offset} instead of {at}");
            return Err(SnapshotRefusal::Corrupt(reason));
        }
        self.beginning.receive(offset, chunk, &self.snapshots)?;
        self.writer.write(chunk).map_err(|error| refusal(&error))?;
        self.progress.reached(self.writer.offset());
        let missing = self.missing.load(Ordering::Relaxed).saturating_sub(chunk.len() as u64);
        self.missing.store(missing, Ordering::Relaxed);
        Ok(())
    }

    /// The message goes to the core only after the snapshot is published: a crash before that leaves
    /// the old log, a crash afterwards finds the snapshot.
    fn finish(self: Box<Self>) -> Result<(), SnapshotRefusal> {
        self.check_wanted()?;
        let Self {
            writer,
            message,
            reception: _reception,
            permit: _permit,
            missing: _missing,
            progress: _progress,
            beginning,
            snapshots,
            replaces,
        } = *self;
        let finish = || writer.finish();
        let finished = if replaces {
            snapshots.replacement.publish(message.from, finish)
        } else {
            Some(finish())
        };
        let finished = finished.ok_or_else(|| not_wanted("this node keeps its first state"))?;
        let metadata = finished.map_err(|error| refusal(&error))?;
        beginning.finish(&snapshots)?;
        tracing::info!(target: TARGET, last = %metadata.last, size_bytes = metadata.size_bytes, "snapshot received");
        snapshots.counters.snapshots_received.add(1);
        snapshots.deliver(metadata.last, message)
    }
}

impl IncomingSnapshot for Explained {
    fn write_at(&mut self, offset: u64, chunk: &[u8]) -> Result<(), SnapshotRefusal> {
        let written = self.into.write_at(offset, chunk);
        written.inspect_err(|refusal| self.snapshots.refused.on_refused(self.offered, refusal))
    }

    fn finish(self: Box<Self>) -> Result<(), SnapshotRefusal> {
        let Self { into, offered, snapshots } = *self;
        into.finish().inspect_err(|refusal| snapshots.refused.on_refused(offered, refusal))?;
        snapshots.refused.on_accepted(offered.peer);
        Ok(())
    }
}

fn not_wanted(reason: &str) -> SnapshotRefusal {
    SnapshotRefusal::NotWanted(reason.to_owned())
}

fn refusal(error: &SnapshotError) -> SnapshotRefusal {
    match error {
        SnapshotError::Busy(_) => SnapshotRefusal::Busy,
        SnapshotError::Corrupt { .. } => SnapshotRefusal::Corrupt(error.to_string()),
        SnapshotError::Io { .. } | SnapshotError::Invalid(_) | _ => {
            SnapshotRefusal::Failed(error.to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use raft_core::{
        ClusterId, GroupId, Identity, Incarnation, InstallSnapshot, LogIndex, Membership, Round,
        Rpc, Term,
    };
    use raft_storage::FileSnapshotStore;
    use tempfile::TempDir;

    use super::super::options::SnapshotOptions;
    use super::super::permits::SnapshotPermits;
    use super::*;
    use crate::mailbox::{Mailbox, QueueLimits};

    const RESERVE_BYTES: u64 = 1 << 20;
    const SIZE_BYTES: u64 = 4 << 20;

    /// Snapshots on a disk that has space for one snapshot, its restore and a little more.
    fn on_small_disk(directory: &TempDir) -> Arc<Snapshots> {
        let path = directory.path().to_owned();
        let capacity = RESERVE_BYTES + 2 * SIZE_BYTES + (64 << 10);
        let free_bytes = move || Ok(capacity.saturating_sub(used_bytes(&path)));
        with_options(options_in(directory).disk(RESERVE_BYTES, free_bytes))
    }

    fn options_in(directory: &TempDir) -> SnapshotOptions {
        let (cluster, group, incarnation) = (ClusterId(1), GroupId(0), Incarnation(1));
        let identity = Identity { cluster, group, node: NodeId(1), incarnation };
        SnapshotOptions::new(FileSnapshotStore::open(directory.path(), identity).expect("it opens"))
    }

    fn with_options(options: SnapshotOptions) -> Arc<Snapshots> {
        let mailbox = Arc::new(Mailbox::new(QueueLimits::default()));
        Arc::new(Snapshots::new(options, mailbox, Arc::default()))
    }

    fn used_bytes(directory: &Path) -> u64 {
        let entries = fs::read_dir(directory).expect("it exists");
        entries
            .map(|entry| entry.and_then(|entry| entry.metadata()).map_or(0, |file| file.len()))
            .sum()
    }

    fn offer(index: u64) -> SnapshotOffer {
        let last = LogId::new(Term(2), LogIndex(index));
        let (membership_index, membership) = (LogIndex(1), Membership::of_voters([NodeId(2)]));
        let install = InstallSnapshot { last, membership_index, membership, round: Round(1) };
        let message = Message {
            cluster: ClusterId(1),
            group: GroupId(0),
            from: NodeId(2),
            from_incarnation: Incarnation(1),
            to: NodeId(1),
            to_incarnation: None,
            rpc: Rpc::new(Term(2), Body::InstallSnapshot(install)).expect("it is valid"),
        };
        SnapshotOffer { message, last, size_bytes: SIZE_BYTES, checksum: 7 }
    }

    /// Takes the offer, and receives so much data before the connection is lost.
    fn receive(snapshots: &Arc<Snapshots>, index: u64, bytes: usize) -> u64 {
        let response = snapshots.offered(NodeId(2), &offer(index));
        let SnapshotResponse::Receive { offset, mut into } = response else {
            panic!("{response:?}")
        };
        into.write_at(offset, &vec![1; bytes]).expect("there is space");
        offset
    }

    /// Otherwise the node would never get a snapshot again: nothing else removes the file.
    #[test]
    fn data_of_an_interrupted_reception_does_not_count_against_the_next_one() {
        let directory = TempDir::new().expect("a temporary directory");
        let snapshots = on_small_disk(&directory);
        assert_eq!(receive(&snapshots, 70, 3 << 20), 0);
        assert_eq!(receive(&snapshots, 70, 0), 3 << 20, "the same one continues");
        assert_eq!(receive(&snapshots, 80, 3 << 20), 0, "another one takes its place");
        drop(snapshots);
        let restarted = on_small_disk(&directory);
        assert_eq!(receive(&restarted, 80, 0), 3 << 20);
        assert_eq!(receive(&restarted, 90, 0), 0);
    }

    #[test]
    fn groups_of_a_host_do_not_promise_the_same_space_twice() {
        let permits = Arc::new(SnapshotPermits::new(4, 4));
        let directories = [(); 2].map(|()| TempDir::new().expect("a temporary directory"));
        let [first, second] = directories.each_ref().map(|directory| {
            let options =
                options_in(directory).disk(RESERVE_BYTES, || Ok(RESERVE_BYTES + 2 * SIZE_BYTES));
            with_options(options.hosted(Arc::clone(&permits)))
        });
        let is_busy = || {
            matches!(
                second.offered(NodeId(2), &offer(70)),
                SnapshotResponse::Refuse(SnapshotRefusal::Busy)
            )
        };
        let interrupted = first.offered(NodeId(2), &offer(70));
        assert!(is_busy(), "during the reception");
        drop(interrupted);
        assert!(!is_busy(), "after its failure");

        let data = vec![1; usize::try_from(SIZE_BYTES).expect("it is small")];
        let whole = SnapshotOffer { checksum: crc32c::crc32c(&data), ..offer(80) };
        let SnapshotResponse::Receive { mut into, .. } = first.offered(NodeId(2), &whole) else {
            panic!("it is refused")
        };
        into.write_at(0, &data).and_then(|()| into.finish()).expect("it is stored");
        assert!(is_busy(), "before the restore");
        drop(first);
        assert!(!is_busy(), "after its node has ended");
    }

    /// The core would reset the log to it. The node may have removed it since it was offered.
    #[test]
    fn snapshot_that_is_not_in_the_store_is_not_passed_to_the_core() {
        let directory = TempDir::new().expect("a temporary directory");
        let snapshots = on_small_disk(&directory);
        let SnapshotOffer { message, last, .. } = offer(70);
        for _ in 0..2 {
            let refused = snapshots.deliver(last, message.clone());
            assert!(matches!(refused, Err(SnapshotRefusal::Busy)), "{refused:?}");
        }
    }
}
