//! The arguments, and the order of the steps.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use raft_core::{NodeId, Term};
use raft_server_node::recovery::{Force, RecoveryRequest};
use raft_server_operations::config::{Member, Members};
use raft_server_operations::data::node_record::first_membership;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::restore::term_floor;
use raft_server_operations::terminal::stderr::note;
use raft_server_protocol::program_name::PROGRAM;
use serde_json::json;

use super::inspect::Inspected;
use super::{report, text};
use crate::data_dir_args::DataDirArgs;
use crate::output;
use crate::output::Format;
use crate::product::{Product, Skip};
use crate::term_floor_args::TermFloorArgs;

/// The data directory, the reports of other nodes, and what to do.
#[derive(Args, Debug)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    directory: DataDirArgs,
    /// Report of another node: the output of this command with `--output json` on that node. Repeat
    /// it for every node whose data is left
    #[arg(long, value_name = "FILE")]
    report: Vec<PathBuf>,
    /// The survivors, which are the voters of the recovered cluster, as ID=PEER/CLIENT separated by
    /// commas. The same list at each of them. Default: this node, with the addresses in its log
    #[arg(long, value_name = "MEMBERS")]
    members: Option<Members>,
    /// Carry out the plan. The node must be stopped and the other members lost for good
    #[arg(long)]
    apply: bool,
    /// Recover although a majority has its data, or another node has a more up-to-date log
    #[arg(long)]
    force: bool,
    /// Skip at least so many revisions, and to the term floor: clients may have seen some that only the lost members had.
    /// 0 keeps the revisions
    #[arg(long, value_name = "N", default_value_t = 1, hide = crate::help::is_service())]
    bump_revision: u64,
    #[command(flatten)]
    term_floor: TermFloorArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
    output: Format,
}

/// Inspects a data directory, prints what it holds and the plan, and carries it out if requested.
pub(crate) fn run<P: Product>(product: &P, args: &mut RecoverArgs) -> Result<(), Failure> {
    args.bump_revision = P::SKIP.map_or(0, |_| args.bump_revision);
    let data_dir = args.directory.resolve()?;
    // Dropped after the stores are closed.
    let _kept = KeptOwner::of(&data_dir.path);
    let mut inspected = Inspected::open(product.storage(), &data_dir.path)?;
    let others: Vec<_> =
        args.report.iter().map(|path| report::read(path)).collect::<Result<_, _>>()?;
    if args.apply {
        check_same_skip(args, &inspected)?;
    }
    let members = members(args, &inspected)?;
    let last_term = Term(inspected.log.report().last_term);
    let term_floor = term_floor(last_term, args.term_floor.chosen());
    let floor = (args.bump_revision > 0).then_some(term_floor.get());
    let request = RecoveryRequest {
        survivors: first_membership(&members).nodes,
        others,
        force: if args.force { Force::Yes } else { Force::No },
        first_command: skip_command::<P>(args, &inspected, &data_dir.path, floor)?,
        term_floor,
    };
    let plan = inspected.log.plan(&request);
    let mut unseen = plan.iter().flat_map(|it| &it.not_inspected);
    if let Some(node) = unseen.find(|it| inspected.log.membership().is_witness(NodeId(**it))) {
        note(format_args!("witness {node} may have later writes: start it, or pass its --report"));
    }
    let objection = plan.as_ref().err().map(text::objection);
    if args.output != Format::Json {
        let inspection = text::inspection(inspected.log.report(), plan.as_ref(), floor, args.apply);
        output::print_text(&format!("{data_dir}\n{inspection}"))?;
    }
    let applied = args.apply && plan.is_ok();
    if let (true, Ok(plan)) = (applied, &plan) {
        inspected.apply(&data_dir.path, plan, &request, &members)?;
    }
    match args.output {
        Format::Json => {
            let (report, made) = (inspected.log.report(), plan.as_ref().ok());
            let mut printed = json!({ "report": report, "plan": made, "objection": objection, "applied": applied });
            printed["data_dir"] = json!(data_dir.path.display().to_string());
            printed["data_dir_source"] = json!(data_dir.source);
            printed["skipped_revisions"] = json!(args.bump_revision);
            printed["revision_floor"] = json!(floor);
            printed["tail"] = json!(report.tail);
            if let Some(pending) = report.pending {
                printed["pending"] = json!(pending);
            }
            if report.is_in_operation {
                printed["in_operation"] = json!(true);
            }
            if !report.histories.is_empty() {
                printed["histories"] = json!(report.histories);
            }
            output::print_json(&printed)?;
        }
        Format::Table | Format::Raw if applied => {
            output::print_text(&PROGRAM.named_in(text::APPLIED))?
        }
        Format::Table | Format::Raw => {}
    }
    // The report of one node, which the others need, is complete without a plan.
    if args.output == Format::Json && args.report.is_empty() && !args.apply {
        return Ok(());
    }
    objection.map_or(Ok(()), |objection| Err(Failure::new(Exit::Config, objection)))
}

/// `None` without a floor. A witness has no store, and no plan either.
fn skip_command<P: Product>(
    args: &RecoverArgs,
    Inspected { record, log }: &Inspected,
    data_dir: &Path,
    floor: Option<u64>,
) -> Result<Option<Bytes>, Failure> {
    let (Some(command), Some(floor), false) = (P::SKIP, floor, record.is_witness) else {
        return Ok(None);
    };
    let (identity, revisions_min) = (record.identity, args.bump_revision);
    command(&Skip { data_dir, identity, log, floor, revisions_min }).map(Some)
}

/// What an earlier attempt has appended stays in the log.
fn check_same_skip(args: &RecoverArgs, inspected: &Inspected) -> Result<(), Failure> {
    let message = match inspected.log.pending_first_command() {
        Some(true) if args.bump_revision == 0 => {
            "an earlier attempt skips revisions, which cannot be undone: repeat it without `--bump-revision 0`"
        }
        Some(false) if args.bump_revision > 0 => {
            "an earlier attempt skips no revisions: repeat it with `--bump-revision 0`, and restart all clients"
        }
        Some(_) | None => return Ok(()),
    };
    Err(Failure::new(Exit::Config, message))
}

/// The survivors; this node alone if none are named.
fn members(args: &RecoverArgs, inspected: &Inspected) -> Result<Vec<Member>, Failure> {
    if let Some(Members(members)) = &args.members {
        let mut members = members.clone();
        members.sort_by_key(|member| member.id);
        return Ok(members);
    }
    let node = inspected.log.report().node;
    let info = inspected.log.membership().nodes.get(&NodeId(node)).cloned().unwrap_or_default();
    if info.peer_address.is_empty() {
        let message = format!(
            "the log has no addresses of node {node}: name them with --members \
             {node}=PEER/CLIENT"
        );
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(vec![Member { id: node, peer: info.peer_address, client: info.client_address }])
}
