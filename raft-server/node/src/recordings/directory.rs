//! The saved recordings of a node: one file each, within a budget. Every function blocks.

use std::fs;
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raft_core::recording::{Cause, Recording};
use raft_core::{ClusterId, Term};
use raft_storage::data_directory::{create_file, make_private};

use super::options::RecordingOptions;

const EXTENSION: &str = ".recording";
/// The file that is being written.
const INCOMPLETE: &str = "incomplete";
const FILES_MAX: usize = 200;
/// Files of stalls, except for so many, are removed before all others: an overloaded machine has them all the time.
const KEPT_STALLS: usize = 2;
/// A stop that is longer before the next recording has no part in its incidents.
const STOP_AGE_MAX: Duration = Duration::from_secs(3600);

/// A file that a node has saved.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SavedRecording {
    /// Its name is `NUMBER-UNIX_MILLISECONDS-CLUSTER-term-TERM-CAUSE.recording`.
    pub path: PathBuf,
    /// The time at which it ends.
    pub time: SystemTime,
    /// The term of the node at that time.
    pub term: Term,
    /// Why it was saved.
    pub cause: Cause,
    /// Its length.
    pub bytes: u64,
    /// Counts the files. The clock may be set back.
    number: u64,
    /// The end of the id of its cluster. The directory may have served another one.
    cluster: String,
}

/// What a recording is wanted of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Moment {
    /// The last minutes.
    Now,
    /// The election of this term.
    Election(Term),
    /// This time.
    Time(SystemTime),
}

impl SavedRecording {
    fn at(path: PathBuf) -> Option<Self> {
        let name = path.file_name()?.to_str()?.strip_suffix(EXTENSION)?;
        let [number, millis, cluster, "term", term, cause] =
            name.split('-').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        Some(Self {
            number: number.parse().ok()?,
            cluster: cluster.to_owned(),
            time: UNIX_EPOCH.checked_add(Duration::from_millis(millis.parse().ok()?))?,
            term: Term(term.parse().ok()?),
            cause: Cause::named(cause)?,
            bytes: path.metadata().ok()?.len(),
            path,
        })
    }

    fn is_after(&self, moment: Moment) -> bool {
        match moment {
            Moment::Now => false,
            // With another cause, the election may have been in progress.
            Moment::Election(term) if self.term == term => {
                self.cause == Cause::LeaderChange || self.cause.is_stop()
            }
            Moment::Election(term) => self.term > term,
            Moment::Time(time) => self.time >= time,
        }
    }
}

/// The files about a moment, and whether the ring in memory is needed too. They are the first one after it, and the last one
/// before it with which a process has ended, if that is recent.
pub(super) fn select(
    directory: &Path,
    cluster: ClusterId,
    moment: Moment,
) -> io::Result<(Vec<SavedRecording>, bool)> {
    let mut files = list(directory)?;
    files.retain(|file| file.cluster == short(cluster));
    let after = files.iter().position(|file| file.is_after(moment));
    let later = files.split_off(after.unwrap_or(files.len()));
    let next = later.first().map_or_else(SystemTime::now, |file| file.time);
    let is_recent = |time| next.duration_since(time).unwrap_or_default() < STOP_AGE_MAX;
    let before = files.into_iter().rfind(|file| file.cause.is_stop() && is_recent(file.time));
    Ok((before.into_iter().chain(later.into_iter().take(1)).collect(), after.is_none()))
}

/// The last file of the previous process, if that file and this start are recent. It shows whether that process was killed.
pub(super) fn before_start(
    directory: &Path,
    cluster: ClusterId,
    started: SystemTime,
) -> Option<SavedRecording> {
    started.elapsed().ok().filter(|&age| age < STOP_AGE_MAX)?;
    let is_recent = |time| started.duration_since(time).is_ok_and(|age| age < STOP_AGE_MAX);
    list(directory).ok()?.into_iter().rfind(|it| it.cluster == short(cluster) && is_recent(it.time))
}

/// Writes a recording, and removes those for which there is no room then. It is not synced: that would delay the syncs of the
/// log at all members just after an election, and would not return on a stalled disk.
pub(super) fn save(
    directory: &Path,
    cluster: ClusterId,
    options: &RecordingOptions,
    recording: &Recording,
) -> io::Result<PathBuf> {
    let incomplete = directory.join(INCOMPLETE);
    // A crash may have left it.
    let _ = fs::remove_file(&incomplete);
    let files = list(directory)?;
    let number = files.last().map_or(1, |last| last.number.saturating_add(1));
    make_room(files, options, recording.file_bytes() as u64)?;
    let (label, cluster, term) = (recording.label(), short(cluster), recording.term());
    let (millis, cause) = (label.unix_time.unwrap_or_default().as_millis(), label.cause.name());
    let path =
        directory.join(format!("{number:06}-{millis}-{cluster}-term-{term}-{cause}{EXTENSION}"));
    let write = || {
        // Not its parents: an operator may have removed the data of the node.
        if !directory.is_dir() {
            fs::create_dir(directory)?;
        }
        make_private(directory);
        let mut file = BufWriter::with_capacity(1 << 20, create_file(&incomplete)?);
        recording.write(|bytes| file.write_all(bytes))?;
        file.flush()?;
        fs::rename(&incomplete, &path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&incomplete)))?;
    Ok(path)
}

/// Removes nothing unless the new file can be written then.
fn make_room(
    mut files: Vec<SavedRecording>,
    options: &RecordingOptions,
    bytes: u64,
) -> io::Result<()> {
    let Some(mut room) = options.directory_bytes_max.checked_sub(bytes) else {
        return Err(io::Error::other(format!(
            "its {bytes} bytes exceed the limit of the directory"
        )));
    };
    let mut stalls = files.iter().rev().filter(|file| file.cause == Cause::Stall);
    let last_spare = stalls.nth(KEPT_STALLS).map_or(0, |file| file.number);
    files.sort_by_key(|file| file.cause != Cause::Stall || file.number > last_spare);
    let fits =
        |file: &&SavedRecording| room.checked_sub(file.bytes).map(|left| room = left).is_some();
    let kept = files.iter().rev().take(FILES_MAX - 1).take_while(fits).count();
    let removed = &files[..files.len() - kept];
    if let Some(disk) = &options.disk {
        let freed = removed.iter().map(|file| file.bytes).sum();
        disk.check(bytes.saturating_sub(freed), disk.reserve_bytes).map_err(io::Error::other)?;
    }
    removed.iter().try_for_each(|file| fs::remove_file(&file.path))
}

fn short(cluster: ClusterId) -> String {
    format!("{:08x}", cluster.0 & 0xFFFF_FFFF)
}

/// The oldest first. Files with other names are not ours.
fn list(directory: &Path) -> io::Result<Vec<SavedRecording>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut files: Vec<_> =
        entries.flatten().filter_map(|it| SavedRecording::at(it.path())).collect();
    files.sort_by_key(|file| file.number);
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files of ten bytes, one in each millisecond. Each is given as its cluster, term and cause.
    fn directory_with(files: &[(u8, u8, &str)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (number, (cluster, term, cause)) in (1..).zip(files) {
            let name = format!("{number}-{number}-{cluster:08}-term-{term}-{cause}{EXTENSION}");
            fs::write(directory.path().join(name), [0; 10]).unwrap();
        }
        directory
    }

    fn numbers(files: &[SavedRecording]) -> Vec<u64> {
        files.iter().map(|file| file.number).collect()
    }

    #[test]
    fn moment_selects_the_first_file_of_this_cluster_after_it_and_a_stop_before_it() {
        let files = [
            (9, 50, "leader"),
            (1, 2, "leader"),
            (1, 2, "shutdown"),
            (1, 3, "stall"),
            (1, 3, "leader"),
        ];
        let directory = directory_with(&files);
        let selected = |moment| {
            let (files, needs_ring) = select(directory.path(), ClusterId(1), moment).unwrap();
            (numbers(&files), needs_ring)
        };
        assert_eq!(selected(Moment::Election(Term(2))), (vec![2], false));
        assert_eq!(selected(Moment::Election(Term(3))), (vec![3, 5], false));
        assert_eq!(selected(Moment::Election(Term(4))), (vec![], true), "that stop was in 1970");
        assert_eq!(
            selected(Moment::Time(UNIX_EPOCH + Duration::from_millis(4))),
            (vec![3, 4], false)
        );
    }

    #[test]
    fn older_stalls_make_room_before_an_election_does() {
        let directory = directory_with(
            &["leader", "stall", "stall", "stall", "stall"].map(|cause| (1, 2, cause)),
        );
        let options = RecordingOptions::in_memory().directory_bytes_max(50);
        for (bytes, kept) in [(10, &[1, 3, 4, 5][..]), (20, &[1, 4, 5]), (30, &[4, 5])] {
            make_room(list(directory.path()).unwrap(), &options, bytes).unwrap();
            assert_eq!(numbers(&list(directory.path()).unwrap()), kept);
        }
    }
}
