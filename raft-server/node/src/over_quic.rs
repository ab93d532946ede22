//! A node with its data in one directory, which reaches its peers over QUIC.

use std::net::SocketAddr;
use std::path::Path;

use raft_core::Settings;
use raft_storage::{FileLogStore, FileSnapshotStore, data_directory};
use raft_transport_quic::tls::TlsFiles;

use crate::builder::{Node, NodeBuilder};
use crate::error::BoxError;
use crate::quic_options::{QuicOptions, QuicParts};
use crate::snapshots::SnapshotOptions;
use crate::volume::Volume;

impl Node {
    /// A node for a program with a client protocol of its own; otherwise prefer `raft_server::service::Service`.
    ///
    /// The builder lacks only the state machine and the [`peers`](NodeBuilder::peers). It begins no cluster: without
    /// [`create_cluster`](NodeBuilder::create_cluster), a node with an empty directory waits until it is added. Needs the feature `quic`.
    ///
    /// The certificate names the cluster and the node, and is loaded again when its files change. The log and the
    /// snapshots are files, in `log` and `snapshots` of `directory`; they are opened and locked now, `directory` gets mode 0700, and snapshots leave
    /// [a reserve](QuicOptions::reserve_bytes) on their disk. `listen` is bound at the start, for UDP and, if it is free, for
    /// the fallback to TCP; [`NodeHandle::local_address`](crate::NodeHandle::local_address) returns it. For `settings` see
    /// [`Node::settings`].
    ///
    /// # Errors
    /// When the certificate is not that of a node, or a file cannot be used.
    pub fn over_quic_with(
        directory: &Path,
        tls: &TlsFiles,
        listen: SocketAddr,
        settings: Settings,
        options: QuicOptions,
    ) -> Result<NodeBuilder, BoxError> {
        let mut quic = QuicParts::load(directory, tls, listen, options)?;
        let (cluster, node) = (quic.config.cluster, quic.config.node);
        let directory = data_directory::hold(directory)?;
        let (store, identity) =
            FileLogStore::open_node(directory.join("log"), cluster, node, quic.log)?;
        data_directory::make_private(&directory);
        quic.config.incarnation = Some(identity.incarnation);
        let path = directory.join("snapshots");
        let snapshots = SnapshotOptions::new(FileSnapshotStore::open(&path, identity)?)
            .bytes_per_second_max(quic.snapshot_bytes_per_second_max)
            .disk(quic.reserve_bytes, move || Ok(Volume::of(&path)?.free_bytes));
        let builder = Self::builder().identity(identity, settings).store(store);
        let builder = builder.watch_directory(directory);
        Ok(builder.snapshots(snapshots).connect(|inbox| quic.start(inbox)))
    }
}
