//! The key-value server, for the commands that every program has.

use std::path::Path;

use bytes::Bytes;
use raft_core::ReadableBytes;
use raft_server_daemon::config::{Config, MemoryBudget};
use raft_server_daemon::server::{KvStorage, check_etcd_certificate, check_etcd_files};
use raft_server_daemon::{Environment, Failure};
use raft_server_operations::server::{Running, Storage, Surroundings};
use raft_server_program::output::Format;
use raft_server_program::snapshot::RestoreArgs;
use raft_server_program::verbs::OpenEtcd;
use raft_server_program::{CheckFiles, Product, Skip, SkipCommand};
use raft_server_store::{COMMAND_RULES, MemoryBounds, RevisionFloor, Version4, Version6};

use crate::{etcd, snapshot, verbs};

pub(crate) struct KeyValueServer;

impl Product for KeyValueServer {
    type Storage = KvStorage;
    const ETCD: OpenEtcd = Some(verbs::open_etcd);
    const CHECK_ETCD_FILES: CheckFiles = |config| {
        let mut warnings = check_etcd_files(config)?;
        warnings.extend(etcd::upgrade_warnings(&config.data_dir));
        Ok(warnings)
    };
    const CHECK_ETCD_CERTIFICATE: CheckFiles = check_etcd_certificate;
    const SKIP: Option<SkipCommand> = Some(skip_command);

    fn storage(&self) -> &KvStorage {
        &KvStorage(MemoryBudget::FULL)
    }

    fn lower_limits(&self, config: &Config) -> Option<String> {
        let bytes = config.memory.bytes();
        let MemoryBounds { output_bytes_max, work_bytes_max } = MemoryBounds::of_budget(bytes);
        (bytes < MemoryBudget::FULL.bytes() && !config.is_witness()).then(|| {
            format!(
                "with a memory budget of {}, a transaction or deletion returns at most {} here, and its changes may take {} \
                 in the whole cluster: split larger ones, or raise memory_bytes",
                ReadableBytes(bytes),
                ReadableBytes(output_bytes_max),
                ReadableBytes(work_bytes_max)
            )
        })
    }

    async fn start(self, config: Config, around: Surroundings) -> Result<Running, Failure> {
        if config.is_witness() {
            return raft_server_daemon::start_witness(config, around).await;
        }
        let mut environment = Environment::default();
        environment.log_level = around.log_level;
        Ok(raft_server_daemon::start(config, environment).await?.into_running())
    }

    fn describe_backup(&self, file: &Path, output: Format) -> Result<(), Failure> {
        snapshot::status(file, output)
    }

    fn verify_backup(&self, file: &Path) -> Result<(), Failure> {
        snapshot::verify(file).map(drop)
    }

    fn restore_backup(&self, args: RestoreArgs) -> Result<(), Failure> {
        snapshot::restore(args)
    }
}

/// Before the agreement a survivor may run release 0.1.4, which skips only a distance. The entries that the store has not
/// applied add to that distance.
fn skip_command(skip: &Skip<'_>) -> Result<Bytes, Failure> {
    let floor = RevisionFloor { revision: skip.floor, skipped_min: skip.revisions_min };
    let agreed = skip.log.agreement(COMMAND_RULES);
    if agreed.is_some_and(|it| it.version >= Version6::VERSION.into()) {
        return Ok(Version6 { floor: Some(floor), ..Version6::default() }.to_bytes());
    }
    let store = KvStorage(MemoryBudget::FULL).open(skip.data_dir, skip.identity)?;
    Ok(Version4::Skip(floor.skipped_after(store.reader().revision())).encode())
}
