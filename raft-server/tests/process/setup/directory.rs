//! A directory that `init` has written, and its nodes.

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use bench_kit::Process;
use raft_server::loopback_ports::LoopbackPorts;
use rustls::{ClientConnection, StreamOwned};
use serde_json::Value;
use tempfile::TempDir;

use crate::http_text::{exchange, request_to};
use crate::process::cluster::capture;
use crate::process::poll::{PATIENCE, until_contains};
use crate::process::program::{Finished, finish, program};
use crate::process::tls_files::{builder, presenting, roots};

/// Commands run in it. Dropping it kills the nodes.
pub(super) struct Directory {
    /// They are dropped before their directory.
    nodes: Vec<Process>,
    root: TempDir,
    ports: LoopbackPorts,
}

impl Directory {
    /// Runs `init` with free ports, that for clients of etcd included.
    pub(super) fn init(flags: &str) -> Self {
        let ports = LoopbackPorts::reserve(2, 1).unwrap();
        let udp: Vec<u16> = ports.udp().map(|address| address.port()).collect();
        let directory = Self { root: tempfile::tempdir().unwrap(), ports, nodes: Vec::new() };
        directory.succeed(&format!(
            "init --out . --data-dir data --http off --peer-port {} --client-port {} --etcd-port {} {flags}",
            udp[0],
            udp[1],
            directory.etcd().port()
        ));
        directory
    }

    fn etcd(&self) -> SocketAddr {
        self.ports.tcp().next().unwrap()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    /// Writes a file with the contents of others, one after the other. It may be one of them.
    pub(super) fn join(&self, name: &str, parts: &[&str]) {
        self.write(name, &parts.iter().map(|part| self.read(part)).collect::<String>());
    }

    fn command(&self, line: &str) -> Command {
        let mut command = program(&[]);
        command.args(line.split_whitespace()).current_dir(self.root.path());
        command.env("RAFT_CLIENT", "admin/client.toml");
        command
    }

    pub(super) fn run(&self, line: &str) -> Finished {
        finish(&mut self.command(line))
    }

    #[track_caller]
    pub(super) fn succeed(&self, line: &str) -> String {
        self.run(line).success()
    }

    /// Runs a command that must fail for this reason.
    pub(super) fn fail(&self, line: &str, reason: &str) {
        let failed = self.run(line);
        assert!(failed.code != Some(0) && failed.printed().contains(reason), "{failed:?}");
    }

    pub(super) fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --output json")).json()
    }

    /// Starts a node for the first time.
    pub(super) fn start(&mut self, node: u64) {
        self.serve(node, "--bootstrap");
    }

    pub(super) fn serve(&mut self, node: u64, flags: &str) {
        let mut serve = self.command(&format!("serve {flags} --config node-{node}/node.toml"));
        let log = capture(&self.path(&format!("node-{node}.log")));
        self.nodes.push(Process::start(serve.stderr(log)).unwrap());
    }

    pub(super) fn until_logged(&self, node: u64, text: &str) {
        until_contains(|| self.read(&format!("node-{node}.log")), text);
    }

    /// The metrics at the port for clients of etcd of the node at 127.0.0.1, for the holder of `STEM.pem`; empty if
    /// the node refuses it. The host in the certificate of the node is checked.
    pub(super) fn metrics_for(&self, stem: &str) -> String {
        self.at_etcd_port(stem, "GET /metrics", "")
    }

    /// The same for any request.
    pub(super) fn at_etcd_port(&self, stem: &str, line: &str, body: &str) -> String {
        let config = builder(rustls::DEFAULT_VERSIONS)
            .with_root_certificates(roots(&self.path("authority/ca.pem")));
        let config = presenting(config, Some(self.path(stem)));
        let tls = ClientConnection::new(Arc::new(config), self.etcd().ip().into()).unwrap();
        let socket = TcpStream::connect(self.etcd()).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        exchange(StreamOwned::new(tls, socket), &request_to("127.0.0.1", line, &[], body))
    }
}
