//! What an operator can correct before a start, beside the settings themselves: the disk, the files on it, the
//! list of members, and the limits of the process.

use raft_core::ReadableBytes;
use raft_server_protocol::space;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::certificates::key_sizes;
use crate::config::{Config, LogPlace, LogStoreKind};
use crate::data::node_record::NodeRecord;
use crate::data::{node_log, ownership, permissions};
use crate::server::{LOG_DIRECTORY, MembersOf, difference};
use crate::telemetry::log_file::is_open_to_all;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::start_conditions";

/// Files that a node may hold open: those of two databases and of a snapshot, and its sockets.
const OPEN_FILES: u64 = 2048;
/// What the log of a new node takes at once: RocksDB reserves it for the first write-ahead log.
const FIRST_LOG_BYTES: u64 = 141 << 20;

/// The findings, each with what to do. Writes nothing.
pub fn warnings(config: &Config) -> Vec<String> {
    let findings = [
        permissions::warning(&config.data_dir),
        ownership::problem(&config.data_dir),
        missing_proc(),
        little_space(config),
        other_members(config),
        node_log::other_store(&config.data_dir.join(LOG_DIRECTORY), config.log_store),
        few_open_files(),
        key_sizes::warning(config),
    ];
    findings.into_iter().flatten().chain(open_log_files(config)).collect()
}

/// A volume on which a leader would refuse writes.
pub fn little_space(config: &Config) -> Option<String> {
    let reserves_log = config.new_log_store() == LogStoreKind::RocksDb
        && !config.data_dir.join(LOG_DIRECTORY).exists();
    let free_bytes = space::free_bytes(ownership::existing(&config.data_dir)?).ok()?;
    // The write buffer is at most a sixteenth of the free space, and its write-ahead log a tenth larger.
    let log_bytes = if reserves_log { FIRST_LOG_BYTES.min(free_bytes / 14) } else { 0 };
    let reserve_bytes = config.storage_reserve_bytes;
    if config.is_witness() {
        return (free_bytes < reserve_bytes).then(|| {
            format!(
                "the disk of {} has {} free, and this witness keeps no entries for a full member that is down while \
                 less than storage_reserve_bytes ({}) is free: add space, and keep the data directory",
                config.data_dir.display(),
                ReadableBytes(free_bytes),
                ReadableBytes(reserve_bytes)
            )
        });
    }
    (reserve_bytes > 0 && free_bytes < reserve_bytes.saturating_add(log_bytes)).then(|| {
        let log = if log_bytes > 0 {
            format!(", of which the log takes {} at once", ReadableBytes(log_bytes))
        } else {
            String::new()
        };
        format!(
            "the disk of {} has {} free{log}, and the node refuses writes while less than \
             storage_reserve_bytes ({}) is free: add space or, on a small volume, lower storage_reserve_bytes",
            config.data_dir.display(),
            ReadableBytes(free_bytes),
            ReadableBytes(reserve_bytes)
        )
    })
}

fn open_log_files(config: &Config) -> impl Iterator<Item = String> {
    config.log_outputs.places.iter().filter_map(|place| {
        let LogPlace::File(path) = place else { return None };
        is_open_to_all(path).then(|| {
            format!(
                "every user can read the log file {}, and a start gives it mode 0600: for a program that collects it, give \
                 the file that program's group and mode 0640",
                path.display()
            )
        })
    })
}

fn missing_proc() -> Option<String> {
    (cfg!(target_os = "linux") && !std::path::Path::new("/proc/self/fd").exists()).then(|| {
        "a node reaches its files through /proc/self/fd, so a start here fails: mount /proc"
            .to_owned()
    })
}

/// The members of the cluster are in the log, which a running node has locked.
fn other_members(config: &Config) -> Option<String> {
    let record = NodeRecord::read(&config.data_dir).ok()??;
    difference(&config.member_ids(), &record.members, MembersOf::LastStart)
}

/// Raises the limit of open files as far as the system permits.
pub fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
    {
        tracing::debug!(target: TARGET, %error, "the limit of open files is not raised");
    }
}

/// A limit of open files that a node may reach.
pub fn few_open_files() -> Option<String> {
    let maximum = getrlimit(Resource::Nofile).maximum?;
    (maximum < OPEN_FILES).then(|| {
        format!(
            "this process may open {maximum} files, and a node with much data needs {OPEN_FILES}: raise the limit \
             (`ulimit -Hn`, or LimitNOFILE of a systemd service)"
        )
    })
}
