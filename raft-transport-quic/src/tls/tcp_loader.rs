//! Loads the renewed certificate of a server over TCP.

use super::changes::Changes;
use super::crypto::Crypto;
use super::current::Current;
use super::error::TlsError;
use super::second_library::SecondLibrary;
use super::tcp::{Source, TcpCertificate};
use super::tcp_files::{TcpContents, TcpFiles, TcpLoaded};

/// As [`TlsLoader`](super::TlsLoader), for a server over TCP with files of its own.
#[derive(Debug)]
pub struct TcpLoader {
    files: TcpFiles,
    current: Current<TcpLoaded>,
    changes: Changes,
}

impl TcpLoader {
    /// Reads the files, and checks that they belong together and are valid now.
    ///
    /// # Errors
    /// The first problem, with the file that has it.
    pub fn load(files: TcpFiles) -> Result<Self, TlsError> {
        Self::of(files, Crypto(None))
    }

    /// As [`TcpLoader::load`], with a second library for the certificates that webpki or ring cannot handle.
    ///
    /// # Errors
    /// As [`TcpLoader::load`].
    pub fn load_with(
        files: TcpFiles,
        second: &'static dyn SecondLibrary,
    ) -> Result<Self, TlsError> {
        Self::of(files, Crypto(Some(second)))
    }

    fn of(files: TcpFiles, crypto: Crypto) -> Result<Self, TlsError> {
        let found = files.read();
        let changes = Changes::since(&found);
        let current = Current::new(loaded(&files, &found?, crypto)?);
        Ok(Self { files, current, changes })
    }

    /// The certificate in use. It and its clones are renewed by [`TcpLoader::look`].
    #[must_use]
    pub fn certificate(&self) -> TcpCertificate {
        TcpCertificate(Source::Own(self.current.clone()))
    }

    /// As [`TlsLoader::look`](super::TlsLoader::look).
    pub fn look(&mut self) -> Option<Result<(), TlsError>> {
        self.changes.look(self.files.read(), |contents| {
            let crypto = self.current.loaded().crypto;
            self.current.replace(loaded(&self.files, &contents, crypto)?.into());
            Ok(())
        })
    }
}

fn loaded(files: &TcpFiles, contents: &TcpContents, crypto: Crypto) -> Result<TcpLoaded, TlsError> {
    let loaded = TcpLoaded::new(files, contents, crypto)?;
    for warning in loaded.lists.warnings() {
        tracing::warn!("{warning}");
    }
    Ok(loaded)
}
