//! Inspects and restores the backups of the key-value store.

use std::path::Path;

use raft_core::ports::SnapshotMetadata;
use raft_server_daemon::server;
use raft_server_operations::config::ProgramKind;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::restore::{open_saved, unusable};
use raft_server_operations::terminal::progress::{Progress, Reached, ShownSource};
use raft_server_program::output::{Format, Printer, print_json, print_text, written};
use raft_server_program::snapshot::RestoreArgs;
use raft_server_store::{CapturedSummary, EtcdSnapshot, EtcdSnapshotError};
use serde_json::json;

/// Reads the whole file: every checksum in it is verified.
pub(crate) fn status(file: &Path, output: Format) -> Result<(), Failure> {
    if is_of_etcd(file) {
        return status_of_etcd(file, output);
    }
    let (metadata, summary) = verify(file)?;
    let CapturedSummary { cluster, revision, keys, superseded, sessions, .. } = summary;
    let summary = [
        ("cluster", json!(cluster.to_string())),
        ("revision", json!(revision.get())),
        ("keys", json!(keys)),
        ("superseded", json!(superseded)),
        ("sessions", json!(sessions)),
    ];
    written(Printer::new(output).snapshot(&metadata, &summary))
}

/// Reads a native backup as a restore does before it writes anything.
pub(crate) fn verify(file: &Path) -> Result<(SnapshotMetadata, CapturedSummary), Failure> {
    let mut reader = open_saved(file)?;
    let metadata = reader.metadata().clone();
    let mut shown = ShownSource::new("verifying", &mut *reader, metadata.size_bytes);
    let summary = CapturedSummary::read(&mut shown).map_err(|failure| unusable(file, &failure))?;
    Ok((metadata, summary))
}

/// Whether a file begins like a database of etcd, which may be damaged or in use.
fn is_of_etcd(file: &Path) -> bool {
    // Opening a pipe would wait for its writer.
    file.is_file()
        && std::fs::File::open(file).is_ok()
        && !matches!(EtcdSnapshot::members(file), Err(EtcdSnapshotError::OtherKind))
}

/// Checks every record as an import does, which sorts them in temporary files.
fn status_of_etcd(file: &Path, output: Format) -> Result<(), Failure> {
    let unusable = |error: &dyn std::fmt::Display| unusable(file, error);
    let no_scratch = |error: &dyn std::fmt::Display| {
        let file = file.display();
        Failure::new(
            Exit::Failure,
            format!("cannot verify {file}: {error}; set TMPDIR to another directory"),
        )
    };
    let size_bytes = file.metadata().map_err(|error| unusable(&error))?.len();
    let shown = |what: &'static str| {
        let mut progress = Progress::new(what);
        move |bytes: u64| progress.update(Reached::Bytes(bytes, Some(size_bytes)))
    };
    let snapshot = EtcdSnapshot::open(file, shown("verifying")).map_err(|it| unusable(&it))?;
    let scratch = tempfile::tempdir().map_err(|error| no_scratch(&error))?;
    let summary = match snapshot.convert(scratch.path(), shown("sorting")) {
        Ok(state) => state.summary(),
        Err(error @ (EtcdSnapshotError::Scratch { .. } | EtcdSnapshotError::NoSpace { .. })) => {
            return Err(no_scratch(&error));
        }
        Err(error) => return Err(unusable(&error)),
    };
    if output == Format::Json {
        return print_json(&json!({
            "format": "etcd",
            "size_bytes": size_bytes,
            "has_hash": snapshot.is_verified(),
            "revision": summary.revision.get(),
            "keys": summary.keys,
            "leases": summary.leases,
            "users": summary.users,
        }));
    }
    print_text(&format!(
        "format       etcd\nsize         {size_bytes} bytes\nhash         {}\nrevision     {}\n\
         keys         {}\nleases       {}\nusers        {}",
        if snapshot.is_verified() { "verified" } else { "none: only the structure is checked" },
        summary.revision,
        summary.keys,
        summary.leases,
        summary.users
    ))
}

pub(crate) fn restore(args: RestoreArgs) -> Result<(), Failure> {
    if is_of_etcd(&args.file) {
        let remedy = "it has etcd's format: use `raft-server import` or `etcdutl snapshot restore`";
        return Err(Failure::new(
            Exit::Storage,
            format!("{} cannot be restored by this command: {remedy}", args.file.display()),
        ));
    }
    let (rule, (config, _)) = (args.rule(), args.config.load(ProgramKind::KeyValue)?);
    let summary =
        server::restore(&config, &args.file, rule, args.bump_revision, args.term_floor.chosen())?;
    let revision = summary.revision.get().saturating_add(args.bump_revision);
    if args.output == Format::Json {
        let restored = json!({
            "data_dir": config.data_dir.display().to_string(),
            "last_index": summary.applied.index.get(),
            "last_term": summary.applied.term.get(),
            "revision": revision,
            "keys": summary.keys,
        });
        return print_json(&restored);
    }
    print_text(&format!(
        "{} holds the state after entry {} with {} keys, at revision {revision}; restore the other members from \
         the same file, then start all of them{}",
        config.data_dir.display(),
        summary.applied,
        summary.keys,
        floor_notice(args.bump_revision)
    ))
}

/// Ends the report of a restore or an import.
pub(crate) const fn floor_notice(skipped_revisions: u64) -> &'static str {
    if skipped_revisions == 0 { "" } else { ". Their first leader skips to a higher revision" }
}
