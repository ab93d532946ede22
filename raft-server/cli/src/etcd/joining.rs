//! The first start after `etcdctl member add`, whose variables hold no id.

use std::time::{Duration, Instant};

use raft_server_daemon::config::Settings;
use raft_server_daemon::process::exit::{Exit, Failure};
use raft_server_daemon::process::supervisor;
use raft_server_daemon::server::ask_for_members;
use raft_transport_quic::ClusterMembers;

use super::place::{Listed, Place, member};
use super::url::Url;

/// How long the question is repeated. The member that responds may not have the new one in its log yet.
const TIME_MAX: Duration = Duration::from_secs(10);
/// The time limit of one question, and the pause after it.
const QUESTION_TIME_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(250);

/// Asks the other members for the cluster, and for the id of the member that has this node's address.
pub(super) fn ask(listed: &Listed, settings: &Settings) -> Result<Place, Failure> {
    let others: Vec<_> = listed.others.iter().flatten().map(Url::address).collect();
    if others.is_empty() {
        let message = "--initial-cluster-state is existing, the data directory is empty, and --initial-cluster \
                       names no other member: use the variables that `etcdctl member add` has printed";
        return Err(Failure::new(Exit::Config, message));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::new(Exit::Failure, format!("cannot start the asynchronous runtime: {error}"))
    })?;
    let deadline = Instant::now() + TIME_MAX;
    let place = runtime.block_on(supervisor::while_starting(async {
        loop {
            let response = ask_for_members(settings, &others, QUESTION_TIME_MAX).await;
            match response.and_then(|cluster| place_in(&cluster, &listed.own)) {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
                outcome => return outcome,
            }
        }
    }));
    // A name may still be being resolved.
    runtime.shutdown_background();
    place
}

fn place_in(cluster: &ClusterMembers, own: &[Url]) -> Result<Place, Failure> {
    let is_own = |address: &str| own.iter().any(|url| url.address().eq_ignore_ascii_case(address));
    let url = own.first().map_or("", |url| &url.text);
    let Some(found) = cluster.members.iter().find(|it| is_own(&it.peer_address)) else {
        let message = format!(
            "the cluster has no member with the peer URL {url}: run `etcdctl member add` first, and use the \
             variables that it prints"
        );
        return Err(Failure::new(Exit::Config, message));
    };
    if found.has_started {
        let message = format!(
            "the member with the peer URL {url} has run before, and this data directory is empty: correct \
             --data-dir or, if the data is lost, run `etcdctl member remove {:x}` and `etcdctl member add`",
            found.node.get()
        );
        return Err(Failure::new(Exit::Config, message));
    }
    let members = cluster.members.iter().filter(|it| !it.peer_address.is_empty());
    let members = members.map(|it| member(it.node.get(), it.peer_address.clone())).collect();
    Ok(Place { cluster: cluster.cluster, node: found.node.get(), members, bootstrap: false })
}
