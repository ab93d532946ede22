//! The log lines about changes of users and roles. They contain no password and no hash.

use raft_core::LogIndex;

use crate::etcd_types::store::Account;
use crate::etcd_types::store::auth_change::Change;

/// The name by which log filters select the lines about access.
const TARGET: &str = "raft_server::access";

/// The most characters of a name, and bytes of a key, in a line.
const SHOWN_MAX: usize = 100;

impl Change {
    /// What it requests, such as `add user "web"`. It names no key.
    #[must_use]
    pub fn describe(&self) -> String {
        self.describe_with(|_, end| {
            if end.is_empty() { "a key" } else { "a range of keys" }.to_owned()
        })
    }

    /// The same, with the keys of a permission.
    #[must_use]
    pub fn describe_with_keys(&self) -> String {
        self.describe_with(keys)
    }

    fn describe_with(&self, keys: fn(&[u8], &[u8]) -> String) -> String {
        match self {
            Self::SetEnabled(true) => "enable authentication".to_owned(),
            Self::SetEnabled(false) => "disable authentication".to_owned(),
            Self::AddUser(it) => format!("add user {}", quoted_name(&it.name)),
            Self::DeleteUser(it) => format!("delete user {}", quoted_name(&it.name)),
            Self::ChangePassword(it) => {
                format!("change the password of user {}", quoted_name(&it.name))
            }
            Self::GrantRole(it) => {
                format!("grant role {} to user {}", quoted_name(&it.role), quoted_name(&it.user))
            }
            Self::RevokeRole(it) => {
                format!("revoke role {} from user {}", quoted_name(&it.role), quoted_name(&it.name))
            }
            Self::AddRole(it) => format!("add role {}", quoted_name(&it.name)),
            Self::DeleteRole(it) => format!("delete role {}", quoted_name(&it.role)),
            Self::GrantPermission(it) => {
                let permission = it.perm.clone().unwrap_or_default();
                let kind = permission.perm_type().as_str_name();
                let keys = keys(&permission.key, &permission.range_end);
                format!("grant {kind} on {keys} to role {}", quoted_name(&it.name))
            }
            Self::RevokePermission(it) => {
                let keys = keys(&it.key, &it.range_end);
                format!("revoke the permission on {keys} from role {}", quoted_name(&it.role))
            }
        }
    }
}

/// The beginning of a name that a client has chosen, escaped and in quotes.
#[must_use]
pub fn quoted_name(name: &str) -> String {
    let shown: String = name.chars().take(SHOWN_MAX).collect();
    let rest = if shown.len() < name.len() { "..." } else { "" };
    format!("\"{}\"{rest}", shown.escape_debug())
}

/// Logs a change that the store has applied. No line is left out: each one has cost an entry of the Raft log.
pub(crate) fn log_change(change: &str, index: LogIndex, by: Option<&Account>) {
    let by = by.map(|account| account.user.as_str());
    tracing::info!(target: TARGET, by, %index, "access changed: {change}");
}

fn keys(key: &[u8], range_end: &[u8]) -> String {
    let quoted = |key: &[u8]| {
        let (shown, rest) = key.split_at(key.len().min(SHOWN_MAX));
        format!("\"{}\"{}", shown.escape_ascii(), if rest.is_empty() { "" } else { "..." })
    };
    match range_end {
        [] => format!("key {}", quoted(key)),
        [0] => format!("the keys from {}", quoted(key)),
        _ => format!("the keys from {} up to {}", quoted(key), quoted(range_end)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_keys_are_escaped_and_shortened() {
        assert_eq!(quoted_name("a\" by=\"root\n"), r#""a\" by=\"root\n""#);
        assert_eq!(quoted_name(&"ü".repeat(101)), format!("\"{}\"...", "ü".repeat(100)));
        assert_eq!(keys(b"\xff\n", &[0]), r#"the keys from "\xff\n""#);
        assert_eq!(keys(&[b'k'; 101], &[]), format!("key \"{}\"...", "k".repeat(100)));
    }
}
