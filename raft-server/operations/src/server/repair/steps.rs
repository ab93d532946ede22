//! The steps from damaged data to an empty directory. Each is written down, so that a start continues after a crash.

use std::future::pending;
use std::io;
use std::path::Path;
use std::time::Duration;

use raft_core::ReadableBytes;
use raft_server_node::{NodeHandle, ProblemKind};
use raft_server_protocol::space;
use raft_storage::data_directory::{self, DirectoryError, DirectoryLock, shown};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::aside::{self, Aside};
use super::note::Note;
use super::{stand_in, upkeep};
use crate::config::{Config, ProgramKind};
use crate::data::node_record::NodeRecord;
use crate::process::exit::{Exit, Failure};
use crate::server::{LOG_DIRECTORY, new_record, open_failure};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::repair";

/// The time between two looks at the free space, or at the problems of the node.
const PAUSE: Duration = Duration::from_secs(1);

/// Writes down that the data is damaged, if the failure shows that. Otherwise, or if it cannot be repaired, returns the failure.
pub(in crate::server) fn note_damage(config: &Config, failure: Failure) -> Result<(), Failure> {
    if !failure.is_damage() {
        return Err(failure);
    }
    // Files that were deleted or exchanged under a running node are not damaged.
    data_directory::check(&config.data_dir)?;
    let Some(note) = own_note(config) else {
        let cause = "self_repair has not recorded the history of this data, and so leaves it in place. It repairs the \
                     member once the directory is empty";
        return Err(failure.because(Some(cause.to_owned())));
    };
    if let Some(path) = aside::elsewhere(&config.data_dir) {
        let cause = format!(
            "self_repair cannot set {} aside, which is a link or a file system of its own. It repairs the member once all \
             its data is moved away",
            path.display()
        );
        return Err(failure.because(Some(cause)));
    }
    let written = Note { damage: Some(failure.to_string()), ..note }.write(&config.data_dir);
    written.map_err(|error| failure.because(Some(format!("self_repair cannot begin: {error}"))))
}

/// For a failure after the data has been opened. Only a new process is sure to have closed all of it.
pub(in crate::server) fn restart_after_damage(
    repaired: Option<&Config>,
    failure: Failure,
) -> Failure {
    let Some(config) = repaired else { return failure };
    // Supervisors restart a program after this code.
    let restart = Failure::restart(
        Exit::Failure,
        format!("{failure}; self_repair repairs it at the next start"),
    );
    note_damage(config, failure).err().unwrap_or(restart)
}

/// Returns when a running node has [found damage](ProblemKind::Damaged), and can stop for a repair.
pub(in crate::server) async fn until_due(
    node: &NodeHandle,
    repaired: Option<(&Config, ProgramKind)>,
) -> Failure {
    let Some((config, kind)) = repaired else { return pending().await };
    loop {
        sleep(PAUSE).await;
        let problems = node.own_problems().await;
        let Some(damage) = problems.iter().find(|it| it.kind == ProblemKind::Damaged) else {
            continue;
        };
        let (own, data_dir) = (config.clone(), &config.data_dir);
        let can_move = own_note(config).is_some() && aside::elsewhere(data_dir).is_none();
        let lack = spawn_blocking(move || lack_of_room(&own, kind)).await;
        if can_move && matches!(lack, Ok(Ok(None))) && node.may_stop(config.node).await.is_yes() {
            return Failure::new(Exit::Storage, damage).damage_if(true);
        }
    }
}

/// If the data is known to be damaged: waits for room and for the agreement of its history, and replaces it by a new
/// incarnation. If these do not come, the data is to be tried again: the fault may have passed, as with a disk that is
/// mounted late, and the cluster may need this member for its quorum.
pub(in crate::server) async fn replace_damaged(
    config: &Config,
    kind: ProgramKind,
) -> Result<(), Failure> {
    let data_dir = &config.data_dir;
    if own_note(config).is_none_or(|it| it.damage.is_none()) {
        return Ok(());
    }
    let directories = [data_dir.clone(), data_dir.join(LOG_DIRECTORY)];
    let locks = directories.iter().filter(|it| it.is_dir()).map(|it| DirectoryLock::acquire(it));
    let _locks =
        locks.collect::<Result<Vec<_>, _>>().map_err(|error| open_failure(&error.into()))?;
    // Another process may have been here first.
    let Some(mut note) = own_note(config).filter(|it| it.damage.is_some()) else { return Ok(()) };
    let failed = |error| {
        Failure::new(
            Exit::Storage,
            format!("the data in {} cannot be set aside: {error}", data_dir.display()),
        )
    };
    if !note.is_agreed {
        Note { damage: None, ..note.clone() }.write(data_dir)?;
        let damage = note.damage.as_deref().unwrap_or_default();
        tracing::warn!(target: TARGET, damage, "self_repair asks the cluster before it sets the damaged data aside: leave it in place");
        let has_room = until_room(config, kind).await.map_err(failed)?;
        if !has_room || !stand_in::ask(config, note.history).await? {
            return Ok(());
        }
        note.is_agreed = true;
        note.write(data_dir)?;
    }
    data_directory::check(data_dir)?;
    Aside::all_in(data_dir)
        .iter()
        .filter(|it| it.replaced_for().is_some())
        .for_each(upkeep::delete);
    let aside = aside::data_of(config, kind)
        .and_then(|it| Aside::create(data_dir, &note, &it))
        .map_err(failed)?;
    let mut successor = new_record(config, None);
    if let Ok(Some(predecessor)) = NodeRecord::read(data_dir) {
        // etcd's directory `member` stays as it is.
        (successor.member, successor.run) = (predecessor.member, predecessor.run);
    }
    successor.write(data_dir).map_err(|error| open_failure(&error.into()))?;
    tracing::warn!(target: TARGET, directory = %shown(&aside.path).display(), "the damaged data is set aside");
    Note::of(&successor, note.history).write(data_dir)
}

/// Whether the identity file of a member with self-repair is damaged or missing. Only its cluster knows its id then.
#[must_use]
pub fn lacks_identity(data_dir: &Path) -> bool {
    matches!(NodeRecord::read(data_dir), Ok(None) | Err(DirectoryError::Damaged { .. }))
        && Note::read(data_dir).is_some()
}

/// `None` also if the directory belongs to another node.
fn own_note(config: &Config) -> Option<Note> {
    Note::read(&config.data_dir)
        .filter(|it| (it.identity.cluster, it.identity.node) == (config.cluster, config.node))
}

/// Returns whether the disk has room in time.
async fn until_room(config: &Config, kind: ProgramKind) -> io::Result<bool> {
    let deadline = Instant::now() + stand_in::time_max(config);
    let Some(lack) = lack_of_room(config, kind)? else { return Ok(true) };
    tracing::error!(target: TARGET, "self_repair waits for room: {lack}. Add space");
    while Instant::now() < deadline {
        sleep(PAUSE).await;
        if lack_of_room(config, kind)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Says so if the disk has no room for a second state beside the damaged one, and for the reserve.
fn lack_of_room(config: &Config, kind: ProgramKind) -> io::Result<Option<String>> {
    let data_dir = &config.data_dir;
    let state = aside::data_of(config, kind)?.into_iter().filter(|name| name != LOG_DIRECTORY);
    let state_bytes: u64 = state.map(|name| aside::size_of(&data_dir.join(name))).sum();
    let needed_bytes = state_bytes.saturating_add(config.storage_reserve_bytes);
    let replaced = Aside::all_in(data_dir).into_iter().filter(|it| it.replaced_for().is_some());
    let replaced_bytes: u64 = replaced.map(|it| aside::size_of(&it.path)).sum();
    let free_bytes = space::free_bytes(data_dir)?.saturating_add(replaced_bytes);
    Ok((free_bytes < needed_bytes).then(|| {
        format!(
            "the disk of {} has {} free, and a second copy of the data needs {} with the reserve",
            shown(data_dir).display(),
            ReadableBytes(free_bytes),
            ReadableBytes(needed_bytes)
        )
    }))
}
