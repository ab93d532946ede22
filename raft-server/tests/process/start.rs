//! A node during its start.

use std::os::unix::fs::PermissionsExt;

use raft_testkit::preload::PreloadedLibrary;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::cluster::Cluster;
use super::http::get;
use super::program::{finish, program};

/// The recovery of a long log takes minutes. Here the first read of the data blocks, because the
/// file is a pipe without a writer.
#[test]
fn node_serves_probes_and_handles_signals_while_it_opens_its_data() {
    let mut cluster = Cluster::new(1);
    let log = cluster.data_dir(1).join("log");
    std::fs::create_dir_all(&log).unwrap();
    mknodat(CWD, log.join("IDENTITY"), FileType::Fifo, Mode::from_raw_mode(0o600), 0).unwrap();
    // The process exits after this time although the recovery blocks.
    cluster.configure(1, "shutdown_grace = \"200ms\"\n");
    cluster.start(1);
    assert!(get(&cluster, "/livez").starts_with("HTTP/1.1 200"));
    for path in ["/readyz", "/metrics", "/v1/status"] {
        let response = get(&cluster, path);
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
        assert!(response.contains("starting"), "{response}");
    }
    assert_eq!(cluster.terminate(1).code(), Some(0), "{}", cluster.log(1));
    assert!(cluster.log(1).contains("shutting down during the start"), "{}", cluster.log(1));
}

#[test]
fn files_of_a_node_are_closed_to_other_users() {
    let mut cluster = Cluster::led(1);
    let data_dir = cluster.data_dir(1);
    let mode = || std::fs::metadata(&data_dir).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o700);
    cluster.stop();

    // As after `mkdir`, or a start of an earlier release.
    let log = cluster.path("node.log");
    std::fs::write(&log, "").unwrap();
    cluster.configure(1, &format!("log_outputs = [{log:?}]\n"));
    let inner = ["log", "store", "snapshots", "recordings"].map(|name| data_dir.join(name));
    for path in inner.iter().chain([&data_dir, &log]) {
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    }
    cluster.check(1, &[]).expect(0, &["0755. A start closes it", "node.log, and a start gives it"]);
    cluster.start_with(1, false);
    cluster.elected();
    cluster.stop();
    let recordings = inner[3].read_dir().unwrap().map(|it| it.unwrap().path());
    let files = recordings.chain([log, data_dir.join("IDENTITY"), data_dir.clone()]);
    for path in files.chain(inner) {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}

/// As `faketime` does: its clock needs memory before the program begins, and the allocator of the program needs the
/// clock.
#[test]
fn program_runs_with_a_preloaded_library_that_replaces_the_clock() {
    const CLOCK: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <time.h>

static int (*system_clock)(clockid_t, struct timespec *);

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!system_clock) {
        /* The message of the failure needs memory. */
        dlsym(RTLD_NEXT, "a function that does not exist");
        system_clock = dlsym(RTLD_NEXT, "clock_gettime");
    }
    return system_clock(clock, now);
}

__attribute__((constructor)) static void begin(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
}
"#;
    let directory = tempfile::tempdir().unwrap();
    let clock = PreloadedLibrary::compile(directory.path(), "clock", CLOCK).unwrap();
    let mut command = program(&["--version"]);
    clock.load_in(&mut command);
    finish(&mut command).success();
}
