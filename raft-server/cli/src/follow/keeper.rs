//! The users of a new cluster that is closed until it has the users of its source.
//!
//! One has a random password, which is kept in a file for a later command. The other has that of `--to-password-file`.
//! Neither is enough alone: the file may be lost, and a wrong password gets corrected.

use std::cell::OnceCell;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use base64::prelude::{BASE64_URL_SAFE, Engine};
use raft_server_daemon::terminal::stderr::note;
use ring::rand::{SystemRandom, generate};

use super::fault::{Fault, Kind};

/// The user with the random password.
pub(super) const KEEPER: &str = "raft-server-import";
/// The user with the password of `--to-password-file`.
pub(super) const SECOND_KEEPER: &str = "raft-server-import-2";

/// The password of [`KEEPER`].
pub(super) struct Keeper {
    file: PathBuf,
    /// Set if the file cannot be written.
    unstored: OnceCell<String>,
}

impl Keeper {
    /// For the cluster with this first URL.
    pub(super) fn of(url: &str) -> Self {
        let url = url.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        Self {
            file: std::env::temp_dir().join(format!("{KEEPER}-{url}")),
            unstored: OnceCell::new(),
        }
    }

    /// The password, if a command of this account on this machine has chosen one.
    pub(super) fn password(&self) -> Option<String> {
        self.unstored.get().cloned().or_else(|| self.read().ok())
    }

    /// The password, which is chosen now if there is none. Closing does not wait for a usable disk.
    pub(super) fn choose_password(&self) -> Result<String, Fault> {
        let random = generate(&SystemRandom::new());
        let random =
            random.map_err(|_| Fault::new(Kind::Lasting, "there are no random numbers"))?;
        let random: [u8; 24] = random.expose();
        let fresh = BASE64_URL_SAFE.encode(random);
        let written = self.write(&fresh);
        let file = self.file.display();
        if let Some(password) = self.password() {
            note(format_args!("the password of the user {KEEPER} is in {file}"));
            return Ok(password);
        }
        let reason = written.map_or_else(|error| error.to_string(), |()| "it is gone".to_owned());
        note(format_args!(
            "{file} (TMPDIR) cannot keep the password of the user {KEEPER}: {reason}. If this command ends before it \
             has copied the users, you may have to begin again with a new snapshot"
        ));
        Ok(self.unstored.get_or_init(|| fresh).clone())
    }

    /// Removes the file, if there is one.
    pub(super) fn forget(&self) {
        let _ = std::fs::remove_file(&self.file);
    }

    /// An existing file stays: another command may be closing the cluster with it.
    fn write(&self, password: &str) -> io::Result<()> {
        // Only its owner can read it.
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(password.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist_noclobber(&self.file)?;
        Ok(())
    }

    /// The directory is shared, so a file counts only if no other account can have written or read it.
    fn read(&self) -> io::Result<String> {
        let found = std::fs::symlink_metadata(&self.file)?;
        let account = tempfile::tempfile()?.metadata()?.uid();
        let is_private = found.uid() == account && found.mode() & 0o077 == 0;
        if !found.is_file() || !is_private || found.len() == 0 {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        std::fs::read_to_string(&self.file)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn commands_share_the_password_unless_others_can_read_its_file() {
        let name = tempfile::NamedTempFile::new().unwrap();
        let keeper = || Keeper::of(&name.path().file_name().unwrap().to_string_lossy());
        assert_eq!(keeper().password(), None);
        let first = keeper().choose_password().unwrap();
        assert_eq!(keeper().choose_password().unwrap(), first);
        let last = keeper();
        std::fs::set_permissions(&last.file, Permissions::from_mode(0o644)).unwrap();
        let other = last.choose_password().unwrap();
        assert_ne!(other, first);
        assert_eq!(last.password(), Some(other));
        last.forget();
        assert!(!last.file.exists());
    }
}
