//! The options of a node or a host over QUIC, and the parts that both make of them.

use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::Inbox;
use raft_storage::FileLogOptions;
use raft_transport_quic::tls::{LoadOptions, SharedLists, TlsFiles, TlsLoader};
use raft_transport_quic::{QuicConfig, QuicTransport, TcpFallback};

use crate::error::BoxError;
use crate::renewal::renew_certificates;
use crate::volume::Volume;

/// The certificates are watched for at most so long after their transport is dropped.
const END_INTERVAL: Duration = Duration::from_secs(1);

type AdjustTransport = Box<dyn FnOnce(&mut QuicConfig) + Send>;

/// The options of [`Node::over_quic_with`](crate::Node::over_quic_with), and of a host of many groups. Needs the feature `quic`.
#[derive(Default)]
pub struct QuicOptions {
    log: FileLogOptions,
    reserve_bytes: Option<u64>,
    revocation_lists: Option<PathBuf>,
    snapshot_bytes_per_second_max: Option<NonZeroU64>,
    transport: Vec<AdjustTransport>,
}

impl QuicOptions {
    /// The options of the log store.
    #[must_use]
    pub const fn log(mut self, options: FileLogOptions) -> Self {
        self.log = options;
        self
    }

    /// The free space that [snapshots leave](crate::SnapshotOptions::disk) to the log. The default
    /// [fits the volume](Volume::reserve_bytes).
    #[must_use]
    pub const fn reserve_bytes(mut self, bytes: u64) -> Self {
        self.reserve_bytes = Some(bytes);
        self
    }

    /// A file of certificate revocation lists. It is loaded again when it changes. The lists of a host apply at its port for
    /// operators too. The default is none.
    #[must_use]
    pub fn revocation_lists(mut self, file: impl Into<PathBuf>) -> Self {
        self.revocation_lists = Some(file.into());
        self
    }

    /// As [`SnapshotOptions::bytes_per_second_max`](crate::SnapshotOptions::bytes_per_second_max).
    #[must_use]
    pub const fn snapshot_bytes_per_second_max(mut self, bytes: Option<NonZeroU64>) -> Self {
        self.snapshot_bytes_per_second_max = bytes;
        self
    }

    /// Changes the configuration of the transport just before it starts: `|quic| quic.frame_bytes_max = 64 << 20`.
    #[must_use]
    pub fn transport(mut self, change: impl FnOnce(&mut QuicConfig) + Send + 'static) -> Self {
        self.transport.push(Box::new(change));
        self
    }
}

impl fmt::Debug for QuicOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuicOptions")
            .field("log", &self.log)
            .field("reserve_bytes", &self.reserve_bytes)
            .field("revocation_lists", &self.revocation_lists)
            .finish_non_exhaustive()
    }
}

/// The options with a loaded certificate.
#[allow(missing_debug_implementations, reason = "it has functions")]
pub struct QuicParts {
    /// With the cluster and the node of the certificate.
    pub config: QuicConfig,
    /// For the log store.
    pub log: FileLogOptions,
    /// For the snapshots.
    pub reserve_bytes: u64,
    /// For the snapshots.
    pub snapshot_bytes_per_second_max: Option<NonZeroU64>,
    /// For the other ports of the process.
    pub shared_lists: SharedLists,
    loader: TlsLoader,
    transport: Vec<AdjustTransport>,
}

impl QuicParts {
    /// Loads the certificate of a node whose data is in `directory`.
    ///
    /// # Errors
    /// When the certificate is not that of a node, or a file cannot be used.
    pub fn load(
        directory: &Path,
        tls: &TlsFiles,
        listen: SocketAddr,
        options: QuicOptions,
    ) -> Result<Self, BoxError> {
        let QuicOptions { log, snapshot_bytes_per_second_max, transport, .. } = options;
        let mut loading = LoadOptions::default();
        loading.revocation_lists = options.revocation_lists;
        let shared_lists = loading.shared_lists.clone();
        let loader = TlsLoader::load_with(tls.clone(), loading)?;
        let (certificate, holder) = (tls.certificate.display(), loader.identity().identity());
        let not_a_node = || format!("{certificate} is the certificate of {holder}, not of a node");
        let (cluster, node) = (holder.cluster(), holder.node().ok_or_else(not_a_node)?);
        let mut config = QuicConfig::new(cluster, node, listen, loader.identity().clone());
        config.network = config.network.with_tcp_fallback(TcpFallback::On);
        let fitting = || Volume::of(directory).map_or(0, |volume| volume.reserve_bytes());
        let reserve_bytes = options.reserve_bytes.unwrap_or_else(fitting);
        Ok(Self {
            config,
            log,
            reserve_bytes,
            snapshot_bytes_per_second_max,
            shared_lists,
            loader,
            transport,
        })
    }

    /// Starts the transport, and renews its certificate for as long as it exists.
    ///
    /// # Errors
    /// Those of [`QuicTransport::start`].
    pub fn start(self, inbox: Arc<dyn Inbox>) -> Result<Arc<QuicTransport>, BoxError> {
        let Self { mut config, loader, transport: changes, .. } = self;
        changes.into_iter().for_each(|change| change(&mut config));
        let transport = QuicTransport::start(config, inbox)?;
        let watched = Arc::downgrade(&transport);
        let dropped = async move {
            while watched.strong_count() > 0 {
                tokio::time::sleep(END_INTERVAL).await;
            }
        };
        tokio::spawn(async {
            tokio::select! {
                () = dropped => {}
                () = renew_certificates(loader) => {}
            }
        });
        Ok(transport)
    }
}
