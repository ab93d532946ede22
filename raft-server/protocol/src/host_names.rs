//! The hosts that a request to an HTTP port on loopback may name.
//!
//! A web page can read the responses of such a port once its name resolves to a loopback address (DNS rebinding). The
//! browser then sends that name as `Host`, so a node serves only names that its operator controls.

use std::net::IpAddr;

use raft_transport_quic::tls::TlsIdentity;

/// What a caller can do whose host is refused.
pub const REMEDY: &str = "use localhost, an IP address, the host name of the machine, or a name in the addresses or \
                          the certificate of the node; let a proxy send one of these as the header Host";

/// Whether `HOST` or `HOST:PORT` names this node: as `localhost`, by an IP address, by the host name of the machine, or
/// by a name in its certificate or in one of its `addresses`, which are `HOST:PORT` or URLs without a path.
#[must_use]
pub fn names_this_node<'a>(
    authority: &str,
    addresses: impl IntoIterator<Item = &'a String>,
    certificate: &TlsIdentity,
) -> bool {
    let host = host_of(authority);
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok()
        || addresses.into_iter().any(|address| is_host_of(host, address))
        || names_machine(host, &rustix::system::uname().nodename().to_string_lossy())
        || certificate.is_valid_for_host(host)
}

fn is_host_of(host: &str, address: &str) -> bool {
    let authority = address.split_once("://").map_or(address, |(_, authority)| authority);
    host.eq_ignore_ascii_case(host_of(authority))
}

/// The domain of the machine may be left out. None may be added: it could be that of the web page.
fn names_machine(host: &str, machine: &str) -> bool {
    let short = machine.split_once('.').map_or(machine, |(short, _)| short);
    !host.is_empty() && (host.eq_ignore_ascii_case(machine) || host.eq_ignore_ascii_case(short))
}

/// Without the port, the brackets of an IPv6 address, and the last dot of an absolute name.
fn host_of(authority: &str) -> &str {
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        Some(_) | None => authority,
    };
    host.trim_matches(['[', ']']).trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_is_named_with_its_domain_or_without_any() {
        for host in ["raft-1.example.org", "RAFT-1"] {
            assert!(names_machine(host, "raft-1.example.org"), "{host}");
        }
        for host in ["raft-1.other.example", "example.org", ""] {
            assert!(!names_machine(host, "raft-1.example.org"), "{host}");
        }
        assert!(!names_machine("raft-1.other.example", "raft-1"));
    }

    #[test]
    fn host_is_found_in_addresses_and_urls() {
        for address in ["a.example:7000", "https://A.example.:2379", "a.example"] {
            assert!(is_host_of("a.example", address), "{address}");
        }
        assert!(!is_host_of("example", "a.example:7000"));
        assert_eq!(["[::1]:80", "[::1]"].map(host_of), ["::1"; 2]);
    }
}
