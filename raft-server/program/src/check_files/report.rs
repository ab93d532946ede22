//! Runs the comparison and reports what it finds.

use std::collections::BTreeSet;
use std::path::PathBuf;

use raft_server_operations::config::Settings;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::stderr::lines;

use super::compare::compare;
use super::findings::Findings;
use super::read::Files;
use crate::check_access;
use crate::product::Product;

/// Checks and compares the files. Disks, data and ports are not looked at: they are those of other machines.
pub(crate) fn run<P: Product>(
    product: &P,
    paths: &[PathBuf],
    above: &Settings,
) -> Result<String, Failure> {
    let mut findings = Findings::default();
    let files = Files::read::<P>(paths, above, &mut findings)?;
    let invalid = files.nodes.iter().filter_map(|it| product.check_own_settings(&it.config).err());
    findings.problems.extend(invalid.map(Failure::into_message));
    compare(&files, &mut findings);
    for warning in &findings.warnings {
        lines(format_args!("warning: {warning}"));
    }
    for note in
        BTreeSet::from_iter(files.nodes.iter().flat_map(|it| check_access::notes(&it.config)))
    {
        lines(format_args!("note: {note}"));
    }
    if !findings.problems.is_empty() {
        let list: String =
            findings.problems.iter().map(|problem| format!("\n  - {problem}")).collect();
        return Err(Failure::new(
            Exit::Config,
            format!("these files do not make a cluster:{list}"),
        ));
    }
    let Some(first) = files.nodes.first() else {
        return Err(Failure::new(
            Exit::Config,
            "none of these files is the configuration of a node",
        ));
    };
    // A node may have no certificate.
    let is_of_node = |path: &PathBuf| files.nodes.iter().any(|node| node.path == *path);
    let clients = files.holders.iter().filter(|holder| !is_of_node(&holder.path)).count();
    let counted =
        |count: usize, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    Ok(format!(
        "the files of {} and {} of cluster {} are valid and agree",
        counted(files.nodes.len(), "node"),
        counted(clients, "client"),
        first.config.cluster
    ))
}
