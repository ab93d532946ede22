//! Captured states with `std::io`.

use std::fmt;
use std::io::{self, BufWriter, Read, Write};
use std::sync::Once;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StorageFailure};

use crate::error::BoxError;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::node::snapshots";

/// The most bytes that a writer passes to its reader at a time.
const PIECE_BYTES_MAX: usize = 256 << 10;

/// Reads a captured state as an [`io::Read`]: the source of a restore, or that of a
/// [`CapturedState`](crate::CapturedState). It has no buffer.
pub struct SourceReader<'a>(pub &'a mut dyn SnapshotSource);

/// A captured state that a function writes to an [`io::Write`].
///
/// The function runs on a thread of its own from the first read on, and waits while its bytes are not read.
/// When the source is dropped, the next write fails, and the drop waits until the function has returned.
pub struct WrittenSource {
    state: State,
    /// Received and not read.
    piece: Bytes,
}

type WriteState = Box<dyn FnOnce(&mut dyn Write) -> Result<(), BoxError> + Send>;

enum State {
    Unread(WriteState),
    Writing(Receiver<Bytes>, JoinHandle<Result<(), BoxError>>),
    Ended(Result<(), StorageFailure>),
}

struct Pipe(SyncSender<Bytes>);

/// Reads the bytes that the library puts before a captured state, and then that state. Its files cannot be linked then, which a
/// process logs once.
///
/// # Errors
/// Those of the state.
pub fn read_after_prefix(
    prefix: &mut Bytes,
    state: &mut (impl SnapshotSource + ?Sized),
    buffer: &mut [u8],
) -> Result<usize, StorageFailure> {
    static WARNING: Once = Once::new();
    if !prefix.is_empty() {
        return SnapshotSource::read(prefix, buffer);
    }
    let length = state.read(buffer)?;
    if state.files_directory().is_some() {
        WARNING.call_once(|| {
            tracing::warn!(target: TARGET, "the files of a snapshot are copied: those of a shard or a managed state machine cannot be linked");
        });
    }
    Ok(length)
}

impl Read for SourceReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() { Ok(0) } else { self.0.read(buffer).map_err(io::Error::other) }
    }
}

impl WrittenSource {
    /// `write` owns a view of the state that later commands do not change, such as a read transaction.
    pub fn new(
        write: impl FnOnce(&mut dyn Write) -> Result<(), BoxError> + Send + 'static,
    ) -> Self {
        Self { state: State::Unread(Box::new(write)), piece: Bytes::new() }
    }

    /// Starts the thread, receives a piece, or learns how the function has ended.
    fn advance(&mut self) {
        self.state = match std::mem::replace(&mut self.state, State::Ended(Ok(()))) {
            State::Unread(write) => {
                start(write).unwrap_or_else(|error| State::Ended(Err(StorageFailure::of(error))))
            }
            State::Writing(pieces, thread) => match pieces.recv() {
                Ok(piece) => {
                    self.piece = piece;
                    State::Writing(pieces, thread)
                }
                Err(_) => {
                    let panicked = |_| Err("the writer of the captured state has panicked".into());
                    State::Ended(thread.join().unwrap_or_else(panicked).map_err(Into::into))
                }
            },
            ended @ State::Ended(_) => ended,
        };
    }
}

impl SnapshotSource for WrittenSource {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        while self.piece.is_empty() {
            if let State::Ended(outcome) = &self.state {
                return outcome.clone().map(|()| 0);
            }
            self.advance();
        }
        self.piece.read(buffer)
    }
}

/// What the function holds is free afterwards, such as the lock of a database.
impl Drop for WrittenSource {
    fn drop(&mut self) {
        let state = std::mem::replace(&mut self.state, State::Ended(Ok(())));
        if let State::Writing(pieces, thread) = state {
            drop(pieces);
            let _ = thread.join();
        }
    }
}

fn start(write: WriteState) -> io::Result<State> {
    let (sender, pieces) = sync_channel(1);
    let thread = thread::Builder::new().name("raft-capture".to_owned()).spawn(move || {
        let mut pipe = BufWriter::with_capacity(PIECE_BYTES_MAX, Pipe(sender));
        write(&mut pipe)?;
        Ok(pipe.flush()?)
    })?;
    Ok(State::Writing(pieces, thread))
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(PIECE_BYTES_MAX);
        let sent = self.0.send(Bytes::copy_from_slice(&bytes[..length]));
        sent.map(|()| length).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for SourceReader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceReader").finish_non_exhaustive()
    }
}

impl fmt::Debug for WrittenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WrittenSource").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn written_bytes_are_read_in_order() {
        let bytes: Vec<u8> = (0..=250).cycle().take(3 * PIECE_BYTES_MAX + 1).collect();
        let written = bytes.clone();
        let mut source = WrittenSource::new(move |out| Ok(out.write_all(&written)?));
        let mut read = Vec::new();
        SourceReader(&mut source).read_to_end(&mut read).unwrap();
        assert!(read == bytes);
    }

    /// A part of a state would become a snapshot.
    #[test]
    fn writer_that_fails_or_panics_is_no_end_of_the_state() {
        let mut failing = WrittenSource::new(|_| Err("no disk".into()));
        assert_eq!(failing.read(&mut [0]), Err(StorageFailure::of("no disk")));
        assert!(failing.read(&mut [0]).is_err());
        assert!(WrittenSource::new(|_| panic!("a defect")).read(&mut [0]).is_err());
    }

    #[test]
    fn drop_ends_the_writer_and_frees_what_it_holds() {
        let database = Arc::new(());
        let held = Arc::clone(&database);
        let mut source = WrittenSource::new(move |out| {
            let _held = held;
            Ok(io::copy(&mut io::repeat(1), out).map(drop)?)
        });
        assert_eq!(source.read(&mut [0]), Ok(1));
        drop(source);
        assert_eq!(Arc::strong_count(&database), 1);
    }
}
