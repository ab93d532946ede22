//! A node as a service: what it tells systemd, and what it makes of the limits that it is given.

use std::fs;
use std::net::UdpSocket;

use rustix::process::Signal;

use super::cluster::Cluster;
use super::notifications::Notifications;
use super::program::{command_of, finish, shell};

/// Starts node 1 with the soft limit of open files that systemd sets by default.
fn start_service(cluster: &mut Cluster) -> Notifications {
    let systemd = Notifications::bind(&cluster.path("notify"));
    let mut command = shell("ulimit -Sn 1024 && exec \"$0\" serve --bootstrap --config \"$1\"");
    command.arg(cluster.config(1)).env("NOTIFY_SOCKET", cluster.path("notify"));
    cluster.spawn(1, &mut command);
    systemd
}

/// Otherwise `systemctl start` on the first machine would wait for the last one.
#[test]
fn node_is_ready_without_a_leader_and_reports_its_leader_and_its_shutdown() {
    let mut cluster = Cluster::new(2);
    let systemd = start_service(&mut cluster);
    let ready = systemd.until(|it| it.contains("READY=1"));
    assert_eq!(ready, "READY=1\nSTATUS=node 1 knows no leader in term 0\n");
    assert!(UdpSocket::bind(cluster.ports(1).client).is_err(), "the node has bound its port");

    cluster.start(2);
    let states = ["STATUS=node 1 leads in term", "STATUS=node 1 follows node 2 in term"];
    systemd.until(|it| states.iter().any(|state| it.contains(state)));

    cluster.signal(1, Signal::TERM);
    assert!(
        systemd.until(|it| it.contains("STOPPING=1")).contains("EXTEND_TIMEOUT_USEC=75000000\n")
    );
    assert!(cluster.ended(1).success(), "{}", cluster.log(1));
}

#[test]
fn node_whose_port_is_in_use_is_never_ready() {
    let mut cluster = Cluster::new(1);
    let _taken = UdpSocket::bind(cluster.ports(1).client).unwrap();
    let systemd = start_service(&mut cluster);
    assert_eq!(cluster.ended(1).code(), Some(69));
    assert!(!systemd.rest().contains("READY"));
}

#[test]
fn long_start_extends_its_time_limit_again_and_again() {
    let mut cluster = Cluster::new(1);
    fs::create_dir(cluster.data_dir(1)).unwrap();
    // A pipe without a writer blocks its reader, as a slow disk does.
    let pipe = cluster.data_dir(1).join("IDENTITY");
    finish(command_of("mkfifo", &[]).arg(pipe)).success();
    let systemd = start_service(&mut cluster);
    for message in [systemd.next(), systemd.next()] {
        assert!(message.starts_with("STATUS=opening the data directory"), "{message}");
        assert!(message.ends_with("EXTEND_TIMEOUT_USEC=60000000\n"), "{message}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn soft_limit_of_open_files_is_raised_to_the_hard_one() {
    let mut cluster = Cluster::new(1);
    let systemd = start_service(&mut cluster);
    systemd.until(|it| it.contains("READY=1"));
    let limits = fs::read_to_string(format!("/proc/{}/limits", cluster.pid(1))).unwrap();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    let words: Vec<&str> = line.split_whitespace().collect();
    assert_eq!(words[0], words[1], "{line}");
}
