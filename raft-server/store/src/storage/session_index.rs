//! The last command of each session without its output: what the session table has in memory.
//!
//! Kept outputs can have gigabytes together. With these records a start does not read them. Release 0.1.0
//! writes sessions without them, so they also state the applied index up to which they are complete.

use raft_core::LogIndex;
use rocksdb::{ReadOptions, WriteBatch};

use super::database::{Database, Family};
use crate::error::ReadError;
use crate::format::layout;
use crate::format::layout::{DamagedRecord, SESSION_INDEX_KEY, SessionRecord, State};

/// Records that one batch writes while the index is built.
const BATCH: usize = 10_000;

/// Receives the id, the serial and the index of the last command of each session.
pub(crate) type Visit<'a> = dyn FnMut(u64, u64, LogIndex) + 'a;

/// Adds a session, whose record is `record`, to the batch that writes it.
pub(crate) fn put(batch: &mut WriteBatch, session: u64, record: &[u8]) {
    let last_command = &record[..record.len().min(SessionRecord::HEAD_BYTES)];
    batch.put(layout::indexed_session_key(session), last_command);
}

/// Removes a session with the batch that removes its record.
pub(crate) fn delete(batch: &mut WriteBatch, session: u64) {
    batch.delete(layout::indexed_session_key(session));
}

/// States that the index is that of `state`, which the same batch writes.
pub(crate) fn put_state(batch: &mut WriteBatch, state: &State) {
    batch.put(SESSION_INDEX_KEY, state.applied.index.get().to_be_bytes());
}

/// Passes every session to `visit`. If an earlier release has written the database, the index is built
/// first.
pub(crate) fn read(database: &Database, visit: &mut Visit<'_>) -> Result<(), ReadError> {
    if !is_complete(database)? {
        build(database)?;
    }
    let [from, to] = layout::INDEXED_SESSIONS;
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_iterate_upper_bound(to);
    let mut records = database.db().raw_iterator_opt(options);
    records.seek(from);
    while let Some((key, record)) = records.item() {
        let session = layout::decode_indexed_session_key(key)?;
        let SessionRecord { serial, used_at, .. } = SessionRecord::decode(record)?;
        visit(session, serial, used_at);
        records.next();
    }
    records.status().map_err(failure)
}

fn is_complete(database: &Database) -> Result<bool, ReadError> {
    let applied = database.state(None)?.applied.index.get();
    let indexed = match database.db().get_pinned(SESSION_INDEX_KEY).map_err(failure)? {
        Some(record) => {
            let damaged = DamagedRecord { family: "default", bytes: record.len() };
            u64::from_be_bytes(record[..].try_into().map_err(|_| damaged)?)
        }
        None => 0,
    };
    Ok(indexed == applied)
}

/// Builds the index from the records of the sessions. It is complete with the last batch.
fn build(database: &Database) -> Result<(), ReadError> {
    let [from, to] = layout::INDEXED_SESSIONS;
    let mut batch = WriteBatch::default();
    batch.delete_range(from, to);
    let mut records = database.db().raw_iterator_cf(&database.family(Family::Sessions));
    records.seek_to_first();
    while let Some((key, record)) = records.item() {
        SessionRecord::decode(record)?;
        put(&mut batch, layout::decode_session_key(key)?, record);
        if batch.len() >= BATCH {
            database.write_restored(std::mem::take(&mut batch))?;
        }
        records.next();
    }
    records.status().map_err(failure)?;
    put_state(&mut batch, &database.state(None)?);
    database.write_restored(batch)
}

fn failure(source: rocksdb::Error) -> ReadError {
    ReadError::io("reading the sessions", source)
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, GroupId, Identity, Incarnation, LogId, NodeId, Term};

    use super::super::directory::StoreDirectory;
    use super::*;
    use crate::format::layout::STATE_KEY;
    use crate::options::KvOptions;

    fn sessions(database: &Database) -> Vec<(u64, u64)> {
        let mut sessions = Vec::new();
        read(database, &mut |session, serial, _| sessions.push((session, serial))).unwrap();
        sessions
    }

    /// What release 0.1.0 writes for a command of a session.
    fn earlier_batch(database: &Database, session: u64, serial: u64, at: u64) -> WriteBatch {
        let (mut batch, mut record) = (WriteBatch::default(), Vec::new());
        SessionRecord { serial, used_at: LogIndex(at), owner: None, output: b"output" }
            .encode(&mut record);
        batch.put_cf(&database.family(Family::Sessions), layout::session_key(session), &record);
        batch.put(STATE_KEY, state(at).encode());
        batch
    }

    fn state(at: u64) -> State {
        State { applied: LogId::new(Term(1), LogIndex(at)), ..State::default() }
    }

    /// A node may run an earlier release again for some time.
    #[test]
    fn sessions_that_an_earlier_release_has_written_are_indexed() {
        let directory = raft_server_fixtures::scratch::directory();
        let identity = Identity {
            cluster: ClusterId(1),
            group: GroupId(0),
            node: NodeId(1),
            incarnation: Incarnation(1),
        };
        let (_store, database) = StoreDirectory::open(directory.path(), &identity).unwrap();
        let (database, _) = Database::open(database, &KvOptions::default()).unwrap();
        assert!(sessions(&database).is_empty());
        database.write_restored(earlier_batch(&database, 3, 1, 4)).unwrap();
        assert_eq!(sessions(&database), [(3, 1)]);
        let mut batch = earlier_batch(&database, 5, 1, 6);
        put(&mut batch, 5, &[0; SessionRecord::HEAD_BYTES]);
        put_state(&mut batch, &state(6));
        database.write_restored(batch).unwrap();
        assert_eq!(sessions(&database), [(3, 1), (5, 0)], "the index is complete, and is read");
        let mut batch = earlier_batch(&database, 3, 2, 7);
        batch.delete_cf(&database.family(Family::Sessions), layout::session_key(5));
        database.write_restored(batch).unwrap();
        assert_eq!(sessions(&database), [(3, 2)]);
    }
}
