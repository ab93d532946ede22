//! Finds out from `/proc` which files are being read.
//!
//! The number of a file's names does not tell: a reader keeps the file after the name that it has opened is removed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::path::Path;

/// With more descriptors than this the search takes too long, and is given up.
const DESCRIPTORS_MAX: usize = 100_000;

/// The device and the inode of a file. A mapped one has no device: some file systems state another one there.
type FileId = (Option<u64>, u64);

/// The files that any process has mapped, or has open for reading; `None` if they are not
/// known. It lacks the processes that this one may not inspect, such as those of other users.
#[derive(Debug)]
pub(crate) struct Readers(Option<BTreeSet<FileId>>);

impl Readers {
    /// Looks for the readers of files that have no name, or only this one.
    pub(crate) fn find(name: Option<&OsStr>) -> Self {
        Self(files_being_read(|path| {
            path.as_os_str().as_encoded_bytes().ends_with(b" (deleted)")
                || name.is_some() && path.file_name() == name
        }))
    }

    /// Also true where that cannot be found out.
    pub(crate) fn may_read(&self, file: &Metadata) -> bool {
        let Some((files, (id, _))) = self.0.as_ref().zip(id_and_mode(file)) else { return true };
        files.contains(&id) || files.contains(&(None, id.1))
    }
}

fn files_being_read(is_wanted: impl Fn(&Path) -> bool) -> Option<BTreeSet<FileId>> {
    let (mut files, mut descriptors_left) = (BTreeSet::new(), DESCRIPTORS_MAX);
    let processes = fs::read_dir("/proc").ok()?.collect::<io::Result<Vec<_>>>().ok()?;
    let own = fs::read_link("/proc/self").ok()?;
    for process in
        processes.iter().filter(|it| it.file_name().as_encoded_bytes()[0].is_ascii_digit())
    {
        let Err(error) =
            add_files_of(&process.path(), &is_wanted, &mut descriptors_left, &mut files)
        else {
            continue;
        };
        // Any other failure, such as a lack of descriptors, hides readers.
        let is_hidden = error.kind() == ErrorKind::PermissionDenied || !process.path().exists();
        if !is_hidden || process.file_name() == own {
            return None;
        }
    }
    Some(files)
}

fn add_files_of(
    process: &Path,
    is_wanted: impl Fn(&Path) -> bool,
    descriptors_left: &mut usize,
    files: &mut BTreeSet<FileId>,
) -> io::Result<()> {
    for link in fs::read_dir(process.join("fd"))? {
        let link = link?.path();
        *descriptors_left = descriptors_left.checked_sub(1).ok_or(ErrorKind::QuotaExceeded)?;
        // The name comes first: to ask for the inode of any file could wait for a remote file system.
        if fs::read_link(&link).is_ok_and(|target| is_wanted(&target))
            && let (Ok(opening), Ok(file)) = (fs::symlink_metadata(&link), fs::metadata(&link))
            // The permissions of the link are the mode in which the file is open.
            && id_and_mode(&opening).is_some_and(|(_, mode)| mode & 0o400 != 0)
        {
            files.extend(id_and_mode(&file).map(|(id, _)| id));
        }
    }
    // After the descriptors: a reader maps a file before it closes it.
    let maps = fs::read(process.join("maps"))?;
    let maps = String::from_utf8_lossy(&maps);
    let mapped = |line: &str| Some((None, line.split_ascii_whitespace().nth(4)?.parse().ok()?));
    files.extend(maps.lines().filter(|line| is_wanted(Path::new(line))).filter_map(mapped));
    Ok(())
}

#[cfg(unix)]
fn id_and_mode(file: &Metadata) -> Option<(FileId, u32)> {
    use std::os::unix::fs::MetadataExt;
    Some(((Some(file.dev()), file.ino()), file.mode()))
}

#[cfg(not(unix))]
fn id_and_mode(_: &Metadata) -> Option<(FileId, u32)> {
    None
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn mapped_file_is_found_without_a_descriptor() {
        let program = std::env::current_exe().unwrap();
        assert!(Readers::find(program.file_name()).may_read(&fs::metadata(&program).unwrap()));
    }

    #[test]
    fn file_that_another_process_has_mapped_is_found() {
        let mut shell = std::process::Command::new("sh");
        let mut shell = shell.stdin(std::process::Stdio::piped()).spawn().unwrap();
        let program = fs::read_link(format!("/proc/{}/exe", shell.id())).unwrap();
        let readers = Readers::find(program.file_name());
        drop(shell.stdin.take());
        shell.wait().unwrap();
        assert!(readers.0.is_some() && readers.may_read(&fs::metadata(&program).unwrap()));
    }
}
