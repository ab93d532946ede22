//! Keeps the files of a node from the other users of its machine.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// Creates or empties a file. A new one has mode 0600.
///
/// # Errors
/// When it cannot be opened.
pub fn create_file(path: &Path) -> io::Result<File> {
    file_options().write(true).create(true).truncate(true).open(path)
}

/// Options with which a new file gets mode 0600.
pub(super) fn file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Takes the access of group and others from a directory that somebody else has created. That also hides the files which an
/// engine creates in it with any mode.
///
/// The directory stays as it is if it [is shared](is_shared), or if this user may not change it.
pub fn make_private(directory: &Path) {
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;

        let Ok(mode) = directory.metadata().map(|it| it.permissions().mode()) else { return };
        if mode & 0o077 != 0 && !is_shared(directory) {
            // The directories and files that the node creates in it are private in any case.
            let _ = std::fs::set_permissions(directory, PermissionsExt::from_mode(mode & !0o077));
        }
    }
}

/// Whether other users need a directory: it is one of the system's, or has an entry of a third user. A node that runs as root
/// and is given `/tmp` must not close that to all programs.
#[cfg(unix)]
#[must_use]
pub fn is_shared(directory: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;

    const OF_SYSTEM: [&str; 11] = [
        "/", "/dev/shm", "/etc", "/home", "/opt", "/run", "/tmp", "/usr", "/var", "/var/lib",
        "/var/tmp",
    ];
    let Ok(own) = directory.metadata() else { return false };
    let is_same = |path| std::fs::metadata(path).is_ok_and(|it| super::change::is_same(&it, &own));
    let mut entries = directory.read_dir().into_iter().flatten().flatten();
    OF_SYSTEM.into_iter().any(is_same)
        || entries.any(|it| it.metadata().is_ok_and(|it| ![0, own.uid()].contains(&it.uid())))
}

/// Whether other users need a directory. That is not known on this system.
#[cfg(not(unix))]
#[must_use]
pub fn is_shared(_: &Path) -> bool {
    false
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, chown};

    use super::*;

    fn mode_after(mode: u32, prepare: impl FnOnce(&Path)) -> u32 {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(&directory, PermissionsExt::from_mode(mode)).unwrap();
        prepare(directory.path());
        make_private(directory.path());
        directory.path().metadata().unwrap().permissions().mode() & 0o777
    }

    /// The root of a new `tmpfs` has the mode of `/tmp`.
    #[test]
    fn directory_is_closed_unless_other_users_need_it() {
        for mode in [0o755, 0o750, 0o1777] {
            assert_eq!(mode_after(mode, |_| ()), 0o700);
        }
        assert!(is_shared(Path::new("/tmp")));
        let mut is_given = false;
        let mode = mode_after(0o755, |directory| {
            create_file(&directory.join("of another user")).unwrap();
            is_given = chown(directory.join("of another user"), Some(54_321), None).is_ok();
        });
        if !is_given {
            return tidy::skip("only root can give a file to another user");
        }
        assert_eq!(mode, 0o755);
    }
}
