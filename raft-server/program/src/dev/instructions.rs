//! What `dev` prints: the nodes of the cluster, and commands that use it.

use super::cluster::DevCluster;
use crate::shell_word::quote;

/// The addresses and the process of each node.
pub(super) fn overview(cluster: &DevCluster, leader: u64) -> String {
    let directory = cluster.directory();
    let nodes = directory.nodes();
    let mut text = format!("{} nodes run in {}\n", nodes.len(), directory.path().display());
    for node in nodes {
        let role = if node.id == leader { "leader  " } else { "follower" };
        let role = if Some(node.id) == directory.witness() { "witness " } else { role };
        let pid = cluster.pid(node.id).unwrap_or_default();
        text += &format!(
            "  node {} {role}  pid {pid}  peers udp {}  clients udp {}  http://{}\n",
            node.id, node.peer, node.client, node.http,
        );
    }
    text
}

/// The commands that start the cluster again and use it.
pub(super) fn how_to_continue(cluster: &DevCluster) -> String {
    let directory = cluster.directory();
    let (program, path) = (quote(cluster.program()), quote(directory.path()));
    let requests = requests(cluster, &program);
    let client = quote(&directory.client_file());
    format!(
        "To run the cluster again:\n\n  {program} dev --dir {path}\n\n\
         and in another terminal:\n\n  \
           export RAFT_CLIENT={client}\n  \
           {requests}{program} status\n"
    )
}

/// Commands for another terminal, in the form in which a shell reads them. `restarts` tells whether killed nodes
/// are restarted.
pub(super) fn next_commands(cluster: &DevCluster, leader: u64, restarts: bool) -> String {
    let directory = cluster.directory();
    let program = quote(cluster.program());
    let requests = requests(cluster, &program);
    let client = quote(&directory.client_file());
    let http = directory.node(leader).map_or_else(String::new, |node| node.http.to_string());
    // The commands below crash the leader, and the dashboard is to show that.
    let follower = directory.nodes().iter().find(|node| node.id != leader);
    let http_of_follower = follower.map_or_else(|| http.clone(), |node| node.http.to_string());
    let pid = cluster.pid(leader).unwrap_or_default();
    let full = directory.nodes().iter().filter(|node| Some(node.id) != directory.witness());
    let endpoints: Vec<_> = full.map(|node| format!("http://{}", node.etcd())).collect();
    let endpoints = endpoints.join(",");
    let last = if cluster.is_typed {
        "status".to_owned()
    } else {
        format!(
            "get greeting\n\nFor etcdctl and other programs that are written for etcd:\n\n  export ETCDCTL_ENDPOINTS={endpoints}"
        )
    };
    let after_kill = after_kill(restarts);
    format!(
        "Dashboard: http://{http_of_follower}/dashboard\n\n\
         In another terminal:\n\n  \
           export RAFT_CLIENT={client}\n  \
           {requests}{program} status\n  \
           {program} members\n  \
           curl http://{http}/readyz\n  \
           kill -9 {pid}\n  \
           {program} {last}\n\n\
         (The `kill` crashes the leader, node {leader}; {after_kill}.)\n\
         Ctrl-C stops all nodes; the same command starts them again with their data."
    )
}

const fn after_kill(restarts: bool) -> &'static str {
    if restarts { "it is restarted after a few seconds" } else { "with --no-restart it stays down" }
}

fn requests(cluster: &DevCluster, program: &str) -> String {
    if cluster.is_typed {
        return format!("{program} --help\n  ");
    }
    format!("{program} put greeting hello\n  {program} get greeting\n  ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_is_promised_only_if_killed_nodes_are_restarted() {
        assert!(after_kill(true).contains("is restarted"));
        assert!(!after_kill(false).contains("is restarted"));
    }
}
