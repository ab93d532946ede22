//! The URLs in etcd's flags.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use raft_server_operations::config::check_advertised;

/// `http://HOST:PORT` or `https://HOST:PORT`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Url {
    /// As it was given.
    pub(super) text: String,
    pub(super) has_tls: bool,
    /// `HOST:PORT`.
    authority: String,
}

impl Url {
    /// Reads a URL of a flag.
    pub(super) fn parse(flag: &str, text: &str) -> Result<Self, String> {
        let is_address = |it: &str| socket(it).is_some() || check_advertised(it).is_ok();
        match text.split_once("://") {
            Some((scheme @ ("http" | "https"), authority)) if is_address(authority) => Ok(Self {
                text: text.to_owned(),
                has_tls: scheme == "https",
                authority: authority.to_owned(),
            }),
            Some(_) | None => {
                Err(format!("--{flag}: `{text}` is not http://HOST:PORT or https://HOST:PORT"))
            }
        }
    }

    /// Reads the URLs of a flag.
    pub(super) fn parse_all(flag: &str, texts: &[String]) -> Result<Vec<Self>, String> {
        texts.iter().map(|text| Self::parse(flag, text)).collect()
    }

    /// The address to bind.
    pub(super) fn socket(&self, flag: &str) -> Result<SocketAddr, String> {
        socket(&self.authority).ok_or_else(|| {
            format!("--{flag}: the host of `{}` must be an IP address or localhost", self.text)
        })
    }

    /// The address to dial. For Go, the unspecified address is this machine.
    pub(super) fn address(&self) -> String {
        match self.authority.parse::<SocketAddr>() {
            Ok(SocketAddr::V4(socket)) if socket.ip().is_unspecified() => {
                format!("{}:{}", Ipv4Addr::LOCALHOST, socket.port())
            }
            Ok(SocketAddr::V6(socket)) if socket.ip().is_unspecified() => {
                format!("[{}]:{}", Ipv6Addr::LOCALHOST, socket.port())
            }
            Ok(_) | Err(_) => self.authority.clone(),
        }
    }

    /// The URL with that address.
    pub(super) fn to_dial(&self) -> String {
        format!("{}://{}", self.scheme(), self.address())
    }

    pub(super) const fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }

    /// Whether only this machine reaches it.
    pub(super) fn is_loopback(&self) -> bool {
        self.socket("").is_ok_and(|socket| socket.ip().is_loopback())
    }
}

/// The URL of a Unix socket as the settings have it; `None` for another one. etcd also takes `unix:/PATH`.
pub(super) fn of_unix_socket(text: &str) -> Option<String> {
    let (scheme, rest) = text.split_once(':').filter(|(it, _)| ["unix", "unixs"].contains(it))?;
    Some(format!("{scheme}://{}", rest.strip_prefix("//").unwrap_or(rest)))
}

/// Whether two URLs name one socket, and exactly one of them has TLS. The port 0 is a new socket each time.
pub(super) fn differ_only_in_tls(one: &str, other: &str) -> bool {
    let is_secured = |plain: &str, secure: &str| {
        let has_tls = |(scheme, rest): (&str, &str)| secure == format!("{scheme}s:{rest}");
        plain.split_once(':').is_some_and(has_tls)
    };
    !one.ends_with(":0") && (is_secured(one, other) || is_secured(other, one))
}

fn socket(authority: &str) -> Option<SocketAddr> {
    let port = authority.strip_prefix("localhost:");
    port.map_or_else(|| authority.parse(), |port| format!("127.0.0.1:{port}").parse()).ok()
}
