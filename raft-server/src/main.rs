//! The `raft-server` command.

use std::process::ExitCode;

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    start_node_with_purge_delay();
    raft_server_cli::run()
}

/// By default the allocator returns freed memory to the system after 10 ms, and each copy of a large value then takes
/// page faults. It reads its options before `main`, so the process of a node replaces itself with one that has the
/// variable. If that is not possible, it continues without.
#[cfg(target_os = "linux")]
fn start_node_with_purge_delay() {
    use std::env;
    use std::fs::canonicalize;
    use std::os::unix::process::CommandExt;
    use std::path::PathBuf;

    const VARIABLE: &str = "MIMALLOC_PURGE_DELAY";
    const MILLISECONDS: &str = "1000";

    let mut arguments = env::args_os().peekable();
    let name = PathBuf::from(arguments.next().unwrap_or_default());
    let is_node =
        name.ends_with("etcd") || arguments.peek().is_some_and(|it| it == "serve" || it == "etcd");
    if !is_node || env::var_os(VARIABLE).is_some() {
        return;
    }
    // Unlike `/proc/self/exe`, this names an emulator that runs the program, and that would not run the next one.
    let Ok(running) = canonicalize("/proc/thread-self/exe") else { return };
    // The process keeps the name of a link through which it was started.
    let directories = env::var_os("PATH").unwrap_or_default();
    let mut paths = env::split_paths(&directories).chain([".".into()]).map(|it| it.join(&name));
    if let Some(path) = paths.find(|path| canonicalize(path).is_ok_and(|it| it == running)) {
        let mut command = std::process::Command::new(path);
        let _ = command.arg0(name).args(arguments).env(VARIABLE, MILLISECONDS).exec();
    }
}
