//! `snapshot save` and `backup`: the state of a running node in a file.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_core::ports::SnapshotMetadata;
use raft_server_client::{Error, SnapshotDownload};
use raft_server_node::{BackupError, BackupWriter};
use raft_server_operations::terminal::progress::{Progress, Reached};
use raft_storage::open_snapshot_file;

use super::admin::{Admin, AdminArgs};
use super::backup_source::{Captured, capture};
use super::etcd_ports::OpenEtcd;
use super::outcome::{Ended, VerbError};
use super::repeat::repeat;
use crate::output::Printer;

#[derive(Args, Debug)]
pub(crate) struct SaveArgs {
    /// The file to write, which must not exist. A state that no leader confirms goes to FILE.unconfirmed instead
    file: PathBuf,
    #[command(flatten)]
    cluster: AdminArgs,
}

#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// The directory for the file
    #[arg(long, value_name = "DIRECTORY", default_value = ".")]
    pub(super) directory: PathBuf,
    /// Read the backup as a restore does, and then keep only the last N good ones and the last of each history
    #[arg(long, value_name = "N")]
    pub(crate) keep: Option<NonZeroUsize>,
    #[command(flatten)]
    pub(super) cluster: AdminArgs,
}

pub(crate) async fn save(args: SaveArgs, etcd: OpenEtcd) -> Result<Ended, VerbError> {
    // Before the node captures its state.
    check_new(&args.file)?;
    let admin = args.cluster.open(etcd)?;
    let save = async || {
        let Captured { download, provenance } = capture(&admin).await?;
        let is_confirmed = provenance.is_confirmed;
        let file = if is_confirmed { args.file.clone() } else { unconfirmed_beside(&args.file) };
        let metadata = download_to(download, &file).await?;
        report(file, &metadata, is_confirmed, &args.cluster)
    };
    repeat(interruption, save).await
}

/// The first free one of `FILE.unconfirmed`, `FILE.unconfirmed-2` and so on. An earlier file may be the last copy.
fn unconfirmed_beside(file: &Path) -> PathBuf {
    let marked = |mark: &str| {
        let mut name = file.as_os_str().to_owned();
        name.push(mark);
        PathBuf::from(name)
    };
    let (mut path, mut number) = (marked(".unconfirmed"), 1_u64);
    while path.exists() {
        number += 1;
        path = marked(&format!(".unconfirmed-{number}"));
    }
    path
}

/// This process or the node may have been paused for longer than the node keeps a captured state.
pub(super) fn interruption(error: &VerbError) -> Option<String> {
    if let VerbError::Interrupted(reason) = error { Some(reason.clone()) } else { None }
}

/// The next part of a state, unless the transfer is interrupted.
async fn next(download: &mut SnapshotDownload) -> Result<Option<bytes::Bytes>, VerbError> {
    match download.next().await {
        Err(Error::Unavailable { reason }) => Err(VerbError::Interrupted(reason)),
        ended => Ok(ended?),
    }
}

pub(crate) async fn backup(args: BackupArgs, etcd: OpenEtcd) -> Result<Ended, VerbError> {
    BackupWriter::check_directory(&args.directory).map_err(|it| unsaved(&args.directory, it))?;
    let admin = args.cluster.open(etcd)?;
    repeat(interruption, async || backup_once(&args, &admin).await).await
}

async fn backup_once(args: &BackupArgs, admin: &Admin) -> Result<Ended, VerbError> {
    let Captured { download, provenance } = capture(admin).await?;
    let last = download.last();
    let mark = if provenance.is_confirmed { "" } else { "unconfirmed-" };
    let group = super::clients::GROUP.get().map(|it| format!("group-{it}-")).unwrap_or_default();
    let name = format!("{mark}raft-{group}{}-{}.snapshot", last.index, last.term);
    let file = args.directory.join(name);
    let metadata = if file.exists() {
        compare(download, &file).await?
    } else {
        download_to(download, &file).await?
    };
    report(file, &metadata, provenance.is_confirmed, &args.cluster)
}

/// Prints what is saved. The command succeeds only if a leader has confirmed it.
pub(super) fn report(
    file: PathBuf,
    metadata: &SnapshotMetadata,
    is_confirmed: bool,
    cluster: &AdminArgs,
) -> Result<Ended, VerbError> {
    let printed = Printer::new(cluster.output()).saved(&file, metadata, is_confirmed);
    printed.map_err(VerbError::Print)?;
    if is_confirmed { Ok(Ended::Done) } else { Err(VerbError::Unconfirmed(file)) }
}

/// Nothing was written since the last backup: the file must hold the same state.
async fn compare(
    mut download: SnapshotDownload,
    path: &Path,
) -> Result<SnapshotMetadata, VerbError> {
    let mut checksum = 0;
    let mut progress = Progress::new("comparing");
    while let Some(part) = next(&mut download).await? {
        checksum = crc32c::crc32c_append(checksum, &part);
        progress.update(Reached::Bytes(download.offset(), download.size_estimate()));
    }
    drop(progress);
    let saved = open_snapshot_file(path).map_err(|error| file_error(path, &error))?;
    let metadata = saved.metadata();
    if (metadata.size_bytes, metadata.checksum) != (download.offset(), checksum) {
        let reason = "it exists already and holds another state, perhaps of another cluster";
        return Err(file_error(path, &reason));
    }
    Ok(metadata.clone())
}

pub(super) fn check_new(path: &Path) -> Result<(), VerbError> {
    BackupWriter::check_new(path).map_err(|error| unsaved(path, error))
}

pub(super) fn unsaved(path: &Path, error: BackupError) -> VerbError {
    let BackupError::File { path, reason } = error else { return file_error(path, &error) };
    VerbError::File { path, reason }
}

pub(super) fn file_error(path: &Path, reason: &dyn std::fmt::Display) -> VerbError {
    VerbError::File { path: path.to_owned(), reason: reason.to_string() }
}

pub(super) async fn download_to(
    mut download: SnapshotDownload,
    path: &Path,
) -> Result<SnapshotMetadata, VerbError> {
    let failed = |error| unsaved(path, error);
    let membership = download.membership().clone();
    let mut file = BackupWriter::create(path, download.last(), membership).map_err(failed)?;
    let mut progress = Progress::new("saving");
    while let Some(part) = next(&mut download).await? {
        file.write(&part).map_err(failed)?;
        progress.update(Reached::Bytes(download.offset(), download.size_estimate()));
    }
    file.finish().map_err(failed)
}
