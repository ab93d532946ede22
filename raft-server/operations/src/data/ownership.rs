//! The owner of the files in a data directory.
//!
//! A node often runs as a user of its own, and an operator inspects or restores its data as root. What root
//! creates there, the node could not open.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fd::{AsFd, BorrowedFd};
use rustix::fs::{
    Access, AtFlags, CWD, Dir, FileType, Mode, OFlags, accessat, chownat, openat, statat,
};
use rustix::io::Errno;
use rustix::process::{Gid, Uid, geteuid};

use crate::terminal::stderr::lines;

/// What file systems create at the root of a volume. It belongs to root.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";

/// Gives files that this process creates in a data directory to the owner of that directory, when it is dropped.
/// Has an effect only for root, and if the directory belongs to another user.
#[derive(Debug)]
pub struct KeptOwner(Option<Owned>);

/// A directory of another user than root.
#[derive(Debug)]
struct Owned {
    /// Open, because its owner may replace any part of the path.
    directory: File,
    path: PathBuf,
    /// The directory that this process creates in it; `None` if it is the data directory.
    created: Option<OsString>,
    /// What belonged to root before, and stays so: a key, or anything in a directory that was named by mistake.
    of_root: BTreeSet<PathBuf>,
    user: Uid,
    group: Gid,
}

impl KeptOwner {
    /// Of a directory that may not exist yet: then its nearest parent that exists decides.
    pub fn of(directory: &Path) -> Self {
        Self(geteuid().is_root().then(|| Owned::find(directory)).flatten())
    }

    /// Changes no owner, because other files may be at the path by now.
    pub fn abandon(&mut self) {
        self.0 = None;
    }

    /// These entries of the directory count as created by this process, although they were there before.
    pub(crate) fn replaces(&mut self, names: &[&str]) {
        if let Some(Owned { path, of_root, .. }) = &mut self.0 {
            of_root.retain(|file| !names.iter().any(|name| file.starts_with(path.join(name))));
        }
    }
}

impl Owned {
    fn find(directory: &Path) -> Option<Self> {
        let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
        let created = directory.ancestors().take_while(is_missing).last().and_then(Path::file_name);
        let path = existing(directory)?;
        let opened = File::open(path).ok()?;
        let metadata = opened.metadata().ok()?;
        let mut owned = (metadata.uid() != 0).then(|| Self {
            directory: opened,
            path: path.to_owned(),
            created: created.map(OsStr::to_owned),
            user: Uid::from_raw(metadata.uid()),
            group: Gid::from_raw(metadata.gid()),
            of_root: BTreeSet::new(),
        })?;
        let mut of_root = BTreeSet::new();
        let mut record = |entry: &Entry<'_>| {
            if entry.owner == 0 {
                of_root.insert(entry.path.to_owned());
            }
            Ok(())
        };
        owned.visit(&mut record).ok()?;
        owned.of_root = of_root;
        Some(owned)
    }

    fn give(&self) -> io::Result<()> {
        let mut give = |entry: &Entry<'_>| {
            if entry.owner != 0 || self.of_root.contains(entry.path) {
                return Ok(());
            }
            let (user, group) = (Some(self.user), Some(self.group));
            Ok(chownat(entry.parent, entry.name, user, group, AtFlags::SYMLINK_NOFOLLOW)?)
        };
        self.visit(&mut give)
    }

    fn visit(&self, visitor: &mut impl FnMut(&Entry<'_>) -> io::Result<()>) -> io::Result<()> {
        let directory = self.directory.as_fd();
        match &self.created {
            Some(name) => visit(directory, name, &self.path.join(name), visitor),
            None => visit_all(directory, &self.path, visitor),
        }
    }
}

impl Drop for KeptOwner {
    fn drop(&mut self) {
        let Some(owned) = &self.0 else { return };
        if let Err(error) = owned.give() {
            let (user, group) = (owned.user.as_raw(), owned.group.as_raw());
            let path = owned.path.display();
            lines(format_args!(
                "warning: files in {path} belong to root ({error}), run: chown -R {user}:{group} {path}"
            ));
        }
    }
}

/// A file of a data directory that its node cannot open because of its owner, and what to do. Root can open all
/// files: then one that has another owner than the directory.
pub fn problem(data_dir: &Path) -> Option<String> {
    let process = geteuid();
    let data_dir = fs::canonicalize(data_dir).ok()?;
    let node =
        if process.is_root() { fs::metadata(&data_dir).ok()?.uid() } else { process.as_raw() };
    let mut found = None;
    let mut check = |entry: &Entry<'_>| {
        let access = Access::READ_OK | Access::WRITE_OK;
        let is_closed = || accessat(entry.parent, entry.name, access, AtFlags::empty()).is_err();
        if entry.owner != node && (process.is_root() || is_closed()) {
            found = Some((entry.path.to_owned(), entry.owner));
            return Err(io::Error::other("found"));
        }
        Ok(())
    };
    // What cannot be read ends the search, and is the finding.
    let _ = visit(CWD, data_dir.as_os_str(), &data_dir, &mut check);
    let (path, owner) = found?;
    // An operator who has forgotten sudo must not take the data away from a service.
    let unless = if process.is_root() || path != data_dir {
        String::new()
    } else {
        format!("if the node runs as user {owner}, repeat this command with sudo; otherwise ")
    };
    Some(format!(
        "{} belongs to user {owner}, and a node that runs as user {node} cannot open it: {unless}run: chown -R {node} {}",
        path.display(),
        data_dir.display()
    ))
}

/// As [`problem`], if it may be the reason why this process cannot open the directory.
pub(crate) fn cause_of_failure(data_dir: &Path) -> Option<String> {
    if geteuid().is_root() { None } else { problem(data_dir) }
}

/// The nearest path, upwards from this one, that exists.
pub(crate) fn existing(path: &Path) -> Option<&Path> {
    let here = |path: &Path| path.as_os_str().is_empty();
    path.ancestors()
        .map(|path| if here(path) { Path::new(".") } else { path })
        .find(|path| path.exists())
}

/// A file or directory, not a link.
struct Entry<'a> {
    parent: BorrowedFd<'a>,
    /// Its name in the parent.
    name: &'a OsStr,
    path: &'a Path,
    owner: u32,
}

/// Visits a file, or a directory and everything in it. Follows no links: another user may create them.
fn visit(
    parent: BorrowedFd<'_>,
    name: &OsStr,
    path: &Path,
    visitor: &mut impl FnMut(&Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let status = match statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        // A running node removes files.
        Err(Errno::NOENT) => return Ok(()),
        status => status?,
    };
    let file_type = FileType::from_raw_mode(status.st_mode);
    if file_type == FileType::Symlink {
        return Ok(());
    }
    visitor(&Entry { parent, name, path, owner: status.st_uid })?;
    if file_type != FileType::Directory {
        return Ok(());
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    match openat(parent, name, flags, Mode::empty()) {
        Err(Errno::NOENT) => Ok(()),
        opened => visit_all(opened?.as_fd(), path, visitor),
    }
}

/// Visits everything in a directory.
fn visit_all(
    directory: BorrowedFd<'_>,
    path: &Path,
    visitor: &mut impl FnMut(&Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if [".", "..", LOST_AND_FOUND].iter().all(|skipped| name != *skipped) {
            visit(directory, name, &path.join(name), visitor)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn nearest_path_that_exists_is_found() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(existing(&directory.path().join("a/b")), Some(directory.path()));
        assert_eq!(existing(Path::new("no-such-directory/b")), Some(Path::new(".")));
    }

    /// Needs root, which may change owners.
    #[test]
    fn files_that_root_creates_get_the_owner_of_their_directory() {
        if !geteuid().is_root() {
            return tidy::skip("only root may change owners");
        }
        const NODE: u32 = 65534;
        let [directory, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let path = directory.path();
        chown(path, Some(NODE), Some(NODE)).unwrap();
        fs::create_dir(path.join(LOST_AND_FOUND)).unwrap();
        assert_eq!(problem(path), None);
        // The first one creates the directory, too.
        for (opened, created) in [("data/log", "data/file"), ("data", "data/later")] {
            let kept = KeptOwner::of(&path.join(opened));
            fs::create_dir_all(path.join("data")).unwrap();
            fs::write(path.join(created), "").unwrap();
            let found = problem(path).unwrap();
            assert!(
                found.contains("belongs to user 0") && found.contains("chown -R 65534"),
                "{found}"
            );
            // The owner of the directory may create a link.
            let _ = symlink(other.path(), path.join("data/link"));
            drop(kept);
            assert_eq!(problem(path), None);
            assert_eq!(fs::metadata(path.join(created)).unwrap().gid(), NODE);
        }
        assert_eq!(fs::metadata(path.join(LOST_AND_FOUND)).unwrap().uid(), 0);
        fs::write(path.join("key"), "").unwrap();
        drop(KeptOwner::of(path));
        assert_eq!(fs::metadata(path.join("key")).unwrap().uid(), 0, "it was there before");
        KeptOwner::of(path).replaces(&["key"]);
        assert_eq!(problem(path), None);
        assert_eq!(fs::metadata(other.path()).unwrap().uid(), 0);
    }
}
