//! The rules for the sockets and the certificates of the port for clients of etcd.

use std::net::SocketAddr;
use std::path::PathBuf;

use raft_server_port::options::STREAMS_MAX_DEFAULT;
use raft_transport_quic::tls::{Ciphers, ClientCertificates, TcpFiles, TlsVersion};

use super::findings::{Findings, Problem, Warning};
use super::listen::{is_for_http, listen_address};
use crate::config::defaults::ETCD_STREAMS_MAX;
use crate::config::etcd::{ClientIdentity, EtcdAddress, EtcdListener, EtcdPort, EtcdSecurity};
use crate::config::list::List;
use crate::config::peer_identity::PeerIdentityKind;
use crate::config::settings::Settings;

/// The port, if it is enabled.
pub(super) fn port(settings: &Settings, findings: &mut Findings) -> Option<EtcdPort> {
    let listeners = listeners(settings, findings);
    let https = https(settings, &listeners, findings);
    if listeners.is_empty() {
        return None;
    }
    let has_tls = listeners.iter().any(|it| it.has_tls);
    let security = settings.etcd_security.unwrap_or_default();
    if has_tls && security == EtcdSecurity::Plain {
        findings.problems.push(Problem::EtcdPort(
            "etcd_security is `plain`, but etcd_listen_urls has a URL with TLS: remove one of them",
        ));
    }
    // A witness does not open the port.
    let is_witness = settings.witnesses.iter().flatten().any(|&it| Some(it) == settings.node_id);
    for listener in &listeners {
        let Some(address) = listener.tcp_address() else { continue };
        if address.port() != 0 && is_for_http(settings, address) {
            findings.problems.push(Problem::SameTcpPort(address));
        }
        if !(is_witness
            || address.ip().is_loopback()
            || listener.has_tls && security == EtcdSecurity::MutualTls)
        {
            findings.warnings.push(Warning::EtcdWithoutCertificates(address));
        }
    }
    let needs_files = has_tls || !https.is_empty();
    if !needs_files && has_own_files(settings) {
        findings.warnings.push(Warning::EtcdCertificatesUnused);
    }
    Some(EtcdPort {
        listeners,
        security: if has_tls { security } else { EtcdSecurity::Plain },
        client_identity: settings.client_identity.unwrap_or_default(),
        files: needs_files.then(|| files(settings, security, findings)).flatten(),
        shares_lists: shares_lists(settings),
        ciphers: ciphers(settings, findings),
        accepts_plain_passwords: settings.etcd_plain_passwords.unwrap_or_default(),
        binds_both_families: !values(settings.etcd_listen_urls.as_ref()).is_empty(),
        streams_max: streams_max(settings, findings),
        https,
        https_clients: match security {
            EtcdSecurity::MutualTls => ClientCertificates::Required,
            EtcdSecurity::Tls | EtcdSecurity::Plain => ClientCertificates::Optional,
        },
    })
}

fn streams_max(settings: &Settings, findings: &mut Findings) -> u32 {
    let streams = settings.etcd_streams_max.unwrap_or(STREAMS_MAX_DEFAULT);
    if !(1..=ETCD_STREAMS_MAX).contains(&streams) {
        let (value, value_max) = (streams.into(), ETCD_STREAMS_MAX.into());
        findings.problems.push(Problem::OutOfRange { key: "etcd_streams_max", value, value_max });
    }
    streams
}

/// The addresses of `listen_https`.
fn https(
    settings: &Settings,
    listeners: &[EtcdListener],
    findings: &mut Findings,
) -> Vec<SocketAddr> {
    let texts = values(settings.listen_https.as_ref());
    if texts.is_empty() || texts == ["off"] {
        return Vec::new();
    }
    if listeners.is_empty() || settings.etcd_security == Some(EtcdSecurity::Plain) {
        findings.problems.push(Problem::EtcdPort(HTTPS_WITHOUT_TLS));
    }
    let mut addresses = Vec::new();
    for text in texts {
        let address = listen_address(findings, "listen_https", Some(text), None);
        let is_taken = addresses.contains(&address)
            || is_for_http(settings, address)
            || listeners.iter().any(|it| it.tcp_address() == Some(address));
        if is_taken && address.port() != 0 {
            findings.problems.push(Problem::HttpsPortTaken(address));
        }
        addresses.push(address);
    }
    addresses
}

fn listeners(settings: &Settings, findings: &mut Findings) -> Vec<EtcdListener> {
    let urls = values(settings.etcd_listen_urls.as_ref());
    if let Some(text) = settings.listen_etcd.as_deref().filter(|text| *text != "off") {
        if !urls.is_empty() {
            let text = "listen_etcd and etcd_listen_urls are both set: remove one of them";
            findings.problems.push(Problem::EtcdPort(text));
        }
        let address = EtcdAddress::Tcp(listen_address(findings, "listen_etcd", Some(text), None));
        let has_tls = settings.etcd_security != Some(EtcdSecurity::Plain);
        return vec![EtcdListener { address, has_tls }];
    }
    let mut listeners: Vec<EtcdListener> = Vec::new();
    for url in urls {
        let Some(listener) = EtcdListener::of_url(url) else {
            findings.problems.push(Problem::ListenUrl(url.clone()));
            continue;
        };
        if listener.is_at_any_port() || !listeners.contains(&listener) {
            listeners.push(listener);
        }
    }
    listeners
}

fn has_own_files(settings: &Settings) -> bool {
    own_files(settings).iter().any(|(_, path)| path.is_some())
        || !values(settings.client_allowed_hostname.as_ref()).is_empty()
}

const fn own_files(settings: &Settings) -> [(&'static str, &Option<PathBuf>); 4] {
    [
        ("etcd_tls_certificate", &settings.etcd_tls_certificate),
        ("etcd_tls_key", &settings.etcd_tls_key),
        ("etcd_tls_ca", &settings.etcd_tls_ca),
        ("etcd_tls_crl", &settings.etcd_tls_crl),
    ]
}

/// A port with a certificate of its own takes no authority of the node: the authority of the peers must not admit clients
/// because another one was left out.
fn files(settings: &Settings, security: EtcdSecurity, findings: &mut Findings) -> Option<TcpFiles> {
    for (key, path) in own_files(settings) {
        if path.as_ref().is_some_and(|path| path.as_os_str().is_empty()) {
            findings.problems.push(Problem::EmptyPath { key, content: "a file" });
        }
    }
    let [certificate, key, mut ca, mut lists] = own_files(settings).map(|(_, path)| path.clone());
    let mut refuse = |text| findings.problems.push(Problem::EtcdPort(text));
    let (certificate, key) = match (certificate, key) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) => {
            let Some(pair) = settings.tls_certificate.clone().zip(settings.tls_key.clone()) else {
                refuse(NO_CERTIFICATE);
                return None;
            };
            let is_by_uri = settings.client_identity.unwrap_or_default() == ClientIdentity::Uri;
            if is_by_uri && !has_own_files(settings) {
                return None;
            }
            ca = ca.or_else(|| settings.tls_client_ca.clone().or_else(|| settings.tls_ca.clone()));
            lists = lists.or_else(|| settings.tls_crl.clone());
            pair
        }
        (Some(_), None) | (None, Some(_)) => {
            refuse("only one of etcd_tls_certificate and etcd_tls_key is set: set both");
            return None;
        }
    };
    let hosts = values(settings.client_allowed_hostname.as_ref());
    if ca.is_none() && security == EtcdSecurity::MutualTls {
        refuse(NO_AUTHORITY);
    } else if ca.is_none() && lists.is_some() {
        refuse("etcd_tls_crl is set without etcd_tls_ca: name the authorities of the clients");
    }
    if hosts.iter().any(String::is_empty) {
        refuse("client_allowed_hostname has an empty name: remove it");
    }
    if !hosts.is_empty() && security == EtcdSecurity::Tls {
        refuse(HOSTS_WITHOUT_CERTIFICATES);
    }
    let mut files = TcpFiles::new(certificate, key);
    (files.ca, files.revocation_lists, files.client_hosts) = (ca, lists, hosts.to_vec());
    if files.ca.is_some() && shares_lists(settings) {
        let of_node =
            settings.tls_crl.iter().filter(|it| Some(*it) != files.revocation_lists.as_ref());
        files.shared_lists = of_node.cloned().collect();
    }
    Some(files)
}

/// Whether `tls_crl` and `etcd_tls_crl` both apply at all ports. They do not if peers and clients follow etcd's rules,
/// where each list belongs to one port.
fn shares_lists(settings: &Settings) -> bool {
    settings.peer_identity.unwrap_or_default() == PeerIdentityKind::Uri
        || settings.client_identity.unwrap_or_default() == ClientIdentity::Uri
}

fn ciphers(settings: &Settings, findings: &mut Findings) -> Ciphers {
    let mut version = |key: &'static str, text: &Option<String>, default| match text.as_deref() {
        None | Some("") => default,
        Some("TLS1.2") => TlsVersion::Tls12,
        Some("TLS1.3") => TlsVersion::Tls13,
        Some(value) => {
            findings.problems.push(Problem::TlsVersion { key, value: value.to_owned() });
            default
        }
    };
    let min = version("etcd_tls_version_min", &settings.etcd_tls_version_min, TlsVersion::Tls12);
    let max = version("etcd_tls_version_max", &settings.etcd_tls_version_max, TlsVersion::Tls13);
    if min > max {
        let text = "etcd_tls_version_min is above etcd_tls_version_max: no client could connect";
        findings.problems.push(Problem::EtcdPort(text));
        return Ciphers::default();
    }
    let names = values(settings.etcd_cipher_suites.as_ref());
    let ciphers = Ciphers::new(min..=max, names).unwrap_or_else(|error| {
        findings.problems.push(Problem::CipherSuites(error.to_string()));
        Ciphers::default()
    });
    if !ciphers.lacking().is_empty() {
        findings.warnings.push(Warning::CipherSuites(ciphers.lacking().join(", ")));
    }
    ciphers
}

fn values(list: Option<&List>) -> &[String] {
    list.map_or(&[], |list| &list.0)
}

const NO_CERTIFICATE: &str = "the port for clients of etcd has TLS and no certificate: set etcd_tls_certificate and \
                              etcd_tls_key";
const HTTPS_WITHOUT_TLS: &str = "listen_https uses the TLS settings of the port for clients of etcd: set listen_etcd \
                                 or etcd_listen_urls, with an etcd_security other than `plain`";
const NO_AUTHORITY: &str = "etcd_security is `mutual-tls`, and no authority of clients is known: set etcd_tls_ca, or \
                            set etcd_security to `tls` for clients without certificates";
const HOSTS_WITHOUT_CERTIFICATES: &str = "client_allowed_hostname is set, but with etcd_security `tls` a client needs no \
                                          certificate: set it to `mutual-tls`";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const NODE: &str =
        "tls_ca = 'ca'\ntls_certificate = 'node'\ntls_key = 'node.key'\ntls_crl = 'crl'\n";
    const HTTPS: &str = "etcd_listen_urls = 'https://127.0.0.1:1'\n";
    const OWN: &str = "etcd_tls_certificate = 'own'\netcd_tls_key = 'own.key'\n";

    fn checked(text: &str) -> (Option<EtcdPort>, Findings) {
        let settings: Settings = toml::from_str(text).unwrap();
        let mut findings = Findings::default();
        (port(&settings.relative_to(Path::new("/etc")), &mut findings), findings)
    }

    #[test]
    fn urls_are_read_as_etcd_reads_them() {
        let urls = "['http://localhost:1', 'http://127.0.0.1:1', 'https://[::]:2', 'http://0.0.0.0:3', \
                    'unix://localhost:4', 'unixs:///run/a.sock']";
        let (port, findings) = checked(&format!("{NODE}etcd_listen_urls = {urls}"));
        let urls: Vec<_> = port.unwrap().listeners.iter().map(ToString::to_string).collect();
        assert_eq!(
            urls.join(" "),
            "http://127.0.0.1:1 https://[::]:2 http://0.0.0.0:3 unix:///etc/localhost:4 unixs:///run/a.sock"
        );
        assert_eq!(findings.problems, []);
        let open = "0.0.0.0:3".parse().unwrap();
        assert_eq!(findings.warnings, [Warning::EtcdWithoutCertificates(open)]);
    }

    #[test]
    fn port_with_its_own_certificate_trusts_no_authority_of_the_node() {
        let trust = |text: &str| {
            let files = checked(&format!("{NODE}{HTTPS}{text}")).0.unwrap().files?;
            Some((files.ca, files.revocation_lists))
        };
        assert_eq!(trust(""), None);
        assert_eq!(trust(OWN), Some((None, None)));
        let expected = (Some("/etc/clients".into()), Some("/etc/crl".into()));
        let by_name = "client_identity = 'common-name'\ntls_client_ca = 'clients'";
        assert_eq!(trust(by_name), Some(expected));
    }

    #[test]
    fn list_of_the_node_applies_unless_peers_and_clients_follow_the_rules_of_etcd() {
        let shared = |text: &str| {
            let text = format!("{NODE}{HTTPS}{OWN}etcd_tls_ca = 'ca'\n{text}");
            checked(&text).0.unwrap().files.unwrap().shared_lists
        };
        let (by_name, by_address) =
            ("client_identity = 'common-name'\n", "peer_identity = 'address'\n");
        for text in ["", "etcd_tls_crl = 'other'", by_name, by_address] {
            assert_eq!(shared(text), [Path::new("/etc/crl")], "{text}");
        }
        assert!(shared(&format!("{by_name}{by_address}")).is_empty());
    }

    #[test]
    fn settings_that_cannot_hold_together_are_refused_by_name() {
        let optional = format!("{HTTPS}{OWN}etcd_security = 'tls'\n");
        for (base, text, expected) in [
            ("", "etcd_listen_urls = 'http://a.example:1'", "`http://a.example:1`"),
            ("", "etcd_listen_urls = 'unix://'", "`unix://`"),
            (NODE, "listen_https = '127.0.0.1:2'", "listen_https uses"),
            (&optional, "listen_https = '127.0.0.1:1'", "listen_https has 127.0.0.1:1"),
            (&optional, "etcd_streams_max = 0", "etcd_streams_max is 0"),
            (HTTPS, "", "no certificate"),
            (HTTPS, OWN, "no authority"),
            (HTTPS, "etcd_tls_key = 'key'", "set both"),
            (&format!("{NODE}{HTTPS}"), "etcd_security = 'plain'", "is `plain`"),
            (&optional, "listen_etcd = '127.0.0.1:2'", "both set"),
            (&optional, "etcd_tls_crl = 'crl'", "without etcd_tls_ca"),
            (&optional, "client_allowed_hostname = 'a'", "needs no certificate"),
            (&optional, "etcd_tls_version_min = 'TLS1.1'", "etcd_tls_version_min `TLS1.1`"),
            (
                &optional,
                "etcd_tls_version_min = 'TLS1.3'\netcd_tls_version_max = 'TLS1.2'",
                "above",
            ),
            (&optional, "etcd_cipher_suites = 'TLS_RSA_WITH_AES_128_CBC_SHA'", "none of these"),
            (&optional, "etcd_cipher_suites = 'TLS_AES_128_GCM_SHA256,AES'", "`AES`"),
        ] {
            let problems = checked(&format!("{base}{text}")).1.problems;
            assert!(
                matches!(&problems[..], [only] if only.to_string().contains(expected)),
                "{text}: {problems:?}"
            );
        }
    }
}
