//! Checks that a node dials from an address that its certificate names, as etcd does.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quinn::Connection;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout_at};

use crate::shared::Shared;
use crate::tls::{self, CertificateNames, IdentityError, PeerRules, Refusal, host_of};

/// The most host names that are looked up for one connection: of the certificate, and of peers.
const HOSTS_MAX: usize = 64;
/// Limits the threads that wait for the name of an address. Such a lookup cannot be cancelled.
static REVERSE_LOOKUPS: Semaphore = Semaphore::const_new(8);

/// Checks the source of an accepted connection whose certificate is genuine, if the rules require it.
///
/// `source` is the address of the handshake, at which the other side has received. The present address of the
/// connection proves nothing: it follows the latest packet, before that address is validated (RFC 9000 §9.3).
pub(crate) async fn check(
    shared: &Shared,
    connection: &Connection,
    source: IpAddr,
) -> Result<(), Refusal> {
    if !matches!(&shared.config.peer_rules, PeerRules::Address(rules) if rules.checks_source) {
        return Ok(());
    }
    let names = tls::peer_names(connection)
        .ok_or_else(|| IdentityError::Unreadable("its names are malformed".to_owned()))?;
    let address = source.to_canonical();
    if names.has_no_host() || names.addresses.contains(&address) {
        return Ok(());
    }
    // The rest of the time is for the refusal, or for the hellos.
    let deadline = Instant::now() + shared.config.handshake_timeout / 2;
    let is_named = timeout_at(deadline, has_name(shared, &names, address, deadline)).await;
    if is_named == Ok(true) {
        return Ok(());
    }
    Err(Refusal::OtherSource { address, names: names.to_string(), is_resolved: is_named.is_ok() })
}

/// Whether a host in the certificate has this address, or the address has the name of such a host.
async fn has_name(
    shared: &Shared,
    names: &CertificateNames,
    address: IpAddr,
    deadline: Instant,
) -> bool {
    if names.hosts.is_empty() {
        return false;
    }
    let mut lookups = JoinSet::new();
    for host in hosts(shared, names) {
        let resolver = shared.names.clone();
        lookups.spawn(async move {
            let found = resolver.resolve(&format!("{host}:0"), deadline).await.unwrap_or_default();
            found.iter().any(|found| found.ip().to_canonical() == address)
        });
    }
    if shared.config.network.simulation().is_none() {
        let names = names.clone();
        lookups.spawn(
            async move { name_of(address).await.is_some_and(|it| names.covers_reverse(&it)) },
        );
    }
    while let Some(matches) = lookups.join_next().await {
        if matches.unwrap_or_default() {
            return true;
        }
    }
    false
}

/// The hosts to look up. A wildcard stands for the peers that it covers: the system returns only one name of an
/// address, and a pod of Kubernetes has one for each service.
fn hosts(shared: &Shared, names: &CertificateNames) -> BTreeSet<String> {
    let addresses: Vec<_> = shared.peers().values().filter_map(|peer| peer.address()).collect();
    let further = shared.further_addresses().clone();
    let of_peers = addresses.iter().chain(further.values());
    let of_peers = of_peers.map(|address| host_of(address)).filter(|host| names.covers(host));
    let of_peers = of_peers.filter(|host| host.parse::<IpAddr>().is_err());
    let named = names.hosts.iter().map(String::as_str).filter(|host| !host.starts_with('*'));
    named.take(HOSTS_MAX).chain(of_peers.take(HOSTS_MAX)).map(str::to_owned).collect()
}

async fn name_of(address: IpAddr) -> Option<String> {
    let permit = REVERSE_LOOKUPS.acquire().await.ok()?;
    let found = spawn_blocking(move || {
        let _permit = permit;
        dns_lookup::lookup_addr(&address).ok()
    });
    found.await.ok()?
}
