//! A witness. It has no state machine, so it is the same in every program.

use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_core::{Identity, LogIndex, Participation};
use raft_server_node::NodeHandle;
use raft_server_port::Port;
use raft_server_port::probes::Check;

use super::directory::{Directory, Prepared};
use super::failure::client_api_failure;
use super::open::Storage;
use super::run::Running;
use super::start::{Surroundings, start};
use crate::config::{Config, ProgramKind};
use crate::overview::{MachineFigures, Observed, WriteMetrics};
use crate::process::exit::{Exit, Failure};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::witness";

/// Starts a node whose configuration [makes it a witness](Config::is_witness).
///
/// # Errors
/// When it does not, or the data, a certificate or a port cannot be used.
pub async fn start_witness(mut config: Config, around: Surroundings) -> Result<Running, Failure> {
    if !config.is_witness() {
        return Err(Failure::new(Exit::Config, "witnesses does not name this node"));
    }
    // Clients of etcd skip an endpoint that refuses connections, but do not repeat a write after an error.
    if config.etcd.take().is_some() {
        tracing::info!(target: TARGET, "a witness opens neither the etcd port nor listen_https");
    }
    let open = async {
        let (node, ()) = Directory::open(&config, NoState).await?;
        Ok((Prepared { builder: node.builder.witness(), ..node }, ()))
    };
    let started = start(&config, around, open, |port, node, (), _| {
        let opened = Port::of_witness(&port, node.clone(), config.roles.clone());
        let (port, monitor) = opened.map_err(|error| client_api_failure(&error))?;
        let address = port.open_address();
        Ok((port, address, monitor, Arc::new(ObservedWitness(node.clone()))))
    });
    let (running, port) = started.await?;
    Ok(running.closing_with(async move { port.shutdown(config.shutdown_grace / 2).await }))
}

#[derive(Clone)]
struct NoState;

impl Storage for NoState {
    // This kind adopts no directory that lacks an identity file.
    const KIND: ProgramKind = ProgramKind::KeyValue;
    type Machine = ();

    fn open(&self, _: &Path, _: Identity) -> Result<(), Failure> {
        Ok(())
    }

    fn applied(&self, _: &Path, _: Identity) -> Result<LogIndex, Failure> {
        Ok(LogIndex::ZERO)
    }

    fn check(&self, _: &Path, _: &Identity) -> Result<(), Failure> {
        Ok(())
    }
}

#[derive(Debug)]
struct ObservedWitness(NodeHandle);

impl Observed for ObservedWitness {
    /// Contact with a leader takes the place of a read.
    fn check(&self, check: Check) -> BoxFuture<'_, Result<(), String>> {
        let is_learner = self.0.membership().borrow().participation == Participation::Learner;
        Box::pin(async move {
            if let Check::LinearizableRead | Check::Health { is_serializable: false, .. } = check {
                self.0.leader_in_contact().ok_or("this witness has no contact with a leader")?;
            }
            let passes = check != Check::NonLearner || !is_learner;
            passes.then_some(()).ok_or_else(|| "this member is a learner".to_owned())
        })
    }

    fn metrics(&self) -> WriteMetrics {
        Box::new(|_| Ok(()))
    }

    fn figures(&self) -> MachineFigures {
        MachineFigures { reads: Some(0), ..MachineFigures::default() }
    }
}
