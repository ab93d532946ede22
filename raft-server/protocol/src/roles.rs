//! Roles: rights, and the clients that have them.

use std::collections::BTreeSet;

use raft_core::ports::BootstrapFingerprint;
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

/// A digest of the rights that roles grant, the same in every release; `None` without roles. The order and the grouping of the
/// roles do not count.
#[must_use]
pub fn digest(roles: &[Role]) -> Option<u64> {
    let mut rights = BTreeSet::new();
    for role in roles {
        let flags =
            [("administer", role.administer), ("query", role.query), ("command", role.command)];
        for client in &role.clients {
            rights.extend(role.read.iter().map(|prefix| [client, "read", prefix]));
            rights.extend(role.write.iter().map(|prefix| [client, "write", prefix]));
            rights.extend(flags.iter().filter(|it| it.1).map(|it| [client, it.0, ""]));
        }
    }
    // No text has the byte 0xff.
    let add = |digest: BootstrapFingerprint, text: &str| digest.with(text.as_bytes()).with(&[0xff]);
    (!roles.is_empty()).then(|| rights.into_iter().flatten().fold(BootstrapFingerprint(1), add).0)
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

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(clients: &[&str], prefixes: &[&str]) -> Role {
        let texts = |texts: &[&str]| texts.iter().copied().map(str::to_owned).collect();
        Role { clients: texts(clients), read: texts(prefixes), ..Role::default() }
    }

    #[test]
    fn digest_depends_on_the_rights_and_not_on_their_grouping() {
        let together = digest(&[reading(&["a", "b"], &["x"])]);
        assert_eq!(digest(&[reading(&["b"], &["x"]), reading(&["a"], &["x", "x"])]), together);
        let administering = Role { administer: true, ..reading(&["a", "b"], &["x"]) };
        for other in [reading(&["a"], &["x"]), reading(&["a", "b"], &[""]), administering] {
            assert_ne!(digest(&[other]), together);
        }
        assert_eq!(digest(&[]), None);
    }
}
