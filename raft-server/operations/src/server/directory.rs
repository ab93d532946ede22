//! A node's start from its data directory, and what it records there while it runs.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use raft_core::{FirstElection, Identity, Incarnation};
use raft_server_node::{Node, NodeBuilder, NodeHandle};
use raft_server_protocol::program_name::PROGRAM;
use raft_storage::data_directory::{self, HeldDirectory};
use raft_transport_quic::QuicTransport;
use tokio::task::JoinSet;

use super::failure::open_failure;
use super::moved_members::MovedMembers;
use super::open::{Opened, Storage};
use super::repair::{self, Note};
use super::{cluster_mark, recordings, roles, snapshots};
use crate::config::{Config, ProgramKind};
use crate::data::node_record::NodeRecord;
use crate::data::ownership;
use crate::process::exit::{Exit, Failure};

/// The name by which log filters select these lines.
const TARGET: &str = "raft_server::server::start";

/// What a data directory says about the node's place in its cluster.
#[derive(Debug)]
pub struct Directory {
    /// All work in the directory goes through this.
    pub(crate) held: HeldDirectory,
    pub(super) record: NodeRecord,
    pub(super) kind: ProgramKind,
    has_membership: bool,
    /// The voters of the bootstrap, while the log has no entry.
    first_voters: usize,
}

/// A node with its stores.
#[derive(Debug)]
pub struct Prepared {
    /// The identity in its log.
    pub identity: Identity,
    /// Its builder.
    pub builder: NodeBuilder,
    /// Its data directory, unless a test supplies the stores.
    pub directory: Option<Directory>,
}

impl Directory {
    /// Opens the data directory, or creates it. With self-repair it replaces damaged data, and waits until the cluster has
    /// agreed to that.
    pub async fn open<S: Storage>(
        config: &Config,
        storage: S,
    ) -> Result<(Prepared, S::Machine), Failure> {
        let held = hold(&config.data_dir).await?;
        let opened = Self::open_held(&within(config, &held), storage, held.clone()).await;
        // What has failed in a directory that has changed says nothing about the data.
        opened.map_err(|failure| held.check().err().map_or(failure, Failure::from))
    }

    async fn open_held<S: Storage>(
        config: &Config,
        storage: S,
        held: HeldDirectory,
    ) -> Result<(Prepared, S::Machine), Failure> {
        // The cluster agrees only a few times in a row, and a turn without its agreement takes seconds.
        let Opened { mut record, log, store, snapshots } = loop {
            if config.self_repair.is_some() {
                repair::replace_damaged(config, S::KIND).await?;
            }
            let (opening, storage, held) = (config.clone(), storage.clone(), held.clone());
            let open = move || {
                // The caller may give up, and the path must stay valid.
                let _held = held;
                Opened::open(&opening, &storage)
            };
            let opened = tokio::task::spawn_blocking(open).await;
            match opened {
                Ok(Ok(opened)) => break opened,
                Ok(Err(failure)) if config.self_repair.is_some() => {
                    repair::note_damage(config, failure)?
                }
                Ok(Err(failure)) => return Err(failure),
                Err(error) => {
                    return Err(Failure::new(
                        Exit::Halted,
                        format!("the data could not be opened: {error}"),
                    ));
                }
            }
        };
        Note::remove_outdated(&config.data_dir)?;
        let has_membership = log.membership().is_some();
        let first_voters = log.first_voters().map_or(0, BTreeSet::len);

        let builder = Node::builder().store(log).snapshots(snapshots::options(config, snapshots));
        let builder = recordings::configure(builder, config).watch_directory(held.clone());
        let builder = match S::KIND {
            ProgramKind::KeyValue => builder.state_machine_is_held(),
            ProgramKind::Typed => builder,
        };
        let builder = roles::configure(builder, config, &held, &mut record, has_membership).await?;
        let identity = record.identity;
        let directory = Some(Self { held, record, kind: S::KIND, has_membership, first_voters });
        Ok((Prepared { identity, builder, directory }, store.into_inner()))
    }

    /// Logs what a node without a membership, or with an empty log, waits for.
    pub(super) fn log_first_steps(&self, config: &Config) {
        if !self.has_membership {
            let line = waiting(config, self.record.identity.incarnation);
            // With etcd's flags a member is added before it starts, so nothing is left to do.
            if config.listen.client.is_none() {
                tracing::info!(target: TARGET, "{line}");
            } else {
                tracing::warn!(target: TARGET, "{line}");
            }
        }
        if self.first_voters > 1 && config.raft.first_election == FirstElection::EveryVoter {
            tracing::info!(target: TARGET, "{EMPTY_LOG}");
        }
    }

    /// Records the cluster that the node joins, and the addresses of members that have moved. `client` is the
    /// address of its native port.
    pub(super) fn keep_current(
        self,
        config: &Config,
        (node, transport): (&NodeHandle, &Arc<QuicTransport>),
        client: Option<SocketAddr>,
        tasks: &mut JoinSet<()>,
    ) {
        tasks.spawn(roles::keep(node.clone(), self.record.roles, self.held.clone()));
        if self.record.bootstrap.is_none() {
            let data_dir = self.held.clone();
            tasks.spawn(cluster_mark::keep(node.clone(), Arc::clone(transport), data_dir));
        }
        if config.self_repair.is_some() {
            let (record, data_dir) = (self.record.clone(), self.held.clone());
            tasks.spawn(repair::keep_up(
                node.clone(),
                record,
                data_dir,
                config.storage_reserve_bytes,
            ));
        }
        let moved = MovedMembers {
            node: node.clone(),
            own: config.node,
            transport: Arc::clone(transport),
            client,
            listed: config.members.clone(),
            data_dir: self.held.clone(),
        };
        tasks.spawn(moved.follow(self.record.addresses));
    }
}

/// The configuration with a `data_dir` that leads through the handle. It is valid while the directory is held.
pub(super) fn within(config: &Config, held: &HeldDirectory) -> Config {
    Config { data_dir: held.path().to_owned(), ..config.clone() }
}

/// Opens the data directory, or creates it.
async fn hold(data_dir: &Path) -> Result<HeldDirectory, Failure> {
    let data_dir = data_dir.to_owned();
    let hold = move || {
        // An attempt to create what is there would only say that it exists.
        let is_there = data_dir.symlink_metadata().is_ok();
        let held =
            if is_there { HeldDirectory::open(&data_dir) } else { data_directory::hold(&data_dir) };
        held.map_err(|error| {
            let is_dangling = data_dir.is_symlink() && !data_dir.exists();
            let link = is_dangling.then(|| "it is a link to nothing: mount its volume".to_owned());
            let cause = link.or_else(|| ownership::cause_of_failure(&data_dir));
            open_failure(&error.into()).because(cause)
        })
    };
    tokio::task::spawn_blocking(hold).await.map_err(|error| {
        Failure::new(Exit::Halted, format!("the data could not be opened: {error}"))
    })?
}

/// What a bootstrapped node logs before the first election.
const EMPTY_LOG: &str = "the log is empty: the first leader needs the vote of every listed member, so \
                         that nodes which have lost their data cannot elect one";

/// What an operator does about a node that has no membership.
fn waiting(config: &Config, incarnation: Incarnation) -> String {
    if config.self_repair.is_some() {
        return format!(
            "this node has no membership, and waits for a leader that repairs it or adds it. With self_repair it begins no \
             cluster by itself: only if there has never been one, run `{PROGRAM} log bootstrap` at each founder"
        );
    }
    if config.listen.client.is_none() {
        return "this node has no membership and waits for a leader that admits it: if it is not listed by \
                `etcdctl member list`, run `etcdctl member add`"
            .to_owned();
    }
    let node = config.node;
    let own = config.members.iter().find(|member| member.id == node.get());
    let own = own.map_or_else(|| node.to_string(), ToString::to_string);
    let own = if config.is_witness() { own + " --witness" } else { own };
    format!(
        "this node has no membership and waits for a leader that admits it: run `{PROGRAM} members \
         add {own}` or, if it is a member that has lost its data, `{PROGRAM} \
         members replace {node} --incarnation {incarnation}`; for the first start of a new cluster, \
         run `{PROGRAM} log bootstrap` at each founder"
    )
}
