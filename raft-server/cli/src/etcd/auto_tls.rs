//! The self-signed certificate of `--auto-tls`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use raft_server_operations::certificates::second_library::OpenSsl;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_program::new_files::{NewFiles, PRIVATE, PUBLIC};
use raft_transport_quic::tls::issuer::Template;
use raft_transport_quic::tls::{TcpFiles, TcpLoader};
use time::{Duration, OffsetDateTime};

/// Scripts read the certificate where etcd has it.
const DIRECTORY: &str = "fixtures/client";

/// A certificate that no authority has issued.
#[derive(Debug)]
pub(super) struct AutoTls {
    directory: PathBuf,
    years: i64,
}

impl AutoTls {
    pub(super) fn new(data_dir: &Path, years: Option<i64>) -> Result<Self, String> {
        let years = years.unwrap_or(1);
        if !(1..=1000).contains(&years) {
            return Err(format!("--self-signed-cert-validity is {years}, and must be 1 to 1000"));
        }
        Ok(Self { directory: data_dir.join(DIRECTORY), years })
    }

    /// The files of the certificate and of its key.
    pub(super) fn files(&self) -> [PathBuf; 2] {
        ["cert.pem", "key.pem"].map(|name| self.directory.join(name))
    }

    /// Writes them, unless they can be used and do not expire soon. `data_dir` is the directory that the start has opened.
    pub(super) fn provide(&self, data_dir: &Path) -> Result<(), Failure> {
        let opened = Self { directory: data_dir.join(DIRECTORY), years: self.years };
        let [certificate, key] = opened.files();
        let found = TcpLoader::load_with(TcpFiles::new(certificate, key), &OpenSsl);
        if found.is_ok_and(|it| it.certificate().expiry_warning(SystemTime::now()).is_none()) {
            return Ok(());
        }
        opened.write()
    }

    fn write(&self) -> Result<(), Failure> {
        let failed = |error| Failure::new(Exit::Failure, format!("--auto-tls has failed: {error}"));
        let now = OffsetDateTime::now_utc();
        let issued = Template::default()
            .names(&["localhost", "127.0.0.1", "::1"])
            .valid((now - Duration::HOUR, now + Duration::days(365 * self.years)))
            .self_signed()
            .map_err(failed)?;
        let _kept = KeptOwner::of(&self.directory);
        let contents = [(issued.pem(), PUBLIC), (issued.key_pem(), PRIVATE)];
        let mut files = NewFiles::default();
        for (path, (content, mode)) in self.files().into_iter().zip(contents) {
            // One that stays is named by the next step.
            let _ = fs::remove_file(&path);
            files.add(path, content, mode);
        }
        files.write()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_where_etcd_has_it_and_stays_while_it_can_be_used() {
        let directory = tempfile::tempdir().unwrap();
        let provided = || {
            AutoTls::new(directory.path(), None).unwrap().provide(directory.path()).unwrap();
            fs::read(directory.path().join("fixtures/client/cert.pem")).unwrap()
        };
        let first = provided();
        assert_eq!(provided(), first);
        fs::write(directory.path().join("fixtures/client/key.pem"), "").unwrap();
        assert_ne!(provided(), first);
    }
}
