//! Clients that keep a lease alive for a while, and observe when its key is deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_server::kv::messages::etcd::request_op::Request;
use raft_server::kv::messages::etcd::response_op::Response;
use raft_server::kv::messages::etcd::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use raft_server_etcd_client::methods::{LEASE_GRANT, LEASE_KEEP_ALIVE, PUT, TXN};
use raft_server_fixtures::checks::{LeaseLife, Sighting};
use tokio::time::sleep;

use super::port::{Failure, Port};

/// What the keys of leases begin with.
pub(super) const PREFIX: &str = "lease/";
/// The pause between two looks at a key.
const INTERVAL: Duration = Duration::from_millis(50);
/// How long after its failure a keep-alive may still arrive: a member may be stopped, and then tries for a while.
const KEEP_ALIVE_DELAY_MAX: Duration = Duration::from_secs(15);

/// Holds one lease after the other. Once the last one has ended, returns each with its number of renewals.
pub(super) async fn hold_leases(
    port: Port,
    is_stopped: Arc<AtomicBool>,
    mut rng: Rng,
) -> Vec<(LeaseLife, usize)> {
    let mut leases = Vec::new();
    while !is_stopped.load(Ordering::Relaxed) {
        sleep(INTERVAL).await;
        let Ok((mut lease, key)) = grant(&port, &mut rng).await else { continue };
        let renewals = keep_alive(&port, &mut lease, &is_stopped, &mut rng);
        let ((renewals, reported), (sightings, deleted)) =
            tokio::join!(renewals, observe(&port, key));
        let ended_before = reported.map_or(deleted, |reported| reported.min(deleted));
        leases.push((LeaseLife { sightings, ended_before, ..lease }, renewals));
    }
    leases
}

/// Grants a lease, and attaches a key to it.
async fn grant(port: &Port, rng: &mut Rng) -> Result<(LeaseLife, Bytes), Failure> {
    let (request, renewed_after) = (LeaseGrantRequest { ttl: rng.i64(2..=3), id: 0 }, port.now());
    let LeaseGrantResponse { id, ttl, .. } = port.call(LEASE_GRANT, &request).await?;
    let (key, renewed_before) = (Bytes::from(format!("{PREFIX}{id}")), port.now());
    let put = PutRequest { key: key.clone(), lease: id, ..PutRequest::default() };
    port.call(PUT, &put).await?;
    let ttl = Duration::from_secs(ttl.unsigned_abs());
    Ok((LeaseLife { id, ttl, renewed_after, renewed_before, ..LeaseLife::default() }, key))
}

/// Sends some keep-alives. Returns how many have succeeded, and when one has reported the end of the lease, if any has.
async fn keep_alive(
    port: &Port,
    lease: &mut LeaseLife,
    is_stopped: &AtomicBool,
    rng: &mut Rng,
) -> (usize, Option<Duration>) {
    let mut renewals = 0;
    for _ in 0..rng.usize(..10) {
        // Some arrive at about the time at which the lease ends.
        let share = if rng.u8(..8) == 0 { 0.95 + rng.f64() / 10.0 } else { rng.f64() / 3.0 };
        sleep(lease.ttl.mul_f64(share)).await;
        if is_stopped.load(Ordering::Relaxed) {
            break;
        }
        let (request, sent) = (LeaseRequest { id: lease.id }, port.now());
        let delay = match port.call(LEASE_KEEP_ALIVE, &request).await {
            Ok(LeaseKeepAliveResponse { ttl: ..=0, .. }) => return (renewals, Some(port.now())),
            Ok(_) => {
                (lease.renewed_after, renewals) = (sent, renewals + 1);
                Duration::ZERO
            }
            Err(Failure::Unknown) => KEEP_ALIVE_DELAY_MAX,
            Err(Failure::NotSent) => continue,
        };
        lease.renewed_before = lease.renewed_before.max(port.now() + delay);
    }
    (renewals, None)
}

/// Looks at a key until it is gone. Returns the sightings, and when it has learned that.
async fn observe(port: &Port, key: Bytes) -> (Vec<Sighting>, Duration) {
    // The deletion changes nothing. With it the transaction enters the log, like the end of a lease.
    let delete = DeleteRangeRequest { key: "absent".into(), ..DeleteRangeRequest::default() };
    let range = RangeRequest { key, ..RangeRequest::default() };
    let ops = [Request::RequestRange(range), Request::RequestDeleteRange(delete)];
    let success = ops.map(|request| RequestOp { request: Some(request) }).into();
    let (txn, mut sightings) = (TxnRequest { success, ..TxnRequest::default() }, Vec::new());
    loop {
        sleep(INTERVAL).await;
        let sent = port.now();
        let Ok(TxnResponse { header, responses, .. }) = port.call(TXN, &txn).await else {
            continue;
        };
        let first = responses.first().and_then(|op| op.response.as_ref());
        if matches!(first, Some(Response::ResponseRange(range)) if range.kvs.is_empty()) {
            return (sightings, port.now());
        }
        let term = header.unwrap_or_default().raft_term;
        sightings.push(Sighting { sent, received: port.now(), term });
    }
}
