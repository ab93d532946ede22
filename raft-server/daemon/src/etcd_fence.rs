//! Keeps etcd from starting in the data directory of a node, where it would serve old data or none.
//!
//! The *fence* is a file in the place of the directory `member/snap`. Every release of etcd exits if it cannot write into
//! that directory, before it looks at its log. etcd's own `snap` is kept beside the fence, under a name that the fence states.
//! So whoever replaces `member`, or `snap` in it, removes the fence too.
//!
//! Between the two renames `snap` is missing, and etcd would rebuild a database from its log. A file `proxy` covers that
//! moment: etcd refuses a data directory that has both `member` and `proxy`.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use raft_server_operations::process::exit::{Exit, Failure};
use raft_storage::data_directory;

const MEMBER: &str = "member";
const SNAP: &str = "member/snap";
/// The fence while `snap` is renamed.
const DRAFT: &str = "member/snap.fence";
const PROXY: &str = "proxy";
/// Begins the name of a directory in `member` that was etcd's `snap`. A number follows.
const KEPT: &str = "snap.kept-";
/// Follows the name of that directory, or an empty line.
const EXPLANATION: &str = "This file keeps etcd from starting here: a raft-server node has the current data.\n\
                           The first line names the directory with etcd's earlier files, if there are any.\n\
                           `raft-server unfence --data-dir DIRECTORY` gives them back.";
/// More than the first line has.
const READ_BYTES_MAX: u64 = 64;

/// One change of the data directory. A crash may follow each.
#[derive(Debug)]
enum Step {
    Write(PathBuf, String),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
}

/// The directory with etcd's database: `member/snap`, or what is kept of it. It may not exist.
#[must_use]
pub fn snap_directory(data_dir: &Path) -> PathBuf {
    kept_directory(data_dir).unwrap_or_else(|| data_dir.join(SNAP))
}

/// The directory that was etcd's `member/snap`, if a fence stands in its place.
#[must_use]
pub fn kept_directory(data_dir: &Path) -> Option<PathBuf> {
    let fence = data_dir.join(if is_there(&data_dir.join(SNAP)) { SNAP } else { DRAFT });
    // Opening a pipe would wait for its writer.
    let file = fence.is_file().then(|| File::open(&fence))?.ok()?;
    let text = io::read_to_string(file.take(READ_BYTES_MAX)).ok()?;
    let number: u64 = text.lines().next()?.strip_prefix(KEPT)?.parse().ok()?;
    Some(kept_as(data_dir, number)).filter(|it| it.is_dir())
}

/// Whether [`raise`] has nothing to do.
#[must_use]
pub fn is_raised(data_dir: &Path) -> bool {
    steps_to_raise(data_dir).is_empty()
}

/// Puts the fence in place, or completes it; durable on return. The caller has locked the data directory.
///
/// # Errors
/// When etcd runs there, or the disk fails.
pub fn raise(data_dir: &Path) -> Result<(), Failure> {
    let raised = || -> io::Result<()> {
        let _stopped = lock_database(&data_dir.join(SNAP).join("db"))?;
        data_directory::create(&data_dir.join(MEMBER)).map_err(io::Error::other)?;
        steps_to_raise(data_dir).iter().try_for_each(Step::take)
    };
    raised().map_err(|error| {
        // While etcd has its files, a failure must not leave it locked out beside a node that does not start.
        if data_dir.join(SNAP).is_dir() {
            let _ = fs::remove_file(data_dir.join(DRAFT));
            let _ = fs::remove_file(data_dir.join(PROXY));
        }
        let message = format!(
            "{} cannot be replaced by the file that keeps etcd from starting there: {error}. Correct that, or move \
             `snap` and `wal` out of `member`",
            data_dir.join(SNAP).display()
        );
        Failure::new(Exit::Storage, message)
    })
}

/// Gives etcd its files back, or completes that; durable on return. The caller has locked the data directory.
///
/// # Errors
/// When there are no such files, so that etcd would start empty, or the disk fails.
pub fn lift(data_dir: &Path) -> Result<(), Failure> {
    if !snap_directory(data_dir).join("db").is_file() {
        let message = format!(
            "{} has no database of etcd to give back, so etcd would start empty there: name the data directory of a \
             migrated member, or restore a snapshot with etcdutl",
            data_dir.display()
        );
        return Err(Failure::new(Exit::Config, message));
    }
    steps_to_lift(data_dir).iter().try_for_each(Step::take).map_err(|error| {
        let snap = data_dir.join(SNAP);
        let message = format!("{} cannot be put back: {error}. Repeat the command", snap.display());
        Failure::new(Exit::Storage, message)
    })
}

fn steps_to_raise(data_dir: &Path) -> Vec<Step> {
    let [snap, draft] = [SNAP, DRAFT].map(|name| data_dir.join(name));
    let mut steps = Vec::new();
    if snap.is_dir() {
        let mut number = 1;
        while is_there(&kept_as(data_dir, number)) {
            number += 1;
        }
        steps.push(Step::Write(draft.clone(), format!("{KEPT}{number}")));
        steps.push(Step::Rename(snap.clone(), kept_as(data_dir, number)));
        steps.push(Step::Rename(draft, snap));
    } else if !is_there(&snap) {
        if !draft.is_file() {
            steps.push(Step::Write(draft.clone(), String::new()));
        }
        steps.push(Step::Rename(draft, snap));
    }
    covered(data_dir, steps)
}

fn steps_to_lift(data_dir: &Path) -> Vec<Step> {
    let [snap, draft] = [SNAP, DRAFT].map(|name| data_dir.join(name));
    let mut steps = Vec::new();
    if let Some(kept) = kept_directory(data_dir) {
        if is_there(&snap) {
            steps.push(Step::Rename(snap.clone(), draft.clone()));
        }
        steps.extend([Step::Rename(kept, snap), Step::Remove(draft)]);
    } else if draft.is_file() {
        steps.push(Step::Remove(draft));
    }
    covered(data_dir, steps)
}

/// Lets `proxy` exist during the steps. A directory of that name is etcd's, and has the same effect.
fn covered(data_dir: &Path, mut steps: Vec<Step>) -> Vec<Step> {
    let proxy = data_dir.join(PROXY);
    let is_needed = !steps.is_empty() && !is_there(&proxy);
    if is_needed {
        steps.insert(0, Step::Write(proxy.clone(), String::new()));
    }
    if is_needed || proxy.is_file() {
        steps.push(Step::Remove(proxy));
    }
    steps
}

impl Step {
    /// Durable on return.
    fn take(&self) -> io::Result<()> {
        let (Self::Write(path, _) | Self::Rename(path, _) | Self::Remove(path)) = self;
        match self {
            Self::Write(_, first_line) => {
                let mut options = OpenOptions::new();
                let mut file =
                    options.write(true).create(true).truncate(true).mode(0o600).open(path)?;
                writeln!(file, "{first_line}\n{EXPLANATION}")?;
                file.sync_all()?;
            }
            Self::Rename(_, target) => fs::rename(path, target)?,
            Self::Remove(_) => fs::remove_file(path)?,
        }
        File::open(path.with_file_name("."))?.sync_all()
    }
}

/// etcd locks its database while it runs.
fn lock_database(path: &Path) -> io::Result<Option<File>> {
    let Some(file) = path.is_file().then(|| File::open(path).ok()).flatten() else {
        return Ok(None);
    };
    if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
        return Err(io::Error::other("etcd is using it, and must be stopped"));
    }
    Ok(Some(file))
}

fn kept_as(data_dir: &Path, number: u64) -> PathBuf {
    data_dir.join(MEMBER).join(format!("{KEPT}{number}"))
}

/// Also if it is a link to nothing.
fn is_there(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn write_database(data_dir: &Path, content: &str) {
        fs::create_dir_all(data_dir.join(SNAP)).unwrap();
        fs::write(data_dir.join(SNAP).join("db"), content).unwrap();
    }

    fn database(data_dir: &Path) -> String {
        fs::read_to_string(snap_directory(data_dir).join("db")).unwrap()
    }

    fn is_refused_by_etcd(data_dir: &Path) -> bool {
        data_dir.join(PROXY).exists() || data_dir.join(SNAP).is_file()
    }

    /// A directory in which a crash has followed so many steps; `None` if there are fewer.
    fn interrupted(is_lifting: bool, taken: usize) -> Option<TempDir> {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        write_database(data_dir, "of etcd");
        if is_lifting {
            raise(data_dir).unwrap();
        }
        let steps = if is_lifting { steps_to_lift(data_dir) } else { steps_to_raise(data_dir) };
        steps.get(..taken)?.iter().for_each(|step| step.take().unwrap());
        Some(directory)
    }

    #[test]
    fn interrupted_change_never_lets_etcd_start_without_its_files_and_is_completed_either_way() {
        for (is_lifting, ends_raised) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let crashes = Vec::from_iter((0..).map_while(|taken| interrupted(is_lifting, taken)));
            assert_eq!(crashes.len(), 6);
            for data_dir in crashes.iter().map(TempDir::path) {
                let has_files = || data_dir.join(SNAP).join("db").exists();
                assert!(is_refused_by_etcd(data_dir) || has_files());
                assert_eq!(database(data_dir), "of etcd");
                if ends_raised { raise(data_dir) } else { lift(data_dir) }.unwrap();
                assert_eq!(
                    (is_refused_by_etcd(data_dir), has_files()),
                    (ends_raised, !ends_raised)
                );
                assert_eq!(database(data_dir), "of etcd");
                assert!([PROXY, DRAFT].iter().all(|name| !data_dir.join(name).exists()));
            }
        }
    }

    #[test]
    fn files_of_a_later_restore_are_kept_beside_the_earlier_ones() {
        let directory = interrupted(true, 0).unwrap();
        let (data_dir, moved) = (directory.path(), directory.path().join("moved"));
        fs::rename(data_dir.join(SNAP), &moved).unwrap();
        write_database(data_dir, "restored");
        raise(data_dir).unwrap();
        assert_eq!(database(data_dir), "restored");
        fs::rename(&moved, data_dir.join(SNAP)).unwrap();
        assert_eq!(database(data_dir), "of etcd");
    }

    #[test]
    fn fence_that_cannot_be_raised_leaves_the_directory_to_etcd() {
        let directory = interrupted(false, 0).unwrap();
        fs::create_dir(directory.path().join(DRAFT)).unwrap();
        assert!(raise(directory.path()).is_err() && !is_refused_by_etcd(directory.path()));
    }

    #[test]
    fn files_of_a_running_etcd_stay() {
        let directory = interrupted(false, 0).unwrap();
        let running = File::open(directory.path().join(SNAP).join("db")).unwrap();
        running.lock().unwrap();
        assert!(raise(directory.path()).is_err() && !is_refused_by_etcd(directory.path()));
    }
}
