//! A host with its data in one directory, which reaches its peers over QUIC.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use raft_server_node::hosted::QuicParts;
use raft_server_node::{BoxError, QuicOptions, Volume};
use raft_storage::{FileLogStore, FileSnapshotStores, data_directory};
use raft_transport_quic::tls::{SharedLists, TlsFiles};

use crate::builder::GroupHostBuilder;
use crate::host::GroupHost;

/// The messages that may wait for one peer: a heartbeat and an append of each of many groups.
const QUEUE_MESSAGES_MAX: usize = 1 << 17;

/// How often the free space of the disk is read.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

impl GroupHost {
    /// Prefer [`over_quic_with`](Self::over_quic_with), which this calls with the default options.
    ///
    /// # Errors
    /// When the certificate is not that of a node, or a file cannot be used.
    pub fn over_quic(
        directory: &Path,
        tls: &TlsFiles,
        listen: SocketAddr,
    ) -> Result<GroupHostBuilder, BoxError> {
        Self::over_quic_with(directory, tls, listen, QuicOptions::default())
    }

    /// A builder that lacks only the [peers](GroupHostBuilder::peers). Needs the feature `quic`.
    ///
    /// The certificate names the cluster and the node, and is loaded again when its files change. The log and the snapshots are
    /// files, in `log` and `snapshots` of `directory`; they are opened and locked now, `directory` gets mode 0700, and both leave
    /// [a reserve](QuicOptions::reserve_bytes) on their disk. `listen` is bound at the start, for UDP and, if it is free, for the
    /// fallback to TCP; [`local_address`](Self::local_address) returns it.
    ///
    /// # Errors
    /// When the certificate is not that of a node, or a file cannot be used.
    pub fn over_quic_with(
        directory: &Path,
        tls: &TlsFiles,
        listen: SocketAddr,
        options: QuicOptions,
    ) -> Result<GroupHostBuilder, BoxError> {
        let mut quic = QuicParts::load(directory, tls, listen, options)?;
        quic.config.queue_messages_max = QUEUE_MESSAGES_MAX;
        let (cluster, node) = (quic.config.cluster, quic.config.node);
        let directory = data_directory::hold(directory)?;
        let (store, identity) =
            FileLogStore::open_host(directory.join("log"), cluster, node, quic.log)?;
        data_directory::make_private(&directory);
        let path = directory.join("snapshots");
        let snapshots = FileSnapshotStores::open(&path, identity)?;
        let builder = Self::builder(identity).store(store).snapshots(snapshots);
        let mut builder = builder.watch_directory(directory);
        builder.operating.shared_lists = quic.shared_lists.clone();

        let sample = Arc::new(AtomicU64::new(free_bytes(&path)));
        let watched = Arc::downgrade(&sample);
        let (reserve_bytes, rate) = (quic.reserve_bytes, quic.snapshot_bytes_per_second_max);
        builder.disk.reserve_bytes = Some(reserve_bytes);
        builder.disk_options = Box::new(move |options| {
            let sample = Arc::clone(&sample);
            let free_bytes = move || sample.load(Ordering::Relaxed);
            options.bytes_per_second_max(rate).sampled_disk(reserve_bytes, free_bytes)
        });
        Ok(builder.connect(|inbox| {
            tokio::spawn(watch_space(path, watched));
            quic.start(inbox)
        }))
    }

    /// The revocation lists that the transport of [`over_quic_with`](Self::over_quic_with) shares with further ports.
    #[must_use]
    pub fn shared_lists(&self) -> SharedLists {
        self.parts().operating.shared_lists.clone()
    }
}

/// Reads the free space for all groups, as long as the host exists.
async fn watch_space(path: PathBuf, sample: Weak<AtomicU64>) {
    while let Some(sample) = sample.upgrade() {
        let path = path.clone();
        let store = move || sample.store(free_bytes(&path), Ordering::Relaxed);
        if tokio::task::spawn_blocking(store).await.is_err() {
            return;
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// Space that cannot be read counts as sufficient.
fn free_bytes(path: &Path) -> u64 {
    Volume::of(path).map_or(u64::MAX, |volume| volume.free_bytes)
}
