//! The setting `auth_token`, in the syntax of etcd.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use raft_core::durations::{self, FORMS};
use raft_server_port::options::TokenKeys;

/// The lifetime of a signed token without the option `ttl`.
const LIFETIME: Duration = Duration::from_secs(300);
const PUBLIC_KEY: &str = "pub-key";
const PRIVATE_KEY: &str = "priv-key";

/// The kind of tokens.
#[derive(Debug)]
pub(super) enum AuthToken {
    /// Random ones, with their idle time if the setting has one.
    Simple(Option<Duration>),
    Signed(TokenKeys),
}

impl AuthToken {
    /// Also returns the names of the options that have no meaning.
    pub(super) fn parse(text: &str) -> Result<(Self, Vec<String>), String> {
        let mut parts = text.split(',');
        let (kind, mut options) = (parts.next().unwrap_or_default(), BTreeMap::new());
        for part in parts {
            let (name, value) =
                part.split_once('=').ok_or_else(|| format!("`{part}` is not NAME=VALUE"))?;
            if options.insert(name, value).is_some() {
                return Err(format!("`{name}` is given twice"));
            }
        }
        let mut take = |name: &str| options.remove(name).filter(|value| !value.is_empty());
        let time = take("ttl").map(time_of).transpose()?;
        let token = match kind {
            "simple" => Self::Simple(time),
            "jwt" => {
                let method = take("sign-method").ok_or("sign-method is missing")?.parse()?;
                let mut keys = TokenKeys::new(method, time.unwrap_or(LIFETIME));
                keys.public_key = take(PUBLIC_KEY).map(Into::into);
                keys.private_key = take(PRIVATE_KEY).map(Into::into);
                Self::Signed(keys)
            }
            _ => return Err(format!("`{kind}` is no kind of token")),
        };
        Ok((token, options.into_keys().map(Into::into).collect()))
    }
}

/// The same setting with the paths of its keys relative to a directory.
pub(super) fn rebase_keys(text: &str, directory: &Path) -> String {
    let rebased = |part: &str| match part.split_once('=') {
        Some((name @ (PUBLIC_KEY | PRIVATE_KEY), path)) if !path.is_empty() => {
            format!("{name}={}", directory.join(path).display())
        }
        Some(_) | None => part.to_owned(),
    };
    text.split(',').map(rebased).collect::<Vec<_>>().join(",")
}

fn time_of(text: &str) -> Result<Duration, String> {
    let time = durations::parse(text).filter(|time| time.as_secs() > 0);
    time.ok_or_else(|| format!("ttl `{text}` is no time of a second or more, written as {FORMS}"))
}
