//! Nodes lose what their stores had in memory, while rights are granted and revoked. Clients of both ports read and
//! watch from the moment of the start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use raft_core::{NodeId, Prng};
use raft_server_client::{self as native, Client};
use raft_server_fixtures::etcd_requests::{creation, put};
use raft_server_protocol::commands::{self, KeyRange};
use raft_server_protocol::wire::{self, Consistency};
use raft_server_service::service::Services;
use raft_server_store::etcd_types::etcd::{
    Permission, RangeRequest, RoleRevokePermissionRequest, WatchCreateRequest, WatchResponse,
};
use raft_server_store::etcd_types::store::auth_change::Change;
use raft_server_store::etcd_types::{Code, Error};

use super::cluster::{Cluster, with_cluster};
use super::identities::{TESTER, enabling_rights, grant_permission, user};
use super::nodes::{Nodes, client_ip, node_ip};
use super::situations::{Situations, run_seeds};
use super::virtual_time::pass;

const SEEDS_DEFAULT: u64 = 3;
/// In each round the reader gets or loses the right to one of the secrets.
const ROUNDS: u64 = 4;
const SECRETS: [&str; 2] = ["secret/1", "secret/2"];
/// The key that the reader may always read.
const WRITTEN: &str = "written";
const PAUSE: Duration = Duration::from_millis(10);
const WAYS: [Way; 4] = [Way::EtcdRead, Way::EtcdWatch, Way::NativeRead, Way::NativeWatch];
const SITUATIONS: [&str; 11] = [
    "grant",
    "revocation",
    "store that is behind while its ports are open",
    "EtcdRead served",
    "EtcdRead denied",
    "EtcdWatch served",
    "EtcdWatch denied",
    "NativeRead served",
    "NativeRead denied",
    "NativeWatch served",
    "NativeWatch denied",
];

#[derive(Clone, Copy, Debug)]
enum Way {
    EtcdRead,
    EtcdWatch,
    NativeRead,
    NativeWatch,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Answer {
    /// At this revision.
    Served(i64),
    Denied,
}

/// What holds before a power failure.
struct Before {
    /// The keys for which a node has shown the latest rights, and whether it has served them.
    rights: BTreeMap<(NodeId, &'static str), bool>,
    /// Every node has applied this revision, and has stored that it is committed.
    committed: i64,
    acknowledged: i64,
}

/// The reader at both ports of one node.
struct Reader<'a> {
    nodes: &'a Nodes,
    node: NodeId,
    client: Client,
}

#[test]
fn rights_and_reads_never_go_back_and_a_watch_from_now_gets_nothing_old() {
    run_seeds(SEEDS_DEFAULT, &SITUATIONS, |seed, situations| {
        with_cluster(seed, async |cluster, _| {
            let (nodes, prng) = (&cluster.nodes, &mut Prng::new(seed));
            let mut granted = BTreeSet::from([WRITTEN, SECRETS[0]]);
            for step in enabling_rights(granted.iter().copied().map(reading)) {
                change(nodes, step).await;
            }
            for _ in 0..ROUNDS {
                let before = write_and_change_rights(cluster, prng, &mut granted, situations).await;
                let all = prng.one_in(2);
                let failing = if all { nodes.ids() } else { vec![NodeId(1 + prng.below(3))] };
                failing.iter().for_each(|node| nodes.fail_power(*node));
                let restart = |node| restart(cluster, node, &before, situations);
                join_all(failing.into_iter().map(restart)).await;
            }
        });
    });
}

async fn write_and_change_rights(
    cluster: &Cluster,
    prng: &mut Prng,
    granted: &mut BTreeSet<&'static str>,
    situations: &Situations,
) -> Before {
    let (nodes, key) = (&*cluster.nodes, *prng.pick(&SECRETS));
    let mut toggle = async || {
        let is_revoked = granted.remove(key);
        granted.extend((!is_revoked).then_some(key));
        let toggled = if is_revoked { revoke(key) } else { grant_permission(TESTER, reading(key)) };
        change(nodes, toggled).await;
        situations.count(if is_revoked { "revocation" } else { "grant" });
    };
    // A change of rights writes the store to its files, so only later writes are lost.
    let is_last = prng.one_in(2);
    write(nodes).await;
    nodes.agree().await;
    if !is_last {
        toggle().await;
    }
    let mut committed = 0;
    for _ in 0..=prng.below(30) {
        committed = write(nodes).await;
    }
    nodes.agree().await;
    // A commit index is stored with the next entries.
    let acknowledged = write(nodes).await;
    nodes.agree().await;
    if is_last {
        toggle().await;
    }
    pass(cluster.shared.millis(0..100)).await;
    let mut rights = BTreeMap::new();
    for node in nodes.ids() {
        for key in [WRITTEN, SECRETS[0], SECRETS[1]] {
            let is_served = etcd_read(nodes, node, key).await.map(|it| it != Answer::Denied);
            if is_served == Some(granted.contains(key)) {
                rights.insert((node, key), granted.contains(key));
            }
        }
    }
    Before { rights, committed, acknowledged }
}

async fn restart(cluster: &Cluster, node: NodeId, before: &Before, situations: &Situations) {
    let Cluster { nodes, shared, .. } = cluster;
    // The first one may be without a quorum for longer than it waits for a leader.
    pass(shared.millis(100..6_000)).await;
    nodes.start(node).await;
    // Otherwise the log is applied before a client has connected.
    if !shared.one_in(4) {
        nodes.slow_down_apply(node, shared.millis(100..2_000));
    }
    let reader = &Reader::new(cluster, node);
    let rights = before.rights.iter().filter(|((at, _), _)| *at == node);
    let probes = rights.flat_map(|((_, key), is_granted)| WAYS.map(|way| (way, *key, *is_granted)));
    let probes = probes.map(async |(way, key, is_granted)| {
        let answer = reader.first_answer(way, key).await;
        let is_right = match answer {
            Answer::Served(revision) => is_granted && revision >= before.committed,
            Answer::Denied => !is_granted,
        };
        assert!(is_right, "{way:?} of {key} at node {node}: {answer:?}, {}", before.committed);
        situations.count(format!("{way:?} {}", if is_granted { "served" } else { "denied" }));
    });
    let lag = async {
        pass(5 * PAUSE).await;
        if nodes.reader(node).unwrap().revision().field() < before.committed {
            situations.count("store that is behind while its ports are open");
        }
    };
    let (_, (), etcd, native) =
        tokio::join!(join_all(probes), lag, reader.first_etcd_event(), reader.first_native_event());
    assert!(etcd > before.acknowledged, "an event of revision {etcd} in etcd's API");
    assert!(native > before.acknowledged, "a native event of revision {native}");
}

impl<'a> Reader<'a> {
    /// Its native client cannot turn to another node.
    fn new(cluster: &'a Cluster, node: NodeId) -> Self {
        let number = u8::try_from(node.get()).unwrap();
        for other in cluster.nodes.ids().into_iter().filter(|other| *other != node) {
            cluster.network.cut(client_ip(number), node_ip(other));
        }
        Self { nodes: &cluster.nodes, node, client: cluster.client(number, node) }
    }

    /// Asks again for as long as the node is unavailable.
    async fn first_answer(&self, way: Way, key: &'static str) -> Answer {
        loop {
            let answer = match way {
                Way::EtcdRead => etcd_read(self.nodes, self.node, key).await,
                Way::EtcdWatch => self.etcd_watch(key).await.map(|(answer, _)| answer),
                Way::NativeRead => {
                    let request = commands::RangeRequest::new(KeyRange::Key(key.into()));
                    let read = self.client.range(request, Consistency::Serializable).await;
                    native_answer(read.map(|read| read.revision.field()))
                }
                Way::NativeWatch => {
                    let watch = self.native_watch(key).await;
                    native_answer(watch.map(|watch| watch.next_revision().previous().field()))
                }
            };
            if let Some(answer) = answer {
                return answer;
            }
            pass(PAUSE).await;
        }
    }

    /// The revision of the first event of a watch from now.
    async fn first_etcd_event(&self) -> i64 {
        loop {
            if let Some((answer, mut responses)) = self.etcd_watch(WRITTEN).await {
                assert_ne!(answer, Answer::Denied);
                write(self.nodes).await;
                let response = responses.next().await.unwrap().unwrap();
                return response.events[0].kv.as_ref().unwrap().mod_revision;
            }
            pass(PAUSE).await;
        }
    }

    async fn first_native_event(&self) -> i64 {
        loop {
            match self.native_watch(WRITTEN).await {
                Ok(mut watch) => {
                    write(self.nodes).await;
                    return watch.next().await.unwrap()[0].kv.mod_revision.field();
                }
                Err(error) => assert_eq!(native_answer(Err(error)), None),
            }
        }
    }

    async fn native_watch(&self, key: &'static str) -> Result<native::Watch, native::Error> {
        self.client.watch(wire::WatchRequest::new(KeyRange::Key(key.into()))).await
    }

    /// `None` if the node is unavailable.
    async fn etcd_watch(
        &self,
        key: &'static str,
    ) -> Option<(Answer, BoxStream<'static, Result<WatchResponse, Error>>)> {
        let request = creation(WatchCreateRequest { key: key.into(), ..Default::default() });
        let watch =
            async |it: Services| it.watch(user(TESTER), stream::iter([Ok(request)])).boxed();
        let mut responses = self.nodes.call(self.node, watch).await.unwrap();
        let answer = match responses.next().await.unwrap() {
            Ok(it) if !it.canceled => Answer::Served(it.header.unwrap().revision),
            Ok(it) if it.cancel_reason.ends_with(Error::PERMISSION_DENIED.text()) => Answer::Denied,
            Ok(it) if it.cancel_reason.contains("code = Unavailable") => return None,
            Err(error) if error.code() == Code::Unavailable => return None,
            other => panic!("{other:?}"),
        };
        Some((answer, responses))
    }
}

/// `None` if the node is unavailable.
async fn etcd_read(nodes: &Nodes, node: NodeId, key: &'static str) -> Option<Answer> {
    let range = RangeRequest { key: key.into(), serializable: true, ..Default::default() };
    match nodes.call(node, async |it| it.range(&user(TESTER), range).await).await.unwrap() {
        Ok((response, _)) => Some(Answer::Served(response.header.unwrap().revision)),
        Err(error) if error == Error::PERMISSION_DENIED => Some(Answer::Denied),
        Err(error) if error.code() == Code::Unavailable => None,
        Err(error) => panic!("{error}"),
    }
}

/// `None` if the node is unavailable.
fn native_answer(revision: Result<i64, native::Error>) -> Option<Answer> {
    match revision {
        Ok(revision) => Some(Answer::Served(revision)),
        Err(native::Error::Invalid { .. }) => Some(Answer::Denied),
        Err(native::Error::Unavailable { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

fn reading(key: &'static str) -> Permission {
    Permission { key: key.into(), ..Default::default() }
}

fn revoke(key: &'static str) -> Change {
    let (role, key) = (TESTER.into(), key.into());
    Change::RevokePermission(RoleRevokePermissionRequest { role, key, ..Default::default() })
}

async fn change(nodes: &Nodes, change: Change) {
    let change = async |it: Services| it.change_auth(&user("root"), change).await;
    nodes.call(NodeId(1), change).await.unwrap().unwrap();
}

/// Returns the revision of a put, once there is a quorum.
async fn write(nodes: &Nodes) -> i64 {
    for node in nodes.ids().into_iter().cycle() {
        let written =
            nodes.call(node, async |it| it.put(&user("root"), put(WRITTEN, "")).await).await;
        if let Some(Ok(written)) = written {
            return written.header.unwrap().revision;
        }
        pass(PAUSE).await;
    }
    unreachable!("the nodes are tried again and again")
}
