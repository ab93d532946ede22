//! `compact`, `compact-log`, `status`, `explain` and `transfer`.

use std::cell::RefCell;

use clap::Args;
use raft_core::NodeId;

use super::admin::{Admin, AdminArgs};
use super::cluster_args::ClusterArgs;
use super::each_node::{Responses, at_each_node, survey};
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError};
use crate::output::{Expiries, Printer, Stores, TcpUse};

#[derive(Args, Debug)]
pub(crate) struct TransferArgs {
    /// The voter that is to lead; without it the leader chooses one
    node: Option<u64>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn transfer(args: TransferArgs) -> Result<Ended, VerbError> {
    let (client, printer) = args.cluster.client()?;
    let leader = client.transfer(args.node.map(NodeId)).await?;
    printer.transferred(leader).map_err(VerbError::Print)?;
    Ok(Ended::Done)
}

pub(crate) async fn compact_log(args: ClusterArgs) -> Result<Ended, VerbError> {
    let (admin, client) = Admin::native(&args)?;
    let results = at_each_node(&admin, async |address| client.compact_log(address).await).await;
    Printer::new(args.output).logs_compacted(&results).map_err(VerbError::Print)?;
    match results.iter().filter(|(_, result)| result.is_err()).count() {
        0 => Ok(Ended::Done),
        failed => Err(VerbError::LogsNotCompacted { failed, nodes: results.len() }),
    }
}

pub(crate) async fn status(args: AdminArgs, etcd: OpenEtcd) -> Result<Ended, VerbError> {
    let admin = args.open(etcd)?;
    let expiries = RefCell::new(Expiries::default());
    let tcp_use = RefCell::new(TcpUse::default());
    let stores = RefCell::new(Stores::default());
    let (reports, has_response) = survey(&admin, async |address| {
        let report = admin.status_of(address).await?;
        expiries.borrow_mut().record(report.node, admin.certificate_expiry_of(address));
        let overview = admin.overview(address).await;
        let (peers, store) = overview.map(|it| (it.peers_over_tcp, it.store)).unzip();
        tcp_use.borrow_mut().record(report.node, admin.is_over_tcp(address), peers);
        stores.borrow_mut().record(report.node, store.flatten());
        Ok(report)
    })
    .await;
    Printer::new(args.output())
        .status(&reports, &expiries.into_inner(), &tcp_use.into_inner(), &stores.into_inner())
        .map_err(VerbError::Print)?;
    led(&reports, has_response, |report| report.leader, VerbError::NoLeader)
}

/// Requests the explanations of all nodes, and prints them in their order.
pub(crate) async fn explain(args: AdminArgs, etcd: OpenEtcd) -> Result<Ended, VerbError> {
    let admin = args.open(etcd)?;
    let (reports, has_response) =
        survey(&admin, async |address| admin.explain(address).await).await;
    Printer::new(args.output()).explanations(&reports).map_err(VerbError::Print)?;
    led(&reports, has_response, |report| report.leader, VerbError::NoLeaderExplained)
}

/// Fails if no node knows a leader: scripts wait for the cluster in this way.
fn led<T>(
    reports: &Responses<T>,
    has_response: bool,
    leader: impl Fn(&T) -> Option<NodeId>,
    no_leader: VerbError,
) -> Result<Ended, VerbError> {
    let mut responses = reports.iter().filter_map(|(_, report)| report.as_ref().ok()).peekable();
    if responses.peek().is_none() {
        return Err(if has_response { VerbError::NotServed } else { VerbError::NoResponse });
    }
    if responses.any(|report| leader(report).is_some()) { Ok(Ended::Done) } else { Err(no_leader) }
}
