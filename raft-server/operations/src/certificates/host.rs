//! Host names and addresses in certificates.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

/// A machine, as others reach it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Host {
    /// An IP address.
    Address(IpAddr),
    /// A name in the DNS, in lower case.
    Name(String),
}

impl Host {
    /// `HOST:PORT`.
    pub fn with_port(&self, port: u16) -> String {
        match self {
            Self::Address(address) => SocketAddr::new(*address, port).to_string(),
            Self::Name(name) => format!("{name}:{port}"),
        }
    }

    /// Whether a certificate with this name is valid for a host: a name may begin with `*.`.
    pub fn covers(&self, host: &Self) -> bool {
        let (Self::Name(pattern), Self::Name(name)) = (self, host) else { return self == host };
        let domain = name.split_once('.').map(|(_, domain)| domain);
        pattern == name || pattern.strip_prefix("*.").is_some_and(|of| Some(of) == domain)
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let bracketed = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let bracketed = bracketed.and_then(|inner| inner.parse::<Ipv6Addr>().ok());
        if let Some(address) = bracketed.map(IpAddr::V6).or_else(|| text.parse().ok()) {
            if address.is_unspecified() {
                return Err(format!("no machine can connect to {address}: name one address"));
            }
            return Ok(Self::Address(address));
        }
        let name = text.strip_suffix('.').unwrap_or(text);
        let is_label = |label: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
            (1..=63).contains(&label.len())
                && !label.starts_with('-')
                && label.chars().all(is_allowed)
        };
        // A mistyped address is no name.
        let is_number = name.chars().all(|c| c.is_ascii_digit() || c == '.');
        if name.len() <= 253 && name.split('.').all(is_label) && !is_number {
            return Ok(Self::Name(name.to_ascii_lowercase()));
        }
        Err(format!("`{text}` is neither a host name nor an IP address; write it without a port"))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_a_name_or_an_address_without_a_port() {
        for (text, address) in [
            ("10.0.0.1", "10.0.0.1:7"),
            ("fd00::1", "[fd00::1]:7"),
            ("[fd00::1]", "[fd00::1]:7"),
            (" Node-1.example. ", "node-1.example:7"),
        ] {
            assert_eq!(text.parse::<Host>().unwrap().with_port(7), address);
        }
        for wrong in
            ["", "10.0.0", "10.0.0.256", "a:1", "[::1]:1", "0.0.0.0", "::", "a b", "a\"", "a..b"]
        {
            assert!(wrong.parse::<Host>().is_err(), "{wrong}");
        }
    }
}
