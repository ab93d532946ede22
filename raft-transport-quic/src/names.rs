//! The addresses of host names, which outlast a failure of the name server.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::udp_network::UdpNetwork;

/// How long a caller waits for a new lookup if the addresses of an earlier one are known.
const RENEWAL_TIME_MAX: Duration = Duration::from_millis(250);
/// The most names whose addresses are kept.
const NAMES_MAX: usize = 1024;

/// Resolves the names of nodes and keeps their last addresses.
///
/// A node may have a new address at any time, so each call looks the name up again. While the name
/// server is slow or does not respond, the last known addresses are used. A lookup continues after its
/// callers have given up: the next caller gets its result.
#[derive(Clone, Default)]
pub struct Names {
    network: UdpNetwork,
    known: Arc<Mutex<HashMap<String, Name>>>,
}

#[derive(Default)]
struct Name {
    /// The result of the last lookup that succeeded.
    addresses: Vec<SocketAddr>,
    /// The last lookup. It is in progress while the sender exists and has sent no result.
    lookup: Option<watch::Receiver<Option<Lookup>>>,
}

type Lookup = Result<Vec<SocketAddr>, String>;

impl Names {
    /// The names of a network.
    #[must_use]
    pub fn new(network: &UdpNetwork) -> Self {
        Self { network: network.clone(), known: Arc::default() }
    }

    /// The addresses of `host:port`, at least one, without duplicates.
    ///
    /// # Errors
    /// The reason as a text, if no address is known when the lookup fails or at `deadline`.
    ///
    /// # Panics
    /// When called outside a tokio runtime.
    pub async fn resolve(
        &self,
        address: &str,
        deadline: Instant,
    ) -> Result<Vec<SocketAddr>, String> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let (known, mut lookup) = self.begin(address);
        let deadline = if known.is_empty() {
            deadline
        } else {
            deadline.min(Instant::now() + RENEWAL_TIME_MAX)
        };
        let failure = match timeout_at(deadline, lookup.wait_for(Option::is_some)).await {
            Ok(Ok(ended)) => match ended.clone() {
                Some(Ok(addresses)) => return Ok(addresses),
                Some(Err(error)) => error,
                None => INTERRUPTED.to_owned(),
            },
            Ok(Err(_)) => INTERRUPTED.to_owned(),
            Err(_) => "the name was not resolved in time".to_owned(),
        };
        if known.is_empty() {
            return Err(failure);
        }
        tracing::debug!(address, failure, "the last known addresses of the name are used");
        Ok(known)
    }

    /// Begins a lookup unless one is in progress. Returns the addresses that are known already.
    fn begin(&self, address: &str) -> (Vec<SocketAddr>, watch::Receiver<Option<Lookup>>) {
        let mut names = self.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(address) {
            names.clear();
        }
        let name = names.entry(address.to_owned()).or_default();
        if let Some(lookup) = &name.lookup
            && lookup.borrow().is_none()
            && lookup.has_changed().is_ok()
        {
            return (name.addresses.clone(), lookup.clone());
        }
        let (sender, lookup) = watch::channel(None);
        name.lookup = Some(lookup.clone());
        let known = name.addresses.clone();
        drop(names);
        let (this, address) = (self.clone(), address.to_owned());
        tokio::spawn(async move {
            let found = distinct(this.network.lookup(&address).await);
            if let Ok(addresses) = &found {
                this.lock().entry(address).or_default().addresses.clone_from(addresses);
            }
            // All callers may have given up.
            let _ = sender.send(Some(found));
        });
        (known, lookup)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Name>> {
        // No code panics while it holds the lock.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Names").field("network", &self.network).finish_non_exhaustive()
    }
}

/// The runtime of the lookup shut down.
const INTERRUPTED: &str = "the lookup of the name was interrupted";

fn distinct(found: std::io::Result<Vec<SocketAddr>>) -> Lookup {
    let found = found.map_err(|error| format!("cannot be resolved as host:port: {error}"))?;
    let mut addresses = Vec::with_capacity(found.len());
    for address in found {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if addresses.is_empty() { Err("the name has no address".to_owned()) } else { Ok(addresses) }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::future::pending;
    use std::io::{self, ErrorKind};

    use quinn::AsyncUdpSocket;
    use tokio::time::timeout;

    use super::*;
    use crate::udp_network::{NameLookup, SimulatedUdp};

    const NAME: &str = "node-1.example:7001";

    /// A name server with a prepared response to each query, and the time that it takes.
    #[derive(Debug)]
    struct NameServer(Mutex<VecDeque<(Duration, Vec<SocketAddr>)>>);

    impl SimulatedUdp for NameServer {
        fn bind(&self, _: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
            Err(ErrorKind::Unsupported.into())
        }

        fn reports_closed(&self, _: SocketAddr) -> bool {
            false
        }

        fn endpoint_seed(&self) -> [u8; 32] {
            [0; 32]
        }

        fn lookup(&self, address: &str) -> NameLookup {
            assert_eq!(address, NAME);
            let (time, response) = self.0.lock().unwrap().pop_front().expect("another response");
            Box::pin(async move {
                let _ = timeout(time, pending::<()>()).await;
                if response.is_empty() { Err(ErrorKind::TimedOut.into()) } else { Ok(response) }
            })
        }
    }

    /// No address stands for an error.
    fn names<const N: usize>(responses: [(u64, &[u16]); N]) -> Names {
        let response = |(millis, ports): (u64, &[u16])| {
            let addresses = ports.iter().map(|port| address(*port)).collect();
            (Duration::from_millis(millis), addresses)
        };
        let responses = responses.into_iter().map(response).collect();
        Names::new(&UdpNetwork::simulated(NameServer(Mutex::new(responses))))
    }

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    async fn resolve_within(names: &Names, millis: u64) -> Result<Vec<SocketAddr>, String> {
        names.resolve(NAME, Instant::now() + Duration::from_millis(millis)).await
    }

    #[tokio::test(start_paused = true)]
    async fn each_call_looks_the_name_up_again() {
        let names = names([(1, &[1, 2, 1]), (1, &[3])]);
        assert_eq!(resolve_within(&names, 10).await, Ok(vec![address(1), address(2)]));
        assert_eq!(resolve_within(&names, 10).await, Ok(vec![address(3)]));
    }

    #[tokio::test(start_paused = true)]
    async fn known_addresses_are_used_while_the_name_server_fails_or_is_slow() {
        let names = names([(1, &[1]), (1, &[]), (5_000, &[2])]);
        for _ in 0..2 {
            assert_eq!(resolve_within(&names, 2_000).await, Ok(vec![address(1)]));
        }
        let began = Instant::now();
        assert_eq!(resolve_within(&names, 2_000).await, Ok(vec![address(1)]));
        assert!(began.elapsed() <= RENEWAL_TIME_MAX + Duration::from_millis(1));
    }

    /// Otherwise a name server that takes longer than one attempt keeps a client out for ever.
    #[tokio::test(start_paused = true)]
    async fn next_call_gets_the_result_of_a_slow_lookup() {
        let names = names([(5_000, &[1])]);
        for _ in 0..2 {
            assert!(resolve_within(&names, 2_000).await.unwrap_err().contains("not resolved in"));
        }
        assert_eq!(resolve_within(&names, 2_000).await, Ok(vec![address(1)]));
    }

    #[tokio::test(start_paused = true)]
    async fn failure_is_returned_if_no_address_is_known() {
        let names = names([(1, &[]), (1, &[1])]);
        let error = resolve_within(&names, 10).await.unwrap_err();
        assert!(error.starts_with("cannot be resolved as host:port: "), "{error}");
        assert_eq!(resolve_within(&names, 10).await, Ok(vec![address(1)]));
    }

    #[tokio::test]
    async fn name_of_this_machine_is_resolved_to_distinct_addresses() {
        let names = Names::new(&UdpNetwork::MACHINE);
        let deadline = Instant::now() + Duration::from_secs(20);
        let found = names.resolve("localhost:7002", deadline).await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7002));
    }
}
