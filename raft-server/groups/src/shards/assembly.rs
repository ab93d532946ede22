//! Makes one shard of the pieces of a backup. They are cut by splits and joined by merges in scratch engines, so an engine needs no
//! further way to move its data. All of it blocks.

use raft_core::ports::{SnapshotSource, StorageFailure};
use raft_core::{GroupId, LogIndex};

use super::backup::{Piece, ShardBackup};
use super::engine::{ShardEngine, ShardMachine, StoredShard, Transition, copy};
use super::error::ShardError;
use super::format::{Contents, Header, Record, read_contents};
use super::keys::KeyRange;
use super::local::Local;
use super::managed::not_managed;
use super::sessions::Sessions;

/// Stores a new member with the data of these pieces, which have exactly its keys. Returns its record.
pub(super) fn assemble(
    local: &Local,
    mut record: Record,
    backup: &ShardBackup,
    pieces: &[Piece],
) -> Result<Record, ShardError> {
    let (engine, keys) = (local.engine()?, record.shard.keys.clone());
    let scratch = engine.scratch()?;
    let own_version = scratch.open(GroupId(0))?.state_version();
    let version_max = local.management.map_or(own_version, |it| it.version_max);
    let version = latest_version(backup, pieces, version_max)?;
    let (mut sessions, mut has_sessions) = (Sessions::default(), false);
    let mut parts = Vec::new();
    for (number, piece) in (1_u64..).zip(pieces) {
        let (header, mut data) = backup.open_piece(piece)?;
        let Contents { extension, sessions: next, .. } = read_contents(&mut *data)?;
        if number > 1 && extension.is_dropped != record.extension.is_dropped {
            return Err(ShardError::Invalid(format!(
                "either the keys {:?} or those before them are dropped: restore them as separate shards",
                piece.keys
            )));
        }
        let own = engine.scratch()?;
        let mut machine = cut(&*own, &header, &mut *data, &piece.keys)?;
        if local.management.is_some() {
            (machine.state_version()..version).try_for_each(|_| {
                machine.upgrade().and_then(|()| machine.store(blank(), Transition::None))
            })?;
        }
        let mut part = scratch.open(GroupId(number))?;
        copy(&mut *machine, &piece.keys, &mut *part, blank())?;
        parts.push((GroupId(number), part));
        // A merge may rewrite both parts, so those with equally many pieces are joined.
        (0..number.trailing_zeros()).try_for_each(|_| join_last_two(&mut parts))?;
        if piece.keys.start == keys.start {
            sessions = next;
        } else {
            sessions.append(&KeyRange::new(&keys.start, &piece.keys.start), next, &piece.keys);
        }
        has_sessions |= extension.machine_version.is_some();
        record.extension = record.extension.with(&keys, [&extension]);
        record.extension.is_dropped = extension.is_dropped;
    }
    (1..parts.len()).try_for_each(|_| join_last_two(&mut parts))?;
    let (_, mut joined) = parts.pop().expect("a range has a piece");
    if has_sessions {
        local
            .management
            .ok_or_else(not_managed)?
            .view()
            .check_version(version, joined.state_version())?;
        (record.extension.machine_version, sessions.record.version) =
            (Some(version), Some(version));
    }
    let stored = record.stored_with(LogIndex::ZERO, Some((LogIndex::ZERO, &sessions)));
    copy(&mut *joined, &keys, &mut *engine.open(record.shard.group)?, stored)?;
    Ok(record)
}

fn join_last_two(parts: &mut Vec<(GroupId, Box<dyn ShardMachine>)>) -> Result<(), StorageFailure> {
    let source = parts.pop().map(|(group, _)| (group, blank()));
    let both = source.zip(parts.last_mut());
    both.map_or(Ok(()), |(source, (_, target))| target.store(blank(), Transition::Merge { source }))
}

/// A backup during an upgrade has pieces of two versions.
fn latest_version(
    backup: &ShardBackup,
    pieces: &[Piece],
    version_max: u32,
) -> Result<u32, ShardError> {
    let mut version = 0;
    for piece in pieces {
        version = version.max(backup.open_piece(piece)?.0.state_version);
    }
    (version <= version_max).then_some(version).ok_or_else(|| {
        ShardError::Invalid(format!(
            "the backup has version {version}, and this host reads up to {version_max}: upgrade it"
        ))
    })
}

/// Restores a captured shard in an empty engine, and returns the part with these keys.
fn cut(
    scratch: &dyn ShardEngine,
    Header { state_version: version, shard }: &Header,
    data: &mut dyn SnapshotSource,
    keys: &KeyRange,
) -> Result<Box<dyn ShardMachine>, StorageFailure> {
    let [lower, middle, upper] = [1, 2, 3].map(GroupId);
    let (mut machine, cleared) = (scratch.open(lower)?, &shard.keys);
    machine
        .store(blank(), Transition::Restore { cleared, data, version: *version, source: None })?;
    if keys.start != cleared.start {
        let keys = &cleared.rest_from(&keys.start);
        machine.store(blank(), Transition::Split { child: (middle, blank()), keys })?;
        machine = scratch.open(middle)?;
    }
    if let Some(end) = keys.end.as_ref().filter(|&end| !cleared.ends_at(end)) {
        let keys = &cleared.rest_from(end);
        machine.store(blank(), Transition::Split { child: (upper, blank()), keys })?;
    }
    Ok(machine)
}

/// No record of a scratch engine is read here.
fn blank() -> StoredShard {
    StoredShard { applied: LogIndex::ZERO, record: vec![0] }
}
