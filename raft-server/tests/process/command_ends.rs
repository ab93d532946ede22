//! What commands leave behind when they end, and what they wait for.

#![cfg(target_os = "linux")]

use raft_testkit::preload::PreloadedLibrary;

use super::cluster::Cluster;
use super::program::finish;

/// Delays each lookup of a name.
const SLOW_LOOKUP: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <poll.h>

typedef int (*lookup)(const char *, const char *, const struct addrinfo *, struct addrinfo **);

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    poll(0, 0, SECONDS * 1000);
    return ((lookup)dlsym(RTLD_NEXT, "getaddrinfo"))(host, service, hints, found);
}
"#;

/// Runs a command while lookups take so long. It must succeed, and end in time.
fn succeed_with_slow_lookups(cluster: &Cluster, seconds: u32, arguments: &[&str]) {
    let source = format!("#define SECONDS {seconds}{SLOW_LOOKUP}");
    let library = PreloadedLibrary::compile(&cluster.path(""), "slow_lookup", &source).unwrap();
    let mut command = cluster.command(arguments);
    library.load_in(&mut command);
    finish(&mut command).success();
}

/// A node with one place keeps that of a client that has vanished for 10 seconds.
#[test]
fn next_command_gets_the_connection_of_the_one_before() {
    let cluster = Cluster::started_with(1, "limit_connections = 1\n");
    cluster.succeed(&["put", "a", "1", "--timeout", "20"]);
    for _ in 0..3 {
        cluster.succeed(&["get", "a"]);
    }
}

/// An attempt to connect ends after 2 seconds. The next one uses what the lookup has found meanwhile.
#[test]
fn command_succeeds_although_lookups_of_names_take_longer_than_its_attempts() {
    let cluster = Cluster::started(1);
    cluster.succeed(&["put", "a", "1", "--timeout", "20"]);
    let endpoint = format!("localhost:{}", cluster.ports(1).client.port());
    let arguments = ["get", "a", "--endpoints", &endpoint, "--timeout", "15"];
    succeed_with_slow_lookups(&cluster, 3, &arguments);
}

#[test]
fn command_with_a_result_does_not_wait_for_a_lookup() {
    let cluster = Cluster::started(1);
    cluster.succeed(&["put", "a", "1", "--timeout", "20"]);
    let client = cluster.ports(1).client;
    let endpoints = format!("{client},localhost:{}", client.port());
    let arguments = ["status", "--endpoints", &endpoints, "--timeout", "5"];
    succeed_with_slow_lookups(&cluster, 3600, &arguments);
}
