//! What `check` says about who has access to a node.

use raft_server_operations::certificates::administrator;
use raft_server_operations::config::{ClientIdentity, Config, EtcdSecurity};

const ONLY_MEMBERS: &str =
    "the certificate of a node opens the client ports only while that node is a member";

/// The rules that the settings do not show.
pub(crate) fn notes(config: &Config) -> Vec<String> {
    let of_nodes = names_clients(config).then(|| ONLY_MEMBERS.to_owned());
    without_roles(config).into_iter().chain(of_nodes).chain(shared_lists(config)).collect()
}

/// Whether a port names its clients by the certificates of the cluster.
fn names_clients(config: &Config) -> bool {
    let at_etcd_port = config.etcd.as_ref().is_some_and(|port| {
        port.client_identity == ClientIdentity::Uri && port.security != EtcdSecurity::Plain
    });
    config.listen.client.is_some() || config.json_address().is_some() || at_etcd_port
}

fn without_roles(config: &Config) -> Option<String> {
    (config.roles.is_empty() && names_clients(config) && !config.is_witness()).then(|| {
        format!(
            "there are no roles: every client may read and write, and only `{}` and the current members may administer, \
             which includes backups and compaction; grant `administer` to any other client in [[roles]], and for backups of \
             keys also `read = [\"\"]`; the first role ends these defaults, so write roles for all clients",
            administrator::of(config)
        )
    })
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
