//! What `check` says about who has access to a node.

use raft_server_operations::config::Config;

/// The rules that the settings do not show.
pub(crate) fn notes(config: &Config) -> Vec<String> {
    shared_lists(config)
}

fn shared_lists(config: &Config) -> Vec<String> {
    let files = config.etcd.as_ref().and_then(|port| port.files.as_ref());
    let of_node = files.iter().flat_map(|files| &files.shared_lists).map(|path| {
        format!(
            "the revocations in {} (tls_crl) also apply at the port for clients of etcd",
            path.display()
        )
    });
    let of_etcd_port = config.lists_of_etcd_port().map(|path| {
        format!(
            "the revocations in {} (etcd_tls_crl) also apply to peers and native clients",
            path.display()
        )
    });
    of_node.chain(of_etcd_port).collect()
}
