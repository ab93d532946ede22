//! Runs one target with the inputs of libFuzzer, which defines `main` and the arguments.
//!
//! `RAFT_FUZZ_TARGET` names the target; without it the program prints all names. The samples of the target
//! are written to the directory `RAFT_FUZZ_SAMPLES`, if it is set. `scripts/fuzz.sh` runs all targets.

#![no_main]

mod server;

use std::path::Path;
use std::sync::OnceLock;
use std::{env, fs, process};

use libfuzzer_sys::fuzz_target;
use raft_server_daemon::config;
use raft_testkit::altered::{Target, check_allocated};

const TARGETS: &[&[Target]] = &[
    raft_core::wire::fuzz_targets::ALL,
    raft_core::recording::fuzz_targets::ALL,
    raft_storage::fuzz_targets::ALL,
    raft_transport_quic::fuzz_targets::ALL,
    raft_server_protocol::fuzz_targets::ALL,
    raft_server_store::fuzz_targets::ALL,
    raft_server_store::fuzz_targets::WITH_STORE,
    raft_server_service::etcd_port::fuzz_target::ALL,
    raft_testkit::fuzz_targets::ALL,
    &[("config_file", config::fuzz_target::config, config::fuzz_target::samples)],
    &[server::TARGET],
];

static SELECTED: OnceLock<Target> = OnceLock::new();

fuzz_target!(
    init: select(),
    |bytes: &[u8]| {
        let (_, target, _) = SELECTED.get().expect("selected before the first input");
        let allocated = allocation_counter::measure(|| target(bytes));
        check_allocated(allocated.bytes_max, bytes.len());
    }
);

/// Selects the target and writes its samples.
fn select() {
    let mut targets = TARGETS.iter().copied().flatten();
    let Ok(wanted) = env::var("RAFT_FUZZ_TARGET") else {
        targets.for_each(|(name, ..)| println!("{name}"));
        process::exit(0);
    };
    let Some(target) = targets.find(|(name, ..)| *name == wanted) else {
        eprintln!("no target {wanted}");
        process::exit(1);
    };
    if let Some(directory) = env::var_os("RAFT_FUZZ_SAMPLES") {
        for (number, sample) in target.2().into_iter().enumerate() {
            let file = Path::new(&directory).join(format!("sample-{number}"));
            fs::write(file, sample).expect("the directory of the samples is writable");
        }
    }
    SELECTED.get_or_init(|| *target);
}
