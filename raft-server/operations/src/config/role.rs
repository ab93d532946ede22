//! The roles of clients, as they are written in a configuration.

use std::collections::BTreeSet;
use std::str::FromStr;

use serde::Deserialize;

/// A role of clients.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RoleSetting {
    /// The names in their certificates.
    pub(super) clients: Vec<String>,
    /// Prefixes of the keys that they may read.
    #[serde(default)]
    pub(super) read: Vec<String>,
    /// Prefixes of the keys that they may write.
    #[serde(default)]
    pub(super) write: Vec<String>,
    /// Whether they may administer the cluster.
    #[serde(default)]
    pub(super) administer: bool,
    #[serde(default)]
    pub(super) query: bool,
    #[serde(default)]
    pub(super) command: bool,
}

/// The keys of a role's table.
pub(super) const ROLE_KEYS: [&str; 6] =
    ["clients", "read", "write", "administer", "query", "command"];

/// All roles, as one setting.
#[derive(Clone, PartialEq, Eq, Default, Debug, Deserialize)]
#[serde(transparent)]
pub struct Roles(pub(super) Vec<RoleSetting>);

impl Roles {
    /// Each right of each client, such as `web read "app/"`.
    pub fn rights(&self) -> BTreeSet<String> {
        let mut rights = BTreeSet::new();
        for role in &self.0 {
            for client in &role.clients {
                rights.extend(role.read.iter().map(|prefix| format!("{client} read {prefix:?}")));
                rights.extend(role.write.iter().map(|prefix| format!("{client} write {prefix:?}")));
                rights.extend(role.administer.then(|| format!("{client} administer")));
                rights.extend(role.query.then(|| format!("{client} query")));
                rights.extend(role.command.then(|| format!("{client} command")));
            }
        }
        rights
    }
}

/// A text that is no list of roles.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "{0}; write a list of tables, such as [{{clients = [\"web\"], read = [\"app/\"], write = [\"app/\"]}}]"
)]
pub struct RolesError(String);

impl FromStr for Roles {
    type Err = RolesError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        #[derive(Deserialize)]
        struct File {
            roles: Roles,
        }
        let file: File = toml::from_str(&format!("roles = {text}"))
            .map_err(|error| RolesError(error.message().to_owned()))?;
        Ok(file.roles)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_of_a_flag_are_those_of_a_file() {
        let roles: Roles = "[{clients = ['web'], read = ['a/', 'b/']}]".parse().unwrap();
        let read = vec!["a/".to_owned(), "b/".to_owned()];
        let clients = vec!["web".to_owned()];
        let role = RoleSetting {
            clients,
            read,
            write: vec![],
            administer: false,
            query: false,
            command: false,
        };
        assert_eq!(roles.0, [role]);
        let error = "[{clients = ['web'], reads = []}]".parse::<Roles>().unwrap_err().to_string();
        assert!(error.contains("unknown field `reads`"), "{error}");
        assert!(error.contains("write a list of tables"), "{error}");
    }
}
