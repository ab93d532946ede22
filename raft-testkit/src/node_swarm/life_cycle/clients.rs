//! A client on each machine, which writes and reads whichever history it finds there.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_server_node::{Consistency, NodeHandle};
use tokio::time::{sleep, timeout};

use super::site::{Member, Site};
use crate::node_swarm::journal::{decode, encode};

const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);

/// Uses one member, for as long as the run lasts.
pub(super) async fn run(site: Arc<Site>, member: Member) {
    loop {
        sleep(site.shared.millis(0..1_500)).await;
        if let Some(handle) = site.handle(member) {
            // A request that fails shows nothing.
            let _ = timeout(RESPONSE_TIME_MAX, request(&site, member, &handle)).await;
        }
    }
}

async fn request(site: &Site, member: Member, handle: &NodeHandle) -> Option<()> {
    let history = handle.history_now().id;
    let before = history.map_or(0, |history| site.state().ledger.length(history));
    let (length, length_min) = if site.shared.one_in(4) {
        let read = handle.read(Bytes::new(), Consistency::Linearizable).await.ok()?;
        site.count("reads");
        (decode(&read.output)?, before)
    } else {
        let write = {
            let ledger = &mut site.state().ledger;
            ledger.last_write += 1;
            ledger.last_write
        };
        let place = decode(&handle.propose(encode(write)).await.ok()?)?;
        site.count("writes");
        site.on_acknowledged(write, place, handle.history_now().id);
        (place, before + 1)
    };
    if length < length_min {
        let observed = format!("{member} shows {length} writes after {before} were acknowledged");
        site.violate("histories are linearizable", &observed);
    }
    Some(())
}
