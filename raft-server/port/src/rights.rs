//! The rights that roles give to a client.

use raft_server_protocol::roles::Role;
use raft_server_protocol::wire::Refusal;

/// Without roles, every certificate of the cluster has every right.
pub(crate) fn check_right(
    roles: &[Role],
    name: &str,
    right: &str,
    has_it: fn(&Role) -> bool,
    remedy: &str,
) -> Result<(), Refusal> {
    if roles.is_empty() || roles.iter().any(|it| has_it(it) && it.applies_to(name)) {
        return Ok(());
    }
    let reason = format!("permission denied: client `{name}` lacks the right `{right}`; {remedy}");
    Err(Refusal::Invalid { reason })
}
