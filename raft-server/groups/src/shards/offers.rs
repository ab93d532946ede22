//! Captured shards that wait on their host until the host that has asked for them has read them.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::LogId;
use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_server_node::SourceReader;
use tokio::time::Instant;

use super::format::Captured;
use super::questions::{Head, Position, QuestionId, Unconfirmed};

/// The bytes of one answer. They must fit into a host message.
const CHUNK_BYTES: u64 = 128 << 10;
/// The offers that hold captured states at a time.
const UNREAD_MAX: usize = 8;
/// An offer ends after this time without a read.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Offers {
    offers: BTreeMap<QuestionId, Offer>,
}

pub(super) struct Offer {
    heads: Vec<Head>,
    used_at: Instant,
    has_unread: bool,
    /// A question and its repetition may read at once.
    reader: Arc<Mutex<Reader>>,
}

pub(super) struct Reader {
    /// The pieces from the current one on, the last one first.
    unread: Vec<Box<dyn SnapshotSource>>,
    next: Position,
    /// The last answer, which may have been lost.
    previous: Option<(Position, Vec<u8>)>,
}

impl Offers {
    pub(super) fn expire(&mut self) {
        self.offers.retain(|_, it| it.used_at.elapsed() < IDLE_TIME_MAX);
    }

    /// A captured state may keep files of the engine from the next start.
    pub(super) fn close(&mut self) {
        self.offers.clear();
    }

    /// Returns the pieces of an offer whose question is repeated. Fails if there is no room for a new offer.
    pub(super) fn admit(&self, id: QuestionId) -> Result<Option<Vec<Head>>, StorageFailure> {
        let repeated = self.offers.get(&id).map(|it| it.heads.clone());
        if repeated.is_none()
            && self.offers.values().filter(|it| it.has_unread).count() >= UNREAD_MAX
        {
            return Err(StorageFailure::of(
                "it takes part in too many backups: try again in a minute",
            ));
        }
        Ok(repeated)
    }

    /// Returns its pieces.
    pub(super) fn put(&mut self, id: QuestionId, offer: Offer) -> Vec<Head> {
        let heads = offer.heads.clone();
        self.offers.insert(id, Offer { used_at: Instant::now(), ..offer });
        heads
    }

    pub(super) fn reader(&self, id: QuestionId) -> Result<Arc<Mutex<Reader>>, StorageFailure> {
        self.offers.get(&id).map(|it| Arc::clone(&it.reader)).ok_or_else(ended)
    }

    pub(super) fn on_read(&mut self, id: QuestionId, (piece, _): Position, is_at_end: bool) {
        if let Some(offer) = self.offers.get_mut(&id) {
            offer.used_at = Instant::now();
            offer.has_unread &= !is_at_end || piece + 1 < offer.heads.len();
        }
    }
}

impl Offer {
    /// Reads the header of each captured state. It blocks.
    pub(super) fn of(
        pieces: Vec<(LogId, Box<dyn SnapshotSource>)>,
        merge: Option<&Unconfirmed>,
    ) -> Result<Self, StorageFailure> {
        let (mut heads, mut unread) = (Vec::new(), Vec::<Box<dyn SnapshotSource>>::new());
        for (last, source) in pieces {
            let (header, source) = Captured::peek(source)?;
            heads.push(Head { shard: header.shard, last, merge: merge.cloned() });
            unread.insert(0, Box::new(source));
        }
        let reader = Arc::new(Mutex::new(Reader { unread, next: (0, 0), previous: None }));
        Ok(Self { heads, used_at: Instant::now(), has_unread: true, reader })
    }
}

impl Reader {
    /// It blocks.
    pub(super) fn read(&mut self, at: Position) -> Result<Vec<u8>, StorageFailure> {
        if let Some((_, chunk)) = self.previous.as_ref().filter(|it| it.0 == at) {
            return Ok(chunk.clone());
        }
        let source = self.unread.last_mut().filter(|_| at == self.next).ok_or_else(ended)?;
        let mut chunk = Vec::new();
        let read = SourceReader(&mut **source).take(CHUNK_BYTES).read_to_end(&mut chunk);
        // The source has lost its position after an error.
        read.inspect_err(|_| self.unread.clear()).map_err(StorageFailure::of)?;
        self.next = if chunk.is_empty() { (at.0 + 1, 0) } else { (at.0, at.1 + 1) };
        self.unread.pop_if(|_| chunk.is_empty());
        self.previous = Some((at, chunk.clone()));
        Ok(chunk)
    }
}

fn ended() -> StorageFailure {
    StorageFailure::of("its captured shard has expired, or the host has restarted: try again")
}
