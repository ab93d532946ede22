//! The hosts, as child processes.

use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raft_core::NodeId;
use raft_server_node::BoxError;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::layout::Layout;
use crate::output::READY;

const START_TIME_MAX: Duration = Duration::from_secs(30);

/// A host that gets SIGKILL when this is dropped. If the demo is killed, the host exits at the end of its input.
pub(super) struct Process(Child);

impl Process {
    /// Returns when the host serves clients. `last` are its last arguments.
    pub(super) async fn start(
        layout: &Layout,
        node: NodeId,
        last: &[&str],
    ) -> Result<Self, BoxError> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("host").arg(&layout.directory).args([layout.ip.to_string(), node.to_string()]);
        command.args(last);
        let mut process = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        let output = BufReader::new(process.0.stdout.take().expect("the output is a pipe"));
        match timeout(START_TIME_MAX, spawn_blocking(|| output.lines().next())).await {
            Ok(Ok(Some(Ok(line)))) if line == READY => Ok(process),
            _ => Err(format!("host {node} has not started").into()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // These fail only if the process has ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A loopback address made of the process id. Demos that run at the same time then share no port, and a killed host finds
/// its ports free. Only Linux has all of 127.0.0.0/8.
pub(super) fn own_loopback_address() -> IpAddr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let own = Ipv4Addr::new(127, 128 | high, middle, low);
    if cfg!(target_os = "linux") { own } else { Ipv4Addr::LOCALHOST }.into()
}
