//! Roles: rights, and the clients that have them.

use raft_transport_quic::tls::PeerIdentity;

/// The client that may administer a cluster without roles. `init` issues its certificate.
pub const ADMINISTRATOR: &str = "admin";

/// Rights, and the clients that have them.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Role {
    /// The names in the certificates of its clients: `web` for `raft://<cluster>/client/web`, `node/3`
    /// for the certificate of node 3, and `*` for every certificate of the cluster.
    pub clients: Vec<String>,
    /// Keys that begin with one of these prefixes may be read. The empty prefix permits all keys.
    pub read: Vec<String>,
    /// Keys that begin with one of these prefixes may be written and deleted.
    pub write: Vec<String>,
    /// Whether the members, the settings, the leader and the history of the store may be changed.
    pub administer: bool,
    /// Whether they may send queries to a typed state machine.
    pub query: bool,
    /// Whether they may send commands to a typed state machine.
    pub command: bool,
}

impl Role {
    /// The name that stands for every certificate.
    pub const EVERYONE: &str = "*";

    /// Whether a name can be that of a certificate, or stands for all.
    #[must_use]
    pub fn is_client_name(name: &str) -> bool {
        let holder = match name.strip_prefix("node/") {
            Some(_) => name.to_owned(),
            None => format!("client/{name}"),
        };
        let cluster = raft_core::ClusterId::default();
        name == Self::EVERYONE
            || format!("raft://{cluster}/{holder}").parse::<PeerIdentity>().is_ok()
    }

    /// Whether the client with this name has the role.
    pub fn applies_to(&self, name: &str) -> bool {
        self.clients.iter().any(|client| client == Self::EVERYONE || client == name)
    }
}

/// The name of a certificate's holder in roles.
pub fn name_of(holder: &PeerIdentity) -> String {
    match holder {
        PeerIdentity::Client { name, .. } => name.clone(),
        PeerIdentity::Node { node, .. } => format!("node/{node}"),
    }
}

/// Whether the holder of a certificate may administer a cluster without roles: the client with the name `administrator`, and
/// the nodes, of which a port admits only members. Every other client may only read and write.
#[must_use]
pub fn administers_without_roles(holder: &PeerIdentity, administrator: &str) -> bool {
    match holder {
        PeerIdentity::Client { name, .. } => name == administrator,
        PeerIdentity::Node { .. } => true,
    }
}
