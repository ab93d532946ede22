//! The rules for the addresses of the sockets.

use std::net::SocketAddr;

use super::findings::{Findings, Problem, Warning};
use crate::config::checked::Listen;
use crate::config::defaults::TCP_FALLBACK;
use crate::config::member::{Member, check_advertised};
use crate::config::settings::Settings;

/// The addresses of this node's sockets.
pub(super) fn listen(settings: &Settings, own: Option<&Member>, findings: &mut Findings) -> Listen {
    let peer = own.map(|member| member.peer.as_str());
    let listen = Listen {
        peer: listen_address(findings, "listen_peer", settings.listen_peer.as_deref(), peer),
        client: client(settings, own, findings),
        tcp_fallback: settings.tcp_fallback.unwrap_or(TCP_FALLBACK),
        http: http(settings, findings),
    };
    if Some(listen.peer) == listen.client && listen.peer.port() != 0 {
        findings.problems.push(Problem::SamePort(listen.peer));
    }
    listen
}

fn http(settings: &Settings, findings: &mut Findings) -> Vec<SocketAddr> {
    let texts = settings.listen_http.as_ref().map(|list| &list.0).filter(|it| **it != ["off"]);
    let mut addresses = Vec::new();
    for text in texts.into_iter().flatten() {
        let address = listen_address(findings, "listen_http", Some(text), None);
        if address.port() != 0 && addresses.contains(&address) {
            findings.problems.push(Problem::HttpTwice(address));
        }
        if !address.ip().is_loopback() {
            findings.warnings.push(Warning::HttpNotLoopback(address));
        }
        addresses.push(address);
    }
    addresses
}

/// The address of the JSON port. The other ports use TCP too.
pub(super) fn json(
    settings: &Settings,
    others: &Listen,
    findings: &mut Findings,
) -> Option<SocketAddr> {
    let text = settings.listen_json.as_deref().filter(|&text| text != "off")?;
    let address = listen_address(findings, "listen_json", Some(text), None);
    let mut taken = others.http.iter().chain(&others.client).chain([&others.peer]);
    if address.port() != 0 && taken.any(|other| *other == address) {
        findings.problems.push(Problem::JsonTaken(address));
    }
    Some(address)
}

/// Whether the HTTP port has this address.
pub(super) fn is_for_http(settings: &Settings, address: SocketAddr) -> bool {
    settings.listen_http.iter().flat_map(|list| &list.0).any(|it| it.parse() == Ok(address))
}

/// The address of the native port. A client address that was forgotten does not close the port.
fn client(
    settings: &Settings,
    own: Option<&Member>,
    findings: &mut Findings,
) -> Option<SocketAddr> {
    match (settings.listen_client.as_deref(), own.map(|member| member.client.as_str())) {
        (Some("off"), _) => None,
        (None, Some("")) => {
            findings.missing(
                "listen_client",
                "this member has no client address; give it one in members, or set listen_client to `off`",
            );
            None
        }
        (set, own) => Some(listen_address(findings, "listen_client", set, own)),
    }
}

/// Warns of members that the socket for peers cannot reach. One that is bound to `[::]` uses both families.
pub(super) fn families(listen: SocketAddr, members: &[Member], findings: &mut Findings) {
    if listen.is_ipv6() && listen.ip().is_unspecified() {
        return;
    }
    for member in members {
        let address = member.peer.parse::<SocketAddr>().ok();
        if address.is_some_and(|address| address.is_ipv4() != listen.is_ipv4()) {
            let (member, address) = (member.id, member.peer.clone());
            findings.warnings.push(Warning::OtherFamily { member, address, listen });
        }
    }
}

/// The address that is set, or the member's own address if that is numeric.
pub(super) fn listen_address(
    findings: &mut Findings,
    key: &'static str,
    set: Option<&str>,
    own: Option<&str>,
) -> SocketAddr {
    let parsed = set.or(own).and_then(|text| text.parse().ok());
    match (parsed, set, own) {
        (Some(address), _, _) => return address,
        (None, Some(value), _) => {
            findings.problems.push(Problem::ListenAddress { key, value: value.to_owned() });
        }
        (None, None, Some(address)) if check_advertised(address).is_ok() => {
            let address = address.to_owned();
            findings.problems.push(Problem::ListenNeedsNumber { key, address });
        }
        // The member itself is missing or invalid, which is recorded elsewhere.
        (None, None, _) => {}
    }
    SocketAddr::from(([127, 0, 0, 1], 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn native_port_is_closed_only_on_request() {
        for (set, own, is_open, problems) in [
            (None, "1=a:1/127.0.0.1:2", true, 0),
            (Some("off"), "1=a:1/127.0.0.1:2", false, 0),
            (Some("off"), "1=a:1", false, 0),
            (None, "1=a:1", false, 1),
        ] {
            let settings =
                Settings { listen_client: set.map(str::to_owned), ..Settings::default() };
            let mut findings = Findings::default();
            let found = client(&settings, Some(&own.parse().unwrap()), &mut findings);
            assert_eq!(
                (found.is_some(), findings.problems.len()),
                (is_open, problems),
                "{set:?} {own}"
            );
        }
    }
}
