//! The connection of a command: the endpoints of a cluster and the client's certificate.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use raft_server_client::ClientConfig;
use raft_server_operations::certificates::Certificate;
use raft_server_operations::terminal::printable::one_line;
use raft_server_protocol::program_name::PROGRAM;
use raft_transport_quic::tls::{TlsError, TlsLoader};

use super::etcd_ports::{EtcdAdmin, LoginArgs, Named, OpenEtcd};
use crate::client_file::{ClientFile, ClientFileError};
use crate::duration_args::seconds_or_time;
use crate::help::of_key_value;
use crate::sourced::Sourced;

/// The client file that `raft-server dev` writes by default.
const DEFAULT_FILE: &str = "raft-dev/client.toml";
const ENDPOINTS: &str = "endpoints";
/// What to use at an etcd port in place of a command that needs the native port.
const NATIVE_ONLY: &str = "This command does not work at an etcd port; `status`, `explain`, `backup`, `snapshot save` and \
                           `record save` do.\nUse etcdctl for keys, leases, locks and members, `status --watch` in place \
                           of `top`, and a restart with --log-level in place of `log-level`.";

/// The arguments that select the cluster, and whether they are flags or variables.
pub type ConnectionArgs = Sourced<ConnectionValues>;

/// Flags that select the cluster. Each overrides a value of the client file.
#[derive(Args, Debug)]
#[command(next_help_heading = "Connection")]
pub struct ConnectionValues {
    /// Client file, as written by `raft-server init` or `dev` [default: raft-dev/client.toml]
    #[arg(long = "client", value_name = "FILE", env = "RAFT_CLIENT")]
    client_file: Option<PathBuf>,
    #[arg(help = format!(
        "Client addresses of the nodes, HOST:PORT, separated by commas{}",
        of_key_value(". `status`, `may-stop`, `explain`, `backup`, `snapshot save` and `record save` also take the URLs of etcd ports")
    ))]
    #[arg(id = ENDPOINTS, long, value_delimiter = ',', value_name = "ADDRESS", env = "RAFT_ENDPOINTS")]
    endpoints: Vec<String>,
    /// Certificates of the authorities (PEM)
    #[arg(long, value_name = "FILE", env = "RAFT_CACERT")]
    cacert: Option<PathBuf>,
    /// Certificate chain of this client (PEM)
    #[arg(long, value_name = "FILE", env = "RAFT_CERT")]
    cert: Option<PathBuf>,
    /// Private key of this client (PEM)
    #[arg(id = "tls_key", long = "key", value_name = "FILE", env = "RAFT_KEY")]
    tls_key: Option<PathBuf>,
    /// Revocation lists (PEM): a node whose certificate is on one is refused
    #[arg(long, value_name = "FILE", env = "RAFT_CRL")]
    crl: Option<PathBuf>,
    /// Time limit of the command: seconds, or a time such as 500ms [default: 5; 600 for `compact-log` and backups]
    #[arg(long, value_name = "TIME", env = "RAFT_TIMEOUT", value_parser = seconds)]
    timeout: Option<f64>,
}

/// The failure to determine the cluster or the certificate.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum ConnectionError {
    #[error(
        "no cluster is given: start one with `{PROGRAM} dev` in this directory, name a client \
         file with --client FILE or RAFT_CLIENT, such as admin/client.toml of `{PROGRAM} init`, or set --endpoints, --cacert, --cert and --key{}",
        of_key_value(
            "; for a cluster that runs as etcd, give `status`, `explain`, `backup` or `record save` the --endpoints of etcdctl"
        )
    )]
    NoFile,
    #[error(
        "no native port is given, and the ETCDCTL_* variables name an etcd port. {NATIVE_ONLY}\n\
         If the nodes have a native port, name a client file with --client FILE or RAFT_CLIENT"
    )]
    OnlyEtcdPort,
    #[error(
        "`{0}` is not the address of a node: write HOST:PORT with the client port of the node, such as \
         10.0.0.1:7001. {note}",
        note = of_key_value(NATIVE_ONLY)
    )]
    EtcdUrl(String),
    #[error(transparent)]
    File(#[from] ClientFileError),
    #[error(
        "{}`{text}` is not the address of a node: write HOST:PORT with the client port of the node, such \
         as 10.0.0.1:7001", .file.as_ref().map(|file| format!("{}: ", file.display())).unwrap_or_default()
    )]
    Endpoint { text: String, file: Option<PathBuf> },
    #[error("{}: endpoints names no node: write HOST:PORT for each", .0.display())]
    NoEndpoint(PathBuf),
    #[error("the timeout must be above 0 and at most 3600 seconds, not {0}")]
    Timeout(f64),
    #[error("{}", one_line(.0))]
    Tls(#[from] TlsError),
    #[error("{}", one_line(.0))]
    Etcd(String),
}

/// Takes any number: [`ConnectionError::Timeout`] states the bounds.
fn seconds(text: &str) -> Result<f64, String> {
    text.parse().or_else(|_| seconds_or_time(text).map(|time| time.as_secs_f64()))
}

impl ConnectionArgs {
    /// The client's configuration: flags override the environment, which overrides the client file.
    pub fn client_config(&self) -> Result<ClientConfig, ConnectionError> {
        let timeout = self.timeout()?;
        let file = self.file()?;
        let tls = TlsLoader::load(file.tls_files(), file.crl.clone())?.identity().clone();
        let mut config = ClientConfig::new(file.endpoints, tls);
        if let Some(timeout) = timeout {
            (config.timeout, config.disk_timeout) = (timeout, Some(timeout));
        }
        Ok(config)
    }

    /// The way to the etcd ports; `None` if the command is for the native ports. A URL always names an etcd port.
    /// Otherwise a client file or a certificate for the native port takes precedence over etcdctl's variables.
    pub(super) fn etcd_ports(
        &self,
        login: &LoginArgs,
        open: OpenEtcd,
    ) -> Result<Option<Arc<dyn EtcdAdmin>>, ConnectionError> {
        let Some(open) = open else { return Ok(None) };
        let ConnectionValues { endpoints: texts, cacert, cert, tls_key, crl, .. } = &self.args;
        let has_url = texts.iter().any(|text| text.contains("://"));
        let trimmed = texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty());
        let endpoints: Vec<String> =
            if has_url { trimmed.map(str::to_owned).collect() } else { endpoints(texts, None)? };
        let refusal = |text: &str| Err(ConnectionError::Etcd(text.to_owned()));
        if self.names_nodes() && endpoints.is_empty() {
            return Err(ConnectionError::Endpoint { text: String::new(), file: None });
        }
        if !has_url && self.has_native_identity() {
            if login.user.is_some() || login.password.is_some() {
                return refusal(
                    "--user and --password are for etcd ports: give --endpoints their URLs",
                );
            }
            return Ok(None);
        }
        let (cacert, cert, key) = (cacert.clone(), cert.clone(), tls_key.clone());
        let access = open(Named { endpoints, cacert, cert, key }, login, self.timeout()?);
        let access = access.map_err(ConnectionError::Etcd)?;
        if access.is_some() && crl.is_some() {
            return refusal(
                "revocation lists are not checked at etcd ports: remove --crl or RAFT_CRL",
            );
        }
        Ok(access)
    }

    /// The time limit, if one is given.
    pub(super) fn timeout(&self) -> Result<Option<Duration>, ConnectionError> {
        match self.args.timeout {
            Some(seconds) if seconds > 0.0 && seconds <= 3600.0 => {
                Ok(Some(Duration::from_secs_f64(seconds)))
            }
            Some(seconds) => Err(ConnectionError::Timeout(seconds)),
            None => Ok(None),
        }
    }

    /// A certificate that cannot be read counts: loading it reports why. So does a pipe, which can be read only once.
    fn has_native_identity(&self) -> bool {
        let is_foreign = |path: &Path| {
            path.is_file() && Certificate::read(path).is_ok_and(|it| it.holder().is_none())
        };
        match (&self.args.client_file, &self.args.cert) {
            (Some(_), _) => true,
            (None, Some(certificate)) => !is_foreign(certificate),
            (None, None) => Path::new(DEFAULT_FILE).exists(),
        }
    }

    /// Whether the command line names the nodes that the command is about. A variable or a file names
    /// some nodes of the cluster.
    pub(crate) fn names_nodes(&self) -> bool {
        self.is_flag(ENDPOINTS)
    }

    fn file(&self) -> Result<ClientFile, ConnectionError> {
        let ConnectionValues { client_file, cacert, cert, tls_key, crl, .. } = &self.args;
        let is_url = |text: &&String| text.starts_with("http://") || text.starts_with("https://");
        if let Some(url) = self.args.endpoints.iter().find(is_url) {
            return Err(ConnectionError::EtcdUrl(url.clone()));
        }
        let given = endpoints(&self.args.endpoints, None)?;
        if self.names_nodes() && given.is_empty() {
            return Err(ConnectionError::Endpoint { text: String::new(), file: None });
        }
        if let (false, Some(ca), Some(certificate), Some(key)) =
            (given.is_empty(), cacert, cert, tls_key)
        {
            let (ca, certificate, key) = (ca.clone(), certificate.clone(), key.clone());
            return Ok(ClientFile { endpoints: given, ca, certificate, key, crl: crl.clone() });
        }
        let default = Path::new(DEFAULT_FILE);
        let path = match client_file {
            Some(path) => path,
            None if default.exists() => default,
            None if has_etcdctl_variables() && !self.has_native_identity() => {
                return Err(ConnectionError::OnlyEtcdPort);
            }
            None => return Err(ConnectionError::NoFile),
        };
        let mut file = ClientFile::read(path)?;
        file.endpoints =
            if given.is_empty() { endpoints(&file.endpoints, Some(path))? } else { given };
        if file.endpoints.is_empty() {
            return Err(ConnectionError::NoEndpoint(path.to_owned()));
        }
        for (set, flag) in
            [(&mut file.ca, cacert), (&mut file.certificate, cert), (&mut file.key, tls_key)]
        {
            if let Some(flag) = flag {
                set.clone_from(flag);
            }
        }
        file.crl = crl.clone().or(file.crl);
        file.check_paths(path)?;
        Ok(file)
    }
}

/// Whether the environment names a cluster for etcdctl.
fn has_etcdctl_variables() -> bool {
    let names = ["ETCDCTL_ENDPOINTS", "ETCDCTL_CACERT", "ETCDCTL_USER"];
    PROGRAM.chosen().is_none()
        && names.iter().any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))
}

/// The addresses without blanks around them, and without empty ones after a comma. An address in the form
/// of another program would be looked up as a name until the time is over.
fn endpoints(texts: &[String], file: Option<&Path>) -> Result<Vec<String>, ConnectionError> {
    let trimmed = texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty());
    let checked = trimmed.map(|text| {
        // With the scope of an IPv6 address, too.
        if text.parse::<SocketAddr>().is_ok_and(|address| address.port() > 0) {
            return Ok(text.to_owned());
        }
        let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
        match text.rsplit_once(':') {
            Some((host, port)) if is_host(host) && is_port(port) => Ok(text.to_owned()),
            Some(_) | None => Err(ConnectionError::Endpoint {
                text: text.to_owned(),
                file: file.map(Path::to_owned),
            }),
        }
    });
    checked.collect()
}

/// Whether a text can be a name or an IP address.
fn is_host(text: &str) -> bool {
    if text.contains(':') {
        let inside = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
        return inside.unwrap_or(text).parse::<Ipv6Addr>().is_ok();
    }
    !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(text: &str) -> Result<Vec<String>, String> {
        let texts: Vec<String> = text.split(',').map(str::to_owned).collect();
        endpoints(&texts, None).map_err(|error| error.to_string())
    }

    #[test]
    fn endpoint_in_the_form_of_another_program_is_refused() {
        for other in [
            "http://127.0.0.1:9",
            "a:1/",
            "127.0.0.1",
            "a:0",
            "a:99999",
            ":1",
            "a b:1",
            "a:1,b",
            "::1",
        ] {
            let error = checked(other).unwrap_err();
            assert!(error.contains("HOST:PORT"), "{other}: {error}");
        }
    }

    #[test]
    fn endpoints_are_read_as_they_are_typed() {
        let expected = ["a:1", "[::1]:2", "node-2.example:3", "[fe80::1%2]:4"].map(str::to_owned);
        let typed = "a:1, [::1]:2 ,node-2.example:3,[fe80::1%2]:4,\r\n";
        assert_eq!(checked(typed).unwrap(), expected);
    }

    #[test]
    fn timeout_is_in_seconds_or_has_a_unit() {
        for (text, expected) in
            [("2", 2.0), ("0.5", 0.5), ("2s", 2.0), ("500ms", 0.5), ("1m", 60.0)]
        {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        assert!(seconds("soon").is_err());
    }
}
