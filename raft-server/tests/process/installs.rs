//! Installations of snapshots that are disturbed: by cut connections, and by SIGKILL at any point.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::LogIndex;
use raft_server::kv::state_machine::{
    KeyRange, KvOptions, KvStateMachine, QueryResultBody, RangeRequest, Revision, Txn, TxnOp,
};
use raft_server::loopback_ports::LoopbackPorts;
use raft_server::loopback_proxy::LoopbackProxies;

use super::cluster::{Cluster, SMALL_LOG};
use super::keys::put_of;
use super::operations::transfer;
use super::poll;
use super::small_logs::{assert_stores_are_equal, follower, leave_behind, metric, started_with};
use crate::runtime::runtime;

/// The limit of the transfers that are cut, in bytes per second.
const RATE: u64 = 1 << 20;
/// What a transfer may send at once, and what is lost of an interrupted one.
const SLACK_BYTES: u64 = 512 << 10;

/// The bytes that a node holds of its first snapshot. Nodes of one release send the files of their database.
pub(super) fn received_bytes(cluster: &Cluster, node: u64) -> u64 {
    let files = std::fs::read_dir(cluster.data_dir(node).join("snapshots/files-0"));
    let files = files.into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
}

/// The offsets from which a node has requested the data of snapshots, according to its log.
fn requested_offsets(cluster: &Cluster, node: u64) -> Vec<u64> {
    let log = cluster.log(node);
    let offsets = log.split("Receive from ").skip(1);
    let digits = |text: &str| text.chars().take_while(char::is_ascii_digit).collect::<String>();
    offsets.map(|text| digits(text).parse().unwrap()).collect()
}

/// The connections between the servers are lost during a transfer, and the follower restarts.
#[test]
fn cut_transfer_continues_at_its_offset_and_no_part_is_installed() {
    let runtime = runtime();
    let reserved = LoopbackPorts::reserve(3, 0).unwrap();
    let listens: Vec<SocketAddr> = reserved.udp().collect();
    let listens = |node: u64| listens[usize::try_from(node).unwrap() - 1];
    let mut cluster = Cluster::started_with_each(3, |node| {
        let listen = listens(node);
        format!("{SMALL_LOG}listen_peer = \"{listen}\"\nsnapshot_bytes_per_second = {RATE}\n")
    });
    let routes: Vec<_> =
        cluster.ids().map(|node| (cluster.ports(node).peer, listens(node))).collect();
    let proxies = runtime.block_on(LoopbackProxies::start(&routes)).unwrap();
    let (away, last) = leave_behind(&mut cluster);

    let started = Instant::now();
    cluster.start(away);
    let received = poll::until_blocking(
        || Some(received_bytes(&cluster, away)).filter(|&bytes| bytes > RATE),
        || format!("no snapshot arrives: {}", cluster.log(away)),
    );
    let least = Duration::from_millis((received - SLACK_BYTES) * 1000 / RATE);
    assert!(started.elapsed() >= least, "{received} bytes took {:?}", started.elapsed());
    let place = usize::try_from(away).unwrap() - 1;
    proxies.cut(place, true);
    let logs = || {
        cluster.ids().filter(|&node| node != away).map(|node| cluster.log(node)).collect::<String>()
    };
    poll::until_contains(logs, "the transfer of a snapshot has ended: broken");

    cluster.kill(away);
    cluster.start(away);
    let cut = cluster.status(away);
    assert!(cut.last_log.index <= last, "{cut:?}");
    assert_eq!(metric(&cluster, away, "raft_snapshots_restored_total"), 0);

    proxies.cut(place, false);
    cluster.until_settled([away]);
    poll::until_equal(|| metric(&cluster, away, "raft_snapshots_restored_total"), &1);
    let offsets = requested_offsets(&cluster, away);
    assert_eq!(offsets.first(), Some(&0));
    let resumed = *offsets.last().unwrap();
    assert!(resumed + SLACK_BYTES >= received, "{resumed} of {received} bytes were kept");
    assert_stores_are_equal(&mut cluster);
}

/// Rounds without `INSTALL_LOOP_ROUNDS`.
const ROUNDS_DEFAULT: usize = 8;
/// Keys that always have the same value.
const KEYS: usize = 32;
const VALUE_BYTES: usize = 8 << 10;
/// What a node logs in the course of an installation. A round begins at its start, or at one of
/// these, and ends a random time later.
const POINTS: [&str; 5] = [
    "",
    "snapshot offered",
    "snapshot received",
    "restoring the state machine",
    "state machine restored",
];
const LATER_MAX: Duration = Duration::from_millis(40);

/// Sets all keys to one number, in one transaction.
fn set_all(cluster: &Cluster, number: usize) {
    let put = |key| {
        let value = format!("{number:0VALUE_BYTES$}");
        TxnOp::Put(put_of(format!("key {key:02}"), value))
    };
    let then = (0..KEYS).map(put).collect();
    let txn = Txn { compare: Vec::new(), then, otherwise: Vec::new() };
    cluster.call(async |client| client.txn(txn).await).unwrap();
}

/// The number that all keys of a killed node have. Zero for an empty store: the node had all of its
/// writes in memory and in its log.
fn number_at(cluster: &Cluster, node: u64) -> usize {
    let store = cluster.data_dir(node).join("store");
    let machine =
        KvStateMachine::open(&store, cluster.identity(node), &KvOptions::default()).unwrap();
    let found = machine.reader().range(&RangeRequest::new(KeyRange::all())).unwrap();
    let QueryResultBody::Range(range) = found.body else { panic!("{found:?}") };
    let values: Vec<&Bytes> = range.kvs.iter().map(|kv| &kv.value).collect();
    if found.revision == Revision(0) {
        return 0;
    }
    assert_eq!(values.len(), KEYS, "keys are missing at revision {}", found.revision);
    assert!(values.iter().all(|value| *value == values[0]), "values of several states");
    std::str::from_utf8(values[0]).unwrap().parse().unwrap()
}

/// A crash leaves the old or the new state of the store, which the next start continues.
#[test]
fn kill_at_any_point_of_an_installation_leaves_no_mixture() {
    let rounds = std::env::var("INSTALL_LOOP_ROUNDS").ok();
    let rounds = rounds.map_or(ROUNDS_DEFAULT, |rounds| rounds.parse().unwrap());
    let seed = std::env::var("INSTALL_LOOP_SEED").ok().and_then(|seed| seed.parse().ok());
    let seed = seed.unwrap_or_else(|| fastrand::u64(..));
    println!("install loop: INSTALL_LOOP_SEED={seed}");
    let mut rng = fastrand::Rng::with_seed(seed);
    // Each round needs a snapshot of its own: entries are not kept for the one before.
    let mut cluster = started_with("compaction_snapshot_bytes = \"64KiB\"\n");
    set_all(&cluster, 0);
    let away = follower(&cluster);
    cluster.until_settled([away]);
    let mut last = cluster.status(away).last_log.index;
    cluster.kill(away);
    let (mut newest, mut held) = (0, number_at(&cluster, away));
    for round in 0..rounds {
        for _ in 0..4 {
            newest += 1;
            set_all(&cluster, newest);
        }
        last = compact_after(&cluster, last);
        let logged = cluster.log(away).len();
        cluster.start(away);
        let random = POINTS[rng.usize(..POINTS.len())];
        let point = POINTS.get(round).copied().unwrap_or(random);
        poll::until_contains(|| cluster.log(away).split_off(logged), point);
        poll::random_moment(&mut rng, LATER_MAX);
        cluster.kill(away);
        let found = number_at(&cluster, away);
        println!("round {round}: killed after `{point}`, {held} became {found} of {newest}");
        assert!((held..=newest).contains(&found), "the store went back from {held} to {found}");
        held = found;
    }
    cluster.start(away);
    assert_stores_are_equal(&mut cluster);
}

/// Compacts the log of the leader past an entry. Returns its last one. Another node leads before: a leader
/// keeps the log for a node that was installing its snapshot.
fn compact_after(cluster: &Cluster, index: LogIndex) -> LogIndex {
    cluster.call(async |client| transfer(client, None).await);
    let leader = cluster.elected();
    let first =
        cluster.call(async |client| client.compact_log(&cluster.endpoint(leader)).await).unwrap();
    assert!(first > index.next(), "the log begins at {first}");
    cluster.status(leader).last_log.index
}
