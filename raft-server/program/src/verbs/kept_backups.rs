//! `backup --keep`: one run of a regular backup.

use std::path::Path;
use std::time::SystemTime;

use raft_server_node::{BackupWriter, HistoryId};
use raft_server_operations::process::exit::Failure;
use raft_server_protocol::wire::Provenance;

use super::backup_directory::{BackupDirectory, NO_HISTORY, Name};
use super::backup_source::{Captured, capture};
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError};
use super::repeat::repeat;
use super::snapshot::{BackupArgs, download_to, file_error, interruption, report, unsaved};

/// Saves a backup and verifies it. If a leader has confirmed it too, it is good, and older ones are removed.
pub(crate) async fn keep_backups(
    args: &BackupArgs,
    etcd: OpenEtcd,
    verify: impl Fn(&Path) -> Result<(), Failure>,
) -> Result<Ended, VerbError> {
    let failed = |error| file_error(&args.directory, &error);
    BackupWriter::check_directory(&args.directory).map_err(|it| unsaved(&args.directory, it))?;
    let directory = BackupDirectory::lock(&args.directory).map_err(failed)?;
    let (admin, began) = (args.cluster.open(etcd)?, SystemTime::now());
    let (name, metadata) = repeat(interruption, async || {
        let Captured { download, provenance } = capture(&admin).await?;
        let Provenance { is_confirmed: is_good, history } = provenance;
        let history = history.map_or(NO_HISTORY, HistoryId);
        let name = Name { history, last: download.last(), is_good };
        Ok((name, download_to(download, &directory.draft()).await?))
    })
    .await?;
    verify(&directory.draft()).map_err(VerbError::Decided)?;
    let path = directory.publish(name).map_err(failed)?;
    if name.is_good {
        directory.record_good(began).map_err(failed)?;
        let count = args.keep.map_or(usize::MAX, usize::from);
        directory.remove_superseded(name, count).map_err(failed)?;
    }
    report(path, &metadata, name.is_good, &args.cluster)
}
