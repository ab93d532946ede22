//! A node as a service: what it tells systemd, and what it makes of the limits that it is given.

use std::fs;
use std::net::UdpSocket;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use bench_kit::Process;
use rustix::process::Signal;

use super::cluster::{BINARY, Cluster, capture};
use super::poll::{self, PATIENCE};

/// Node 1 of a cluster, and the socket in the place of systemd's. Dropping this kills the node.
struct Service {
    process: Process,
    socket: UnixDatagram,
}

impl Service {
    /// Starts the node with the soft limit of open files that systemd sets by default.
    fn start(cluster: &Cluster) -> Self {
        let socket = UnixDatagram::bind(cluster.path("notify")).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let script = "ulimit -Sn 1024 && exec \"$0\" serve --bootstrap --config \"$1\"";
        let mut command = Command::new("sh");
        command.args(["-c", script, BINARY]).arg(cluster.config(1)).stdin(Stdio::null());
        command.env("NOTIFY_SOCKET", cluster.path("notify"));
        let process = Process::start(command.stderr(capture(&cluster.path("node-1.log")))).unwrap();
        Self { process, socket }
    }

    fn next(&self) -> String {
        let mut message = [0; 512];
        let length = self.socket.recv(&mut message).expect("a further notification");
        String::from_utf8(message[..length].to_vec()).unwrap()
    }

    /// The next notification with one of these parts.
    fn until(&self, parts: &[&str]) -> String {
        let mut messages = (0..100).map(|_| self.next());
        messages.find(|message| parts.iter().any(|part| message.contains(part))).unwrap()
    }
}

/// Otherwise `systemctl start` on the first machine would wait for the last one.
#[test]
fn node_is_ready_without_a_leader_and_reports_its_leader_and_its_shutdown() {
    let mut cluster = Cluster::new(2);
    let mut service = Service::start(&cluster);
    let ready = service.until(&["READY=1"]);
    assert_eq!(ready, "READY=1\nSTATUS=node 1 knows no leader in term 0\n");
    assert!(UdpSocket::bind(cluster.ports(1).client).is_err(), "the node has bound its port");

    cluster.start(2);
    service.until(&["STATUS=node 1 leads in term", "STATUS=node 1 follows node 2 in term"]);

    service.process.signal(Signal::TERM);
    assert!(service.until(&["STOPPING=1"]).contains("EXTEND_TIMEOUT_USEC=75000000\n"));
    assert!(poll::ended(&mut service.process).success(), "{}", cluster.log(1));
}

#[test]
fn node_whose_port_is_in_use_is_never_ready() {
    let cluster = Cluster::new(1);
    let _taken = UdpSocket::bind(cluster.ports(1).client).unwrap();
    let mut service = Service::start(&cluster);
    assert_eq!(poll::ended(&mut service.process).code(), Some(69));
    service.socket.set_nonblocking(true).unwrap();
    let mut message = [0; 512];
    while let Ok(length) = service.socket.recv(&mut message) {
        assert!(!String::from_utf8_lossy(&message[..length]).contains("READY"));
    }
}

#[test]
fn long_start_extends_its_time_limit_again_and_again() {
    let cluster = Cluster::new(1);
    fs::create_dir(cluster.data_dir(1)).unwrap();
    // A pipe without a writer blocks its reader, as a slow disk does.
    let pipe = cluster.data_dir(1).join("IDENTITY");
    assert!(Command::new("mkfifo").arg(pipe).status().unwrap().success());
    let service = Service::start(&cluster);
    for message in [service.next(), service.next()] {
        assert!(message.starts_with("STATUS=opening the data directory"), "{message}");
        assert!(message.ends_with("EXTEND_TIMEOUT_USEC=60000000\n"), "{message}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn soft_limit_of_open_files_is_raised_to_the_hard_one() {
    let cluster = Cluster::new(1);
    let service = Service::start(&cluster);
    service.until(&["READY=1"]);
    let limits = fs::read_to_string(format!("/proc/{}/limits", service.process.id())).unwrap();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    let words: Vec<&str> = line.split_whitespace().collect();
    assert_eq!(words[0], words[1], "{line}");
}
