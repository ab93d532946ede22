//! The peer URLs of members. The membership has one address for each member, and only that is dialled. The URLs are
//! kept beside it in the record of the member, for clients of etcd's API.

use raft_server_store::etcd_types::Error;

/// Precedes the host in the URL of a witness. etcd's tools take it for the name of a user, and pass it on.
pub const WITNESS_MARK: &str = "witness@";
/// The most URLs of a member.
const URLS_MAX: usize = 16;
/// The longest host name of DNS, and a port.
const ADDRESS_BYTES_MAX: usize = 253 + ":65535".len();

/// The URLs of a request.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct PeerUrls {
    /// As given, without white space around them.
    pub(super) urls: Vec<String>,
    /// `HOST:PORT` of the first one.
    pub(super) address: String,
    /// Whether one has the [mark](WITNESS_MARK).
    pub(super) is_witness: bool,
}

impl PeerUrls {
    pub(super) fn new(urls: &[String]) -> Result<Self, Error> {
        let urls: Vec<_> = urls.iter().map(|url| url.trim().to_owned()).collect();
        let are_valid = urls.len() <= URLS_MAX && urls.iter().all(|url| address_of(url).is_some());
        let address = urls.first().and_then(|url| address_of(url)).filter(|_| are_valid);
        let address = address.ok_or(Error::INVALID_MEMBER_URLS)?.to_owned();
        let is_witness = urls.iter().any(|url| url.contains(WITNESS_MARK));
        Ok(Self { urls, address, is_witness })
    }
}

/// Whether one of the URLs has this address. If none has that of the membership, the member has moved since.
pub(super) fn have_address(urls: &[String], address: &str) -> bool {
    urls.iter().filter_map(|url| address_of(url)).any(|it| it.eq_ignore_ascii_case(address))
}

/// `HOST:PORT`, if the URL is valid.
pub(super) fn address_of(url: &str) -> Option<&str> {
    let address = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    let address = address.strip_prefix(WITNESS_MARK).unwrap_or(address);
    let (host, port) = address.rsplit_once(':')?;
    let is_name =
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._:[]".contains(c));
    let is_port = port.parse::<u16>().is_ok_and(|port| port > 0);
    (is_name && is_port && address.len() <= ADDRESS_BYTES_MAX).then_some(address)
}
