//! The rights of a client, with roles and without.

use raft_server_protocol::roles::{Role, administers_without_roles};
use raft_server_protocol::wire::Refusal;
use raft_transport_quic::tls::PeerIdentity;

/// The right that a request needs.
#[derive(Clone, Copy)]
pub(crate) enum Right {
    Command,
    Query,
    Administer,
}

/// What the clients of a port may do.
pub(crate) struct Rights {
    pub(crate) roles: Vec<Role>,
    /// The client that may administer while there are no roles.
    pub(crate) administrator: String,
    /// Completes "grant it in ...".
    pub(crate) place: &'static str,
}

impl Rights {
    /// `name` is the name of the holder in roles.
    pub(crate) fn check(
        &self,
        holder: &PeerIdentity,
        name: &str,
        right: Right,
    ) -> Result<(), Refusal> {
        let Self { roles, administrator, place } = self;
        let (word, has_it): (_, fn(&Role) -> bool) = match right {
            Right::Command => ("command", |role| role.command),
            Right::Query => ("query", |role| role.query),
            Right::Administer => ("administer", |role| role.administer),
        };
        let is_granted = match right {
            _ if !roles.is_empty() => roles.iter().any(|it| has_it(it) && it.applies_to(name)),
            Right::Command | Right::Query => true,
            Right::Administer => administers_without_roles(holder, administrator),
        };
        if is_granted {
            return Ok(());
        }
        let mut reason = format!(
            "permission denied: client `{name}` lacks the right `{word}`; grant it in {place}"
        );
        if roles.is_empty() {
            reason += &format!(": without roles, only `{administrator}` and the members have it");
            reason += ". The first role ends these defaults, so write roles for all clients";
        }
        Err(Refusal::Invalid { reason })
    }
}
