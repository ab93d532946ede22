//! The start with an empty data directory. The variables of `etcdctl member add` hold no id, so the members are asked.

use std::cmp::Reverse;
use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::{OptionFuture, join_all};
use raft_core::Identity;
use raft_server_daemon::server::{answer_probes, ask_for_members};
use raft_server_node::has_other_token;
use raft_server_operations::config::{Config, Settings};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::process::supervisor;
use raft_server_operations::server::bootstrap_request;
use raft_server_operations::terminal::stderr::note;
use raft_storage::data_directory;
use raft_transport_quic::{ClusterMember, ClusterMembers};

use super::election::Statement;
use super::place::{Initial, Listed, Place, member};
use super::url::Url;

/// How long the question is repeated. The member that responds may not have the new one in its log yet.
const TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit of one question, and the pause after it.
const QUESTION_TIME_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(250);
/// The time limit of the one question before a start for which the other members need not run yet.
const FIRST_QUESTION_TIME_MAX: Duration = Duration::from_secs(2);
const ANEW: &str = "To begin another cluster, first stop all members of this one";

/// The place of a member with the state `new`. That flag stays in a deployment, also after a member has lost its
/// data. A new data directory would have an id that the cluster never admits, even after `member add`.
pub(super) fn begin(listed: &Listed, token: &str, settings: &Settings) -> Result<Place, Failure> {
    let (first, addresses) = (Place::first(listed, token), others(listed));
    // One question at all addresses has no result if they lead to two clusters.
    let questions =
        addresses.chunks(1).map(|it| ask_for_members(settings, it, FIRST_QUESTION_TIME_MAX));
    let mut found: Vec<_> = wait_for(join_all(questions))?.into_iter().flatten().collect();
    if found.iter().any(holds_data_of_etcd) {
        let message = "this data directory is empty, and another member is about to begin with the data of etcd: \
                       correct --data-dir, or start this member again once the others run";
        return Err(Failure::new(Exit::Config, message));
    }
    found.sort_by_key(|it| (it.cluster.0, Reverse(it.version)));
    found.dedup_by_key(|it| it.cluster);
    // With another token the members are emptied one by one, for a new cluster.
    found.retain(|it| has_begun(it) && !has_other_token(&it.introduction, token));
    if found.iter().any(|it| it.cluster == first.cluster) {
        found.retain(|it| it.cluster == first.cluster);
    }
    match &found[..] {
        [] => Ok(first),
        [running] => place_in(running, &listed.own),
        [one, other, ..] => {
            let message = format!(
                "this data directory is empty, and the other members in --initial-cluster run two clusters, {} and \
                 {}: correct that flag, or stop the members of one cluster",
                one.cluster, other.cluster
            );
            Err(Failure::new(Exit::Config, message))
        }
    }
}

/// Asks the other members for the cluster, and for the id of the member that has this node's address.
pub(super) fn join(listed: &Listed, settings: &Settings) -> Result<Place, Failure> {
    let others = others(listed);
    if others.is_empty() {
        let message = "--initial-cluster-state is existing, the data directory is empty, and --initial-cluster \
                       names no other member: use the variables that `etcdctl member add` has printed";
        return Err(Failure::new(Exit::Config, message));
    }
    let deadline = Instant::now() + TIME_MAX;
    wait_for(async {
        loop {
            let response = ask_for_members(settings, &others, QUESTION_TIME_MAX).await;
            match response.and_then(|cluster| place_in(&cluster, &listed.own)) {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
                outcome => return outcome,
            }
        }
    })?
}

/// The place of a member with self-repair. Whatever its flags say, it waits for a cluster that lists it, or for the order to
/// create one.
pub(super) fn wait_for_cluster(
    listed: &Listed,
    data_dir: &Path,
    initial: &Initial,
    settings: &Settings,
) -> Result<Place, Failure> {
    let (others, mut told) = (others(listed), String::new());
    wait_for(async {
        loop {
            let response = ask_for_members(settings, &others, FIRST_QUESTION_TIME_MAX).await;
            data_directory::check(data_dir)?;
            let is_meant = |it: &ClusterMembers| {
                has_begun(it)
                    && !(initial.is_new && has_other_token(&it.introduction, &initial.token))
            };
            let obstacle = match response {
                Ok(cluster) if is_meant(&cluster) => match member_at(&cluster, &listed.own) {
                    Ok(found) => return Ok(place_of(found, &cluster)),
                    Err(failure) => failure.into_message(),
                },
                _ if bootstrap_request::is_given(data_dir) => {
                    return Ok(Place::first(listed, &initial.token));
                }
                Ok(_) => "the other members have not begun it".to_owned(),
                Err(failure) => failure.into_message(),
            };
            if obstacle != told {
                note(format_args!(
                    "this data directory names no node, and the member waits for its cluster: {obstacle}. To create one, run \
                     `raft-server log bootstrap --data-dir {}` at each founder",
                    data_dir.display()
                ));
                told = obstacle;
            }
            tokio::time::sleep(PAUSE).await;
        }
    })?
}

/// The place of the member that was added in place of this node, if the other members list one that has never started.
pub(super) fn successor(
    node: Identity,
    listed: &Listed,
    settings: &Settings,
) -> Result<Option<Place>, Failure> {
    let (others, deadline) = (others(listed), Instant::now() + TIME_MAX);
    wait_for(async {
        loop {
            let cluster = ask_for_members(settings, &others, FIRST_QUESTION_TIME_MAX).await.ok()?;
            let is_same = cluster.cluster == node.cluster;
            if is_same && cluster.members.iter().any(|it| it.node == node.node) {
                return None;
            }
            // A member that lags may list an earlier id. Another cluster may have begun by accident, with this URL
            // among its voters; only `member add` gives it a learner.
            let is_added = |place: &Place| {
                if is_same {
                    place.node > node.node.get()
                } else {
                    cluster.members.iter().any(|it| it.node.get() == place.node && it.is_learner)
                }
            };
            let place = place_in(&cluster, &listed.own).ok().filter(is_added);
            if place.is_some() || !is_same || Instant::now() >= deadline {
                return place;
            }
            tokio::time::sleep(PAUSE).await;
        }
    })
}

/// Does work that blocks. Meanwhile it extends systemd's time limit for the start, and answers probes at the ports of `config`.
pub(super) fn while_starting<T>(config: Option<&Config>, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (_working, ended) = tokio::sync::oneshot::channel::<()>();
        let meanwhile = async move {
            let probes = OptionFuture::from(config.map(answer_probes));
            tokio::select! {
                _ = ended => {}
                Some(()) = probes => {}
            }
        };
        // The work does not depend on that thread.
        let _ = std::thread::Builder::new().spawn_scoped(scope, move || wait_for(meanwhile));
        work()
    })
}

fn others(listed: &Listed) -> Vec<String> {
    listed.others.iter().flatten().map(Url::address).collect()
}

fn wait_for<T>(question: impl Future<Output = T>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::new(Exit::Failure, format!("cannot start the asynchronous runtime: {error}"))
    })?;
    let response = runtime.block_on(supervisor::while_starting(question));
    // A name may still be being resolved.
    runtime.shutdown_background();
    Ok(response)
}

/// Whether the response is that of a member which has no node yet, and compares etcd's log with the others.
fn holds_data_of_etcd(response: &ClusterMembers) -> bool {
    serde_json::from_slice::<Statement>(&response.introduction).is_ok()
}

/// Whether the membership is a later one than that of a bootstrap.
fn has_begun(cluster: &ClusterMembers) -> bool {
    cluster.version.get() > 0
}

/// The place of the member with these URLs, which has not run before.
pub(super) fn place_in(cluster: &ClusterMembers, own: &[Url]) -> Result<Place, Failure> {
    let found = member_at(cluster, own)?;
    if found.has_started {
        let message = format!(
            "the member with the peer URL {} has run before, and this data directory has no node: correct \
             --data-dir or, if the data is lost, run `etcdctl member remove {:x}` and `etcdctl member add`. If a \
             majority has lost its data, first run `raft-server recover` at a member that has kept it. {ANEW}",
            own.first().map_or("", |url| &url.text),
            found.node.get()
        );
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(place_of(found, cluster))
}

fn member_at<'a>(cluster: &'a ClusterMembers, own: &[Url]) -> Result<&'a ClusterMember, Failure> {
    let is_own = |address: &str| own.iter().any(|url| url.address().eq_ignore_ascii_case(address));
    cluster.members.iter().find(|it| is_own(&it.peer_address)).ok_or_else(|| {
        let message = format!(
            "the cluster has no member with the peer URL {}: run `etcdctl member add` first, and use the \
             variables that it prints. {ANEW}",
            own.first().map_or("", |url| &url.text)
        );
        Failure::new(Exit::Config, message)
    })
}

fn place_of(own: &ClusterMember, cluster: &ClusterMembers) -> Place {
    let members = cluster.members.iter().filter(|it| !it.peer_address.is_empty());
    let members = members.map(|it| member(it.node.get(), it.peer_address.clone())).collect();
    // The first leader needs the vote of this member, which it gives only with the same bootstrap.
    let bootstrap = !has_begun(cluster);
    Place { cluster: cluster.cluster, node: own.node.get(), members, bootstrap }
}
