//! The URLs of a cluster, and connections to them.

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use raft_server_etcd_client::{Connection, Error, Options};
use raft_server_operations::certificates::second_library::OpenSsl;
use raft_server_operations::terminal::printable::one_line;
use raft_transport_quic::tls::tcp_client_config;
use rustls::CertificateError;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A watch that is not read fills the window of its stream, and must leave room for the other calls.
const OPTIONS: Options = Options {
    stream_window_bytes: 4 << 20,
    connection_window_bytes: 64 << 20,
    silence_max: Some(Duration::from_secs(30)),
};

/// The URL of a member for clients.
#[derive(Clone, Debug)]
pub(crate) struct Url {
    has_tls: bool,
    /// An IPv6 address has its brackets.
    host: String,
    port: u16,
}

pub(crate) struct Endpoints {
    /// The flag that names them.
    pub(super) flag: &'static str,
    /// At least one.
    urls: Vec<Url>,
    tls: Option<TlsConnector>,
    has_certificate: bool,
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "write http://HOST:PORT or https://HOST:PORT";
        let uri: Uri = text.parse().map_err(|_| FORM)?;
        let is_bare = uri.path() == "/" && !text.contains(['@', '?']);
        match (uri.scheme_str(), uri.host(), uri.port_u16()) {
            (Some(scheme @ ("http" | "https")), Some(host), Some(port)) if is_bare => {
                Ok(Self { has_tls: scheme == "https", host: host.to_owned(), port })
            }
            _ => Err(FORM),
        }
    }
}

impl Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http{}://{}:{}", if self.has_tls { "s" } else { "" }, self.host, self.port)
    }
}

impl Endpoints {
    /// `identity`: the files of a certificate and of its key.
    pub(crate) fn new(
        flag: &'static str,
        urls: Vec<Url>,
        authority: Option<PathBuf>,
        identity: Option<(PathBuf, PathBuf)>,
    ) -> Result<Self, String> {
        let Some(first) = urls.first() else { return Err(format!("{flag} names no URL")) };
        if urls.iter().any(|url| url.has_tls != first.has_tls) {
            return Err(format!("{flag} names http:// and https:// URLs: use one kind"));
        }
        let has_certificate = identity.is_some();
        let tls = match (first.has_tls, authority) {
            (true, Some(authority)) => Some(connector(&authority, identity)?),
            (true, None) => {
                return Err(format!("{first} needs its certificate authority: add {flag}-cacert"));
            }
            (false, None) if identity.is_none() => None,
            (false, _) => {
                return Err(format!("{first} has no TLS: write https://, or name no certificates"));
            }
        };
        Ok(Self { flag, urls, tls, has_certificate })
    }

    /// The URL of the connection with this number. They take turns.
    pub(super) fn url(&self, number: usize) -> &Url {
        &self.urls[number % self.urls.len()]
    }

    pub(super) const fn count(&self) -> usize {
        self.urls.len()
    }

    /// What to append to the message of an error that wrong TLS flags cause; empty for other errors. The libraries
    /// pass these causes on only as text.
    pub(crate) fn advice(&self, error: &Error) -> String {
        let Error::Broken(cause) = error else { return String::new() };
        let text = cause.to_string().to_lowercase();
        let prefix = if self.flag == "--endpoints" { "-" } else { self.flag };
        // With TLS 1.3 the client may be writing its request when the server closes the connection.
        let refusals = ["certificaterequired", "broken pipe", "connection reset"];
        let is_refused = refusals.iter().any(|it| text.contains(it));
        if self.tls.is_none() && text.contains("frame with invalid size") {
            format!("; if the port has TLS, use https:// and {prefix}-cacert")
        } else if text.contains("invalidcontenttype") {
            "; if the port has no TLS, use http://".to_owned()
        } else if self.tls.is_some() && !self.has_certificate && is_refused {
            format!(
                "; if the port requires a client certificate, give {prefix}-cert and {prefix}-key"
            )
        } else {
            String::new()
        }
    }

    pub(crate) async fn connect(&self, url: &Url) -> Result<Connection, Error> {
        let broken = |error: std::io::Error| Error::Broken(error.into());
        // Without the brackets, an IPv6 address may name its zone.
        let host = url.host.trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, url.port)).await.map_err(broken)?;
        stream.set_nodelay(true).map_err(broken)?;
        let Some(tls) = &self.tls else {
            return Connection::over(stream, &url.to_string(), OPTIONS).await;
        };
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|error| Error::Broken(error.into()))?;
        let stream = tls.connect(name, stream).await.map_err(handshake_failure)?;
        Connection::over(stream, &url.to_string(), OPTIONS).await
    }
}

fn connector(
    authority: &Path,
    identity: Option<(PathBuf, PathBuf)>,
) -> Result<TlsConnector, String> {
    let own = identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
    let mut config = tcp_client_config(authority, own, &OpenSsl).map_err(one_line)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

/// rustls prints the reason of a verifier in its debug form.
fn handshake_failure(error: std::io::Error) -> Error {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(reason))) => {
            Error::Broken(reason.to_string().into())
        }
        Some(_) | None => Error::Broken(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_has_a_scheme_a_host_and_a_port_and_nothing_else() {
        for text in ["http://a:1", "https://[::1]:2379"] {
            assert_eq!(text.parse::<Url>().unwrap().to_string(), text);
        }
        for text in ["a:1", "http://a", "unix://a:1", "http://a:1/v3", "http://root:secret@a:1", ""]
        {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
    }

    #[test]
    fn advice_names_the_flags_of_its_side() {
        let plain =
            Endpoints::new("--to", vec!["http://a:1".parse().unwrap()], None, None).unwrap();
        let advice = |text: &str| plain.advice(&Error::Broken(text.into()));
        assert!(advice("frame with invalid size").ends_with("use https:// and --to-cacert"));
        assert_eq!(advice("broken pipe"), "");
    }

    /// The password would be sent in plain text by a user who believes otherwise.
    #[test]
    fn certificates_are_refused_beside_a_url_without_tls() {
        let refusal = |urls: &str, authority: Option<&str>| {
            let urls = urls.split(',').map(|url| url.parse().unwrap()).collect();
            Endpoints::new("--to", urls, authority.map(PathBuf::from), None).err().unwrap()
        };
        assert!(refusal("http://a:1", Some("ca.pem")).contains("has no TLS"));
        assert!(refusal("https://a:1,http://b:1", Some("ca.pem")).contains("use one kind"));
        assert!(refusal("https://a:1", None).contains("add --to-cacert"));
    }
}
