//! A directory that `init` has written, and its nodes.

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;

use bench_kit::Process;
use raft_server::loopback_ports::LoopbackPorts;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tempfile::TempDir;

use crate::http_text::{exchange, request_to};
use crate::process::cluster::{BINARY, capture};
use crate::process::poll::{PATIENCE, until_blocking};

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

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(BINARY);
        command.args(line.split_whitespace()).current_dir(self.root.path()).stdin(Stdio::null());
        command.env("RAFT_CLIENT", "admin/client.toml");
        command
    }

    /// The exit code, stdout and stderr of a command.
    pub(super) fn run(&self, line: &str) -> (Option<i32>, String, String) {
        let output = self.command(line).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code(), text(output.stdout), text(output.stderr))
    }

    pub(super) fn succeed(&self, line: &str) -> String {
        let (code, stdout, stderr) = self.run(line);
        assert_eq!(code, Some(0), "{line}: {stderr}");
        stdout
    }

    /// Runs a command that must fail for this reason.
    pub(super) fn fail(&self, line: &str, reason: &str) {
        let (code, stdout, stderr) = self.run(line);
        let text = stdout + &stderr;
        assert!(code != Some(0) && text.contains(reason), "{line}: {code:?}: {text}");
    }

    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.succeed(&format!("{line} --output json"))).unwrap()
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
        let log = || self.read(&format!("node-{node}.log"));
        until_blocking(
            || log().contains(text).then_some(()),
            || format!("no `{text}` in {}", log()),
        );
    }

    /// The metrics at the port for clients of etcd of the node at 127.0.0.1, for the holder of `STEM.pem`; empty if
    /// the node refuses it. The host in the certificate of the node is checked.
    pub(super) fn metrics_for(&self, stem: &str) -> String {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.path("authority/ca.pem")).unwrap()).unwrap();
        let chain = CertificateDer::pem_file_iter(self.path(&format!("{stem}.pem"))).unwrap();
        let key = PrivateKeyDer::from_pem_file(self.path(&format!("{stem}.key"))).unwrap();
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_root_certificates(roots)
                .with_client_auth_cert(chain.map(Result::unwrap).collect(), key)
                .unwrap();
        let tls = ClientConnection::new(Arc::new(config), self.etcd().ip().into()).unwrap();
        let socket = TcpStream::connect(self.etcd()).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        exchange(StreamOwned::new(tls, socket), &request_to("127.0.0.1", "GET /metrics", &[], ""))
    }
}
