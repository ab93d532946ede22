//! Roles: rights, and the clients that have them.

use raft_server_protocol::commands::KeyRange;
use raft_transport_quic::tls::PeerIdentity;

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

    pub(super) fn applies_to(&self, name: &str) -> bool {
        self.clients.iter().any(|client| client == Self::EVERYONE || client == name)
    }
}

/// The name of a certificate's holder in roles.
pub(super) fn name_of(holder: &PeerIdentity) -> String {
    match holder {
        PeerIdentity::Client { name, .. } => name.clone(),
        PeerIdentity::Node { node, .. } => format!("node/{node}"),
    }
}

/// Whether one of the prefixes permits every key of a range.
pub(super) fn permits(prefixes: &[String], range: &KeyRange) -> bool {
    prefixes.iter().any(|prefix| match range {
        KeyRange::Key(start) | KeyRange::Prefix(start) => start.starts_with(prefix.as_bytes()),
        KeyRange::Span { .. } | KeyRange::From(_) => {
            let permitted = KeyRange::Prefix(prefix.clone().into());
            let ends_within = match (range.end(), permitted.end()) {
                (_, None) => true,
                (None, Some(_)) => false,
                (Some(end), Some(permitted)) => end <= permitted,
            };
            range.start() >= permitted.start() && ends_within
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_permits_the_ranges_within_it() {
        let span = |start: &'static str, end: &'static str| KeyRange::Span {
            start: start.into(),
            end: end.into(),
        };
        let prefixes = [String::from("app/"), String::from("b")];
        for (range, expected) in [
            (KeyRange::Key("app/x".into()), true),
            (KeyRange::Key("app/".into()), true),
            (KeyRange::Key("app".into()), false),
            (KeyRange::Key("app0".into()), false),
            (KeyRange::Prefix("app/x".into()), true),
            (KeyRange::Prefix("ap".into()), false),
            (KeyRange::all(), false),
            (span("app/a", "app0"), true),
            (span("app/a", "app0x"), false),
            (span("a", "app/b"), false),
            (KeyRange::From("b".into()), false),
        ] {
            assert_eq!(permits(&prefixes, &range), expected, "{range:?}");
            assert!(permits(&[String::new()], &range), "the empty prefix permits {range:?}");
            assert!(!permits(&[], &range));
        }
    }

    #[test]
    fn names_of_roles_are_those_of_certificates() {
        for name in ["web-1", "node/3", "*"] {
            assert!(Role::is_client_name(name), "{name}");
        }
        for name in ["", "a b", "node/0", "node/x", "raft://x/client/web", "**"] {
            assert!(!Role::is_client_name(name), "{name}");
        }
    }
}
