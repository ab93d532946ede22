//! Backups of ranges of keys.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, fs, io};

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_core::{LogId, NodeId};
use raft_server_node::{BackupError, BackupWriter, CapturedState, SourceReader};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::asking::{ask, unexpected};
use super::error::ShardError;
use super::format::{Header, decode, encode, read_header};
use super::handle::{Shards, check_keys};
use super::keys::KeyRange;
use super::local::Local;
use super::locate::find_owner;
use super::questions::{Answer, Head, Question};
use super::shard::Shard;

/// The file that lists the pieces. It is written last.
const LIST: &str = "pieces";
/// More than the list of a million shards takes.
const LIST_BYTES_MAX: usize = 1 << 30;
/// How often a shard is tried if each attempt takes long.
const SLOW_ATTEMPTS_MAX: u32 = 3;

/// The data of a range of keys, from [`Shards::backup`] or [`Shards::salvage`], for [`Shards::restore`].
///
/// It has each key once. **It is no single moment across shards:** each piece has the state of one shard after one entry, and a
/// write to one piece may be missing although a later write to another piece is there.
#[derive(Clone, Default)]
pub struct ShardBackup {
    pub(super) pieces: Vec<Piece>,
    states: Vec<State>,
}

/// Consecutive keys of a backup, with the state that one shard had for them. Displayed as what a restore may lose.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Piece {
    /// The keys.
    pub keys: KeyRange,
    /// The shard at that time. It may have had further keys.
    pub shard: Shard,
    /// The last entry of that shard whose effect the piece has.
    pub last: LogId,
    /// The number of its state in the backup.
    pub(super) state: usize,
}

/// A captured shard.
#[derive(Clone)]
enum State {
    Memory(Bytes),
    File(PathBuf),
}

/// Collects the states of a new backup.
pub(super) struct Collector<'a> {
    local: &'a Local,
    directory: Option<PathBuf>,
    /// For each answer of a host.
    time_max: Duration,
    backup: ShardBackup,
}

impl Shards {
    /// Backs up these keys from the shards of all hosts, while those serve, split, merge and move. `KeyRange::default()` has all
    /// keys. The backup has every write that was acknowledged before this call.
    ///
    /// It is written to `directory`, which must not exist yet. With `None` it is kept in memory. `time_max` limits the wait for
    /// the leader of each shard, for its capture, and for each part of its data.
    ///
    /// # Errors
    /// [`ShardError::NoOwner`] for keys that no leader confirms; [dropped](Self::drop_shard) keys are no error. When a host or the
    /// directory fails. That directory is then removed.
    pub async fn backup(
        &self,
        keys: &KeyRange,
        directory: Option<&Path>,
        time_max: Duration,
    ) -> Result<ShardBackup, ShardError> {
        check_keys(keys)?;
        let mut collector = Collector::new(&self.local, directory, time_max).await?;
        let pieces = collector.all_pieces(keys).await;
        collector.finish(pieces).await
    }
}

impl ShardBackup {
    /// Opens the directory of a backup, or a file that [`NodeHandle::save_backup`](raft_server_node::NodeHandle::save_backup) has
    /// written for one shard. It blocks. The data is read only by [`verify`](Self::verify) and by a restore.
    ///
    /// # Errors
    /// When the path has no backup of shards, or one that has not ended.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, ShardError> {
        let path = path.as_ref();
        let invalid =
            |reason: &str| BackupError::File { path: path.to_owned(), reason: reason.to_owned() };
        if !path.is_dir() {
            let CapturedState { last, mut source, .. } = CapturedState::open(path)?;
            let shard =
                read_header(&mut *source).map_err(|_| invalid("it is no backup of a shard"))?.shard;
            let piece = Piece { keys: shard.keys.clone(), shard, last, state: 0 };
            return Ok(Self { pieces: vec![piece], states: vec![State::File(path.to_owned())] });
        }
        if !path.join(LIST).exists() {
            Err(invalid("it has no backup of shards, or one that has not ended: use another one"))?;
        }
        let list = CapturedState::open(path.join(LIST))?.source.read_to_end(LIST_BYTES_MAX)?;
        let (pieces, _) = decode::<Vec<Piece>>(&list)?;
        let states = pieces.iter().map(|it| State::File(state_path(path, it.state))).collect();
        let pieces =
            pieces.into_iter().enumerate().map(|(state, it)| Piece { state, ..it }).collect();
        Ok(Self { pieces, states })
    }

    /// Reads all its data, and compares the checksums. It blocks.
    ///
    /// # Errors
    /// When a file is missing, damaged, or of another backup.
    pub fn verify(&self) -> Result<(), ShardError> {
        for piece in &self.pieces {
            let (_, mut data) = self.open_piece(piece)?;
            io::copy(&mut SourceReader(&mut *data), &mut io::sink()).map_err(StorageFailure::of)?;
        }
        Ok(())
    }

    /// Its pieces, ascending by their keys. A salvage has none for keys without a survivor.
    #[must_use]
    pub fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// The pieces for exactly these keys.
    pub(super) fn cut(&self, keys: &KeyRange) -> Result<Vec<Piece>, ShardError> {
        let cut = |it: &Piece| Some(Piece { keys: it.keys.within(keys)?, ..it.clone() });
        let pieces = Vec::from_iter(self.pieces.iter().filter_map(cut));
        match keys.first_gap(pieces.iter().map(|it| &it.keys)) {
            None => Ok(pieces),
            Some(missing) => Err(ShardError::Invalid(format!(
                "the backup lacks the keys from \"{}\" on: restore these from another backup",
                missing.escape_ascii()
            ))),
        }
    }

    /// The header of its state, and what follows that. It blocks.
    pub(super) fn open_piece(
        &self,
        piece: &Piece,
    ) -> Result<(Header, Box<dyn SnapshotSource>), ShardError> {
        let mut data: Box<dyn SnapshotSource> = match &self.states[piece.state] {
            State::Memory(bytes) => Box::new(bytes.clone()),
            State::File(path) => CapturedState::open(path)?.source,
        };
        let header = read_header(&mut *data)?;
        if header.shard != piece.shard {
            return Err(ShardError::Invalid(format!(
                "the file for the keys {:?} is of another backup",
                piece.keys
            )));
        }
        Ok((header, data))
    }
}

impl<'a> Collector<'a> {
    pub(super) async fn new(
        local: &'a Local,
        directory: Option<&Path>,
        time_max: Duration,
    ) -> Result<Self, ShardError> {
        let directory = directory.map(Path::to_owned);
        if let Some(path) = directory.clone() {
            let create = move || {
                BackupWriter::check_new(&path)?;
                Ok::<_, BackupError>(
                    raft_storage::data_directory::create(&path).map_err(StorageFailure::of)?,
                )
            };
            local.work(create).await?;
        }
        Ok(Self { local, directory, time_max, backup: ShardBackup::default() })
    }

    async fn all_pieces(&mut self, keys: &KeyRange) -> Result<Vec<Piece>, ShardError> {
        let (mut pieces, mut rest) = (Vec::new(), Some(keys.clone()));
        while let Some(keys) = rest {
            let piece = self.first_piece(&keys).await?;
            rest = piece.keys.end.as_ref().and_then(|end| keys.rest_from(end).within(&keys));
            pieces.push(piece);
        }
        Ok(pieces)
    }

    /// The description in a captured state decides: the shard may have changed since it was found.
    async fn first_piece(&mut self, keys: &KeyRange) -> Result<Piece, ShardError> {
        let (mut left, mut error) = (self.time_max, ShardError::NoOwner(keys.clone()));
        let mut failed = Vec::new();
        loop {
            let began = tokio::time::Instant::now();
            let Ok(route) = timeout(left, find_owner(self.local, &keys.start, &failed)).await
            else {
                return Err(error);
            };
            match self.fetch(route.host, Question::Capture(route.shard.group)).await {
                Ok(mut pieces) => {
                    let owns = |it: &Shard| it.keys.contains(&keys.start) && it.frozen().is_none();
                    if let Some((piece, _)) = pieces.pop().filter(|it| owns(&it.0.shard)) {
                        return Ok(Piece {
                            keys: piece.keys.within(keys).expect("both have the first key"),
                            ..piece
                        });
                    }
                }
                Err(own @ ShardError::Backup(BackupError::File { .. })) => return Err(own),
                Err(other) => {
                    failed.extend((!failed.contains(&route.host)).then_some(route.host));
                    error = other;
                }
            }
            sleep(self.local.parts.settings.heartbeat_interval / 4).await;
            // After a host that hangs, another member gets its turn.
            left = left.saturating_sub(began.elapsed().min(self.time_max / SLOW_ATTEMPTS_MAX));
            if left < self.local.parts.settings.heartbeat_interval / 4 {
                return Err(error);
            }
        }
    }

    /// Asks a host for an offer, and stores all its states.
    pub(super) async fn fetch(
        &mut self,
        host: NodeId,
        question: Question,
    ) -> Result<Vec<(Piece, Head)>, ShardError> {
        let Answer::Offer(offer, heads) = self.ask(host, question).await? else {
            return Err(unexpected(host));
        };
        let mut pieces = Vec::new();
        for (number, head) in heads.into_iter().enumerate() {
            let (state, shard) = (self.backup.states.len(), head.shard.clone());
            let stored = self.download(host, (offer, number), head.last).await?;
            self.backup.states.push(stored);
            pieces.push((Piece { keys: shard.keys.clone(), shard, last: head.last, state }, head));
        }
        Ok(pieces)
    }

    /// Lists the pieces, or after an error removes what it has written.
    pub(super) async fn finish(
        self,
        pieces: Result<Vec<Piece>, ShardError>,
    ) -> Result<ShardBackup, ShardError> {
        let Self { local, directory, backup, .. } = self;
        let Some(directory) = directory else {
            return Ok(ShardBackup { pieces: pieces?, ..backup });
        };
        let finish = move || {
            let listed = pieces.and_then(|pieces| {
                let source = Box::new(Bytes::from(encode(&pieces)));
                let list = CapturedState {
                    last: LogId::FIRST_STATE,
                    membership: Default::default(),
                    source,
                };
                list.save(directory.join(LIST))?;
                Ok(pieces)
            });
            if listed.is_err() {
                // What stays is no backup, and only takes room.
                let files = (0..backup.states.len()).map(|state| state_path(&directory, state));
                files.for_each(|file| drop(fs::remove_file(file)));
                drop(fs::remove_dir(&directory));
            }
            Ok(ShardBackup { pieces: listed?, ..backup })
        };
        local.work(finish).await
    }

    async fn ask(&self, host: NodeId, question: Question) -> Result<Answer, ShardError> {
        let time_max = self.time_max;
        let late = format!(
            "it has not sent its shard within {time_max:?}: check its disk, or allow more time once it has ended this attempt"
        );
        timeout(time_max, ask(self.local, host, question))
            .await
            .map_err(|_| ShardError::Host(host, late))?
    }

    async fn download(
        &self,
        host: NodeId,
        (offer, piece): (u64, usize),
        last: LogId,
    ) -> Result<State, ShardError> {
        let path = self.directory.as_ref().map(|it| state_path(it, self.backup.states.len()));
        let (mut memory, mut file) = (Vec::new(), None);
        if let Some(path) = path.clone() {
            file = Some(
                self.local
                    .work(move || BackupWriter::create(&path, last, Default::default()))
                    .await?,
            );
        }
        for number in 0.. {
            let question = Question::Read(offer, (piece, number));
            let Answer::Bytes(chunk) = self.ask(host, question).await? else {
                return Err(unexpected(host));
            };
            if chunk.is_empty() {
                break;
            } else if let Some(mut writer) = file.take() {
                file = Some(self.local.work(move || writer.write(&chunk).map(|()| writer)).await?);
            } else {
                memory.extend(chunk);
            }
        }
        if let Some(writer) = file {
            self.local.work(move || writer.finish()).await?;
        }
        Ok(path.map_or_else(|| State::Memory(memory.into()), State::File))
    }
}

impl fmt::Debug for ShardBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardBackup").field("pieces", &self.pieces).finish_non_exhaustive()
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { keys, shard, last, .. } = self;
        write!(
            f,
            "the keys {keys:?} are as shard {} had them after entry {} of term {}: later writes are lost",
            shard.group, last.index, last.term
        )
    }
}

fn state_path(directory: &Path, state: usize) -> PathBuf {
    directory.join(format!("shard-{state}"))
}
