//! What an administrator gives etcdctl, as flags and as `ETCDCTL_*` variables.

use std::path::PathBuf;

use raft_server_etcd_client::messages::AuthenticateRequest;
use raft_server_program::verbs::{LoginArgs, Named};

use crate::follow::{Endpoints, Url};

/// The endpoint that etcdctl uses if none is given.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// How a command reaches the etcd ports of a cluster.
pub(super) struct EtcdAccess {
    /// At least one, and all with the same scheme.
    pub(super) urls: Vec<String>,
    pub(super) has_tls: bool,
    pub(super) dialler: Endpoints,
    pub(super) login: Option<AuthenticateRequest>,
}

impl EtcdAccess {
    /// Completes what is named with etcdctl's variables, and reads the certificates. `None` if neither an endpoint,
    /// a certificate authority nor a user is given.
    pub(super) fn of(
        named: Named,
        login: &LoginArgs,
        variable: &impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, String> {
        let Named { mut endpoints, mut cacert, mut cert, mut key } = named;
        if endpoints.is_empty() {
            let listed = variable("ETCDCTL_ENDPOINTS").unwrap_or_default();
            let listed = listed.split(',').map(str::trim).filter(|text| !text.is_empty());
            endpoints.extend(listed.map(str::to_owned));
        }
        // Like etcdctl, a command for `http://` URLs is not hindered by the certificates in the environment.
        if endpoints.is_empty() || !endpoints.iter().all(|text| text.starts_with("http://")) {
            let files = [(&mut cacert, "CACERT"), (&mut cert, "CERT"), (&mut key, "KEY")];
            for (file, name) in files.into_iter().filter(|(file, _)| file.is_none()) {
                *file = variable(&format!("ETCDCTL_{name}")).map(PathBuf::from);
            }
        }
        let login = login_of(login, variable)?;
        if endpoints.is_empty() {
            if cacert.is_none() && login.is_none() {
                return Ok(None);
            }
            if variable("ETCDCTL_DISCOVERY_SRV").is_some() {
                return Err("ETCDCTL_DISCOVERY_SRV is not supported: set --endpoints".to_owned());
            }
            endpoints.push(DEFAULT_ENDPOINT.to_owned());
        }
        if cert.is_some() != key.is_some() {
            return Err("a certificate needs its key: set both --cert and --key, or neither".into());
        }
        let wants_tls = cacert.is_some() || cert.is_some() || asks_for_tls(variable);
        let scheme = if wants_tls { "https" } else { "http" };
        let parsed = endpoints.iter().map(|text| url(text, scheme));
        let parsed: Vec<Url> = parsed.collect::<Result<_, _>>()?;
        let urls: Vec<String> = parsed.iter().map(Url::to_string).collect();
        let has_tls = urls.iter().any(|url| url.starts_with("https://"));
        if has_tls && cacert.is_none() {
            let text = "an endpoint with TLS needs its certificate authority: set --cacert or \
                        ETCDCTL_CACERT";
            return Err(text.to_owned());
        }
        let dialler = Endpoints::new("--endpoints", parsed, cacert, cert.zip(key))?;
        Ok(Some(Self { urls, has_tls, dialler, login }))
    }
}

/// Whether etcdctl would use TLS although it has no certificates.
fn asks_for_tls(variable: &impl Fn(&str) -> Option<String>) -> bool {
    let is_true = |name: &str| {
        variable(name).map(|value| matches!(&*value.to_ascii_lowercase(), "1" | "t" | "true"))
    };
    is_true("ETCDCTL_INSECURE_TRANSPORT") == Some(false)
        || is_true("ETCDCTL_INSECURE_SKIP_TLS_VERIFY") == Some(true)
}

/// An endpoint without a scheme gets this one.
fn url(text: &str, scheme: &str) -> Result<Url, String> {
    let whole = if text.contains("://") { text.to_owned() } else { format!("{scheme}://{text}") };
    whole.parse().map_err(|form| format!("`{text}` is not the URL of an etcd port: {form}"))
}

/// With a separate password, a colon is part of the name. No message shows the name, which may contain a password.
fn login_of(
    args: &LoginArgs,
    variable: &impl Fn(&str) -> Option<String>,
) -> Result<Option<AuthenticateRequest>, String> {
    let Some(user) = args.user.clone().or_else(|| variable("ETCDCTL_USER")) else {
        return match args.password {
            Some(_) => Err("--password needs --user or ETCDCTL_USER".to_owned()),
            None => Ok(None),
        };
    };
    let password = args.password.clone().or_else(|| variable("ETCDCTL_PASSWORD"));
    let (name, password) = match (password, user.split_once(':')) {
        (Some(password), _) => (user.clone(), password),
        (None, Some((name, password))) => (name.to_owned(), password.to_owned()),
        (None, None) => {
            let text = "the user has no password: write --user NAME:PASSWORD, or set --password \
                            or ETCDCTL_PASSWORD";
            return Err(text.to_owned());
        }
    };
    Ok(Some(AuthenticateRequest { name, password }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URLs and the login that follow from endpoints, a user and variables, or the refusal.
    fn access(endpoints: &str, user: Option<&str>, variables: &[(&str, &str)]) -> String {
        let endpoints = endpoints.split_whitespace().map(str::to_owned).collect();
        let login = LoginArgs { user: user.map(str::to_owned), password: None };
        let variable = |name: &str| {
            let found = variables.iter().find(|it| name.strip_prefix("ETCDCTL_") == Some(it.0));
            found.map(|it| it.1.to_owned())
        };
        match EtcdAccess::of(Named { endpoints, ..Named::default() }, &login, &variable) {
            Ok(Some(EtcdAccess { urls, login, .. })) => {
                let login = login.map(|it| format!(" {}/{}", it.name, it.password));
                urls.join(",") + &login.unwrap_or_default()
            }
            Ok(None) => "nothing".to_owned(),
            Err(refusal) => refusal,
        }
    }

    #[test]
    fn flags_and_variables_mean_what_they_mean_to_etcdctl() {
        let listed = [("ENDPOINTS", "a:1, http://b:2,"), ("USER", "u:p:q")];
        assert_eq!(access("", None, &[]), "nothing");
        assert_eq!(access("", None, &listed), "http://a:1,http://b:2 u/p:q");
        assert_eq!(access("c:3", Some("v:w"), &listed), "http://c:3 v/w");
        assert_eq!(access("", Some("u:v"), &[("PASSWORD", "p")]), "http://127.0.0.1:2379 u:v/p");
        assert_eq!(access("http://a:1", None, &[("CACERT", "missing.pem")]), "http://a:1");
    }

    #[test]
    fn incomplete_access_is_refused_with_the_remedy() {
        for (refusal, remedy) in [
            (access("a:1", Some("root"), &[]), "ETCDCTL_PASSWORD"),
            (access("https://a:1", None, &[]), "set --cacert"),
            (access("a:1", None, &[("CERT", "a.pem")]), "--cert and --key"),
            (access("a:1", None, &[("CACERT", "missing.pem")]), "missing.pem"),
            // etcdctl would not send the password in plain text, or to this machine.
            (access("a:1 http://b:2", Some("u:p"), &[("CACERT", "a.pem")]), "use one kind"),
            (access("a:1", Some("u:p"), &[("INSECURE_TRANSPORT", "false")]), "set --cacert"),
            (access("a:1", Some("u:p"), &[("INSECURE_SKIP_TLS_VERIFY", "1")]), "set --cacert"),
            (access("", Some("u:p"), &[("DISCOVERY_SRV", "example.org")]), "set --endpoints"),
            (access("unix://a:1", None, &[]), "http://HOST:PORT"),
        ] {
            assert!(refusal.contains(remedy), "{refusal}");
        }
    }
}
