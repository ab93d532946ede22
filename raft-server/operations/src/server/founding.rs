//! Decides whether a data directory may become that of a founder.

use std::path::Path;

use super::bootstrap_request;
use super::failure::{bootstrap_beside_data, open_failure};
use super::open::LOG_DIRECTORY;
use super::repair::Note;
use crate::config::Config;
use crate::data::node_record::NodeRecord;
use crate::data::ownership::KeptOwner;
use crate::process::exit::{Exit, Failure};

/// Gives the [order](bootstrap_request). The node may be running.
///
/// # Errors
/// When the directory belongs to a member of a cluster, or the disk fails.
pub fn order_bootstrap(data_dir: &Path) -> Result<(), Failure> {
    let _kept = KeptOwner::of(data_dir);
    let record = NodeRecord::read(data_dir).map_err(|error| open_failure(&error.into()))?;
    if record.is_some_and(|it| it.bootstrap.is_some()) || Note::read(data_dir).is_some() {
        let remedy = "a cluster is created only once. For another one, use empty data directories";
        let message =
            format!("{} belongs to a member of a cluster, and {remedy}", data_dir.display());
        return Err(Failure::new(Exit::Config, message));
    }
    bootstrap_request::give(data_dir)
}

/// Refuses the setting `bootstrap` for a data directory that has a cluster. The log of a running node cannot be read, so
/// this also refuses a founder that has had no leader yet: it no longer needs the setting either.
///
/// # Errors
/// When the setting has to be removed.
pub fn check_bootstrap(config: &Config) -> Result<(), Failure> {
    let has_cluster = || match NodeRecord::read(&config.data_dir) {
        Ok(Some(record)) => record.is_ready() && record.bootstrap.is_some(),
        // The directory of `Node::over_quic_with`.
        Ok(None) => config.data_dir.join(LOG_DIRECTORY).exists(),
        // This user may lack the right to read it.
        Err(_) => false,
    };
    if config.has_bootstrap_setting() && has_cluster() {
        return Err(bootstrap_beside_data(&config.data_dir));
    }
    Ok(())
}

/// What is known of the setting `bootstrap` without the data directory.
#[must_use]
pub fn bootstrap_warning(config: &Config) -> Option<String> {
    config.has_bootstrap_setting().then(|| {
        format!(
            "bootstrap is set for node {}: remove it after the first start, because a node that has had a leader refuses it",
            config.node
        )
    })
}
