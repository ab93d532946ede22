//! Loads the certificate of the port for clients of etcd, also one that becomes valid later.

use std::path::Path;
use std::time::SystemTime;

use raft_server_node::CertificateLoader;
use raft_server_operations::certificates::key_sizes::{self, BITS};
use raft_server_operations::certificates::second_library::OpenSsl;
use raft_server_operations::certificates::{Certificate, PortCertificate};
use raft_server_operations::terminal::printable::one_line;
use raft_transport_quic::tls::{TcpCertificate, TcpFiles, TcpLoader, TlsError};
use tokio::sync::watch;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::certificates";

/// Loads the files of the port as soon as its certificate is valid, and again whenever they change.
pub(crate) struct PortLoader {
    files: TcpFiles,
    loader: Option<TcpLoader>,
    loaded: watch::Sender<Option<TcpCertificate>>,
    /// The reason that was logged last, while there is no loader.
    logged: String,
}

impl PortLoader {
    /// Fails for every problem of the files but the dates of the certificate.
    pub(crate) fn start(files: &TcpFiles) -> Result<(Self, PortCertificate), TlsError> {
        let (loaded, receiver) = watch::channel(None);
        let mut port = Self { files: files.clone(), loader: None, loaded, logged: String::new() };
        match load(files) {
            Ok(loader) => port.serve(loader),
            Err(error @ (TlsError::Expired { .. } | TlsError::NotYetValid { .. })) => {
                port.log(&error)
            }
            Err(error) => return Err(error),
        }
        let first_not_after = not_after(&files.certificate).unwrap_or(SystemTime::UNIX_EPOCH);
        Ok((port, PortCertificate { loaded: receiver, first_not_after }))
    }

    fn serve(&mut self, loader: TcpLoader) {
        self.loaded.send_replace(Some(loader.certificate()));
        self.loader = Some(loader);
    }

    fn log(&mut self, error: &TlsError) {
        let reason = one_line(error);
        if reason != self.logged {
            tracing::error!(
                target: TARGET,
                "the port for clients of etcd refuses every client with TLS: {reason}; put a valid certificate and its \
                 key in place, and the node loads them without a restart"
            );
            self.logged = reason;
        }
    }
}

impl CertificateLoader for PortLoader {
    fn load_changes(&mut self) -> Option<Result<(), TlsError>> {
        if let Some(loader) = &mut self.loader {
            return loader.look();
        }
        let loader = load(&self.files).inspect_err(|error| self.log(error)).ok()?;
        self.serve(loader);
        Some(Ok(()))
    }

    fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        self.loader.as_ref()?.certificate().expiry_warning(now)
    }
}

/// Reads the files under etcd's rules. The certificate must be valid now.
pub(crate) fn load(files: &TcpFiles) -> Result<TcpLoader, TlsError> {
    TcpLoader::load_with(files.clone(), &OpenSsl)
        .map_err(|error| key_sizes::explained(error, &files.certificate, &BITS))
}

fn not_after(path: &Path) -> Option<SystemTime> {
    Some(Certificate::read(path).ok()?.expires().into())
}
