//! The users of a new cluster that is closed until it has the users of its source.
//!
//! One has a random password, which is kept in a file for a later command. The other has that of `--to-password-file`.
//! Neither is enough alone: the file may be lost, and a wrong password gets corrected.

use std::cell::OnceCell;
use std::fs::DirBuilder;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_URL_SAFE, Engine};
use raft_server_operations::terminal::stderr::note;
use ring::rand::{SystemRandom, generate};
use rustix::process::geteuid;

use super::fault::{Fault, Kind};

/// The user with the random password.
pub(super) const KEEPER: &str = "raft-server-import";
/// The user with the password of `--to-password-file`.
pub(super) const SECOND_KEEPER: &str = "raft-server-import-2";

/// The password of [`KEEPER`].
pub(super) struct Keeper {
    /// `None` if the account has no directory for it.
    file: Option<PathBuf>,
    /// Set if the file cannot be written.
    unstored: OnceCell<String>,
}

impl Keeper {
    /// For the cluster with this first URL. The file is in a directory of the account that outlasts a reboot.
    pub(super) fn of(url: &str) -> Self {
        let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
        let of_home = std::env::home_dir().map(|home| home.join(".local/state"));
        Self::within(named.into_iter().chain(of_home).find(|it| it.is_absolute()).as_deref(), url)
    }

    fn within(directory: Option<&Path>, url: &str) -> Self {
        let url = url.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        let file = directory.map(|it| it.join(format!("raft-server/{KEEPER}-{url}")));
        Self { file, unstored: OnceCell::new() }
    }

    /// The password, if a command of this account on this machine has chosen one.
    pub(super) fn password(&self) -> Option<String> {
        self.unstored.get().cloned().or_else(|| read(self.file.as_deref()?).ok())
    }

    /// The password, which is chosen now if there is none. Closing does not wait for a usable disk.
    pub(super) fn choose_password(&self) -> Result<String, Fault> {
        if let Some(password) = self.unstored.get() {
            return Ok(password.clone());
        }
        let random = generate(&SystemRandom::new());
        let random =
            random.map_err(|_| Fault::new(Kind::Lasting, "there are no random numbers"))?;
        let random: [u8; 24] = random.expose();
        let fresh = BASE64_URL_SAFE.encode(random);
        let reason = match &self.file {
            Some(path) => {
                let (written, file) = (write(path, &fresh), path.display());
                if let Ok(password) = read(path) {
                    note(format_args!("the password of the user {KEEPER} is in {file}"));
                    return Ok(password);
                }
                written.map_or_else(|it| format!("{file}: {it}"), |()| format!("{file} is gone"))
            }
            None => "this account has no home directory".to_owned(),
        };
        note(format_args!(
            "the password of the user {KEEPER} cannot be kept (XDG_STATE_HOME): {reason}. If this command ends before \
             it has copied the users, you may have to begin again with a new snapshot"
        ));
        Ok(self.unstored.get_or_init(|| fresh).clone())
    }

    /// Removes the file, if there is one.
    pub(super) fn forget(&self) {
        if let Some(file) = &self.file {
            let _ = std::fs::remove_file(file);
        }
    }
}

/// An existing file stays: another command may be closing the cluster with it.
fn write(path: &Path, password: &str) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::NotFound)?;
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    // Only its owner can read it.
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(password.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist_noclobber(path)?;
    std::fs::File::open(directory)?.sync_all()
}

/// A file counts only if no other account can have written or read it.
fn read(path: &Path) -> io::Result<String> {
    let found = std::fs::symlink_metadata(path)?;
    let is_private = found.uid() == geteuid().as_raw() && found.mode() & 0o077 == 0;
    if !found.is_file() || !is_private || found.len() == 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    std::fs::read_to_string(path)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn commands_share_the_password_unless_others_can_read_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let keeper = || Keeper::within(Some(directory.path()), "http://a:1");
        assert_eq!(keeper().password(), None);
        let first = keeper().choose_password().unwrap();
        assert_eq!(keeper().choose_password().unwrap(), first);
        let (last, file) = (keeper(), keeper().file.unwrap());
        assert_eq!(file.parent().unwrap().metadata().unwrap().mode() & 0o777, 0o700);
        std::fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        let other = last.choose_password().unwrap();
        assert_ne!(other, first);
        assert_eq!(last.password(), Some(other));
        last.forget();
        assert!(!file.exists());
    }
}
