//! Learns of changed addresses while a connection is open.
//!
//! A client may use one connection for months. Meanwhile every other node may have moved, one after another:
//! the client must know the new addresses before its own node moves.

use std::sync::Arc;
use std::time::Duration;

use raft_server_protocol::wire::{MemberReport, RequestBody, ResponseBody};
use tokio::time::{Instant, timeout};

use crate::connection::NodeConnection;
use crate::reported_members::MemberAddresses;

/// The time between two requests for the members, on average.
const PAUSE: Duration = Duration::from_secs(10);
/// The same for some time after a change: nodes that move do so one after another.
const PAUSE_AFTER_CHANGE: Duration = Duration::from_secs(1);
const CHANGE_TIME: Duration = Duration::from_secs(60);
/// The clients of a node that has many send so many times fewer requests.
const FEWER_REQUESTS: u32 = 6;

/// Requests the members from time to time until the connection is lost.
pub(crate) async fn watch(connection: Arc<NodeConnection>) {
    let mut known = connection.server_hello().members.clone();
    let mut changed = None::<Instant>;
    loop {
        let changes = changed.is_some_and(|changed| changed.elapsed() < CHANGE_TIME);
        let pause = if changes { PAUSE_AFTER_CHANGE } else { PAUSE };
        let pause = if connection.is_one_of_many() { pause * FEWER_REQUESTS } else { pause };
        if timeout(pause.mul_f64(0.5 + fastrand::f64()), connection.quic().closed()).await.is_ok() {
            return;
        }
        let Ok((response, _)) = connection.request(&RequestBody::Members).await else { return };
        let ResponseBody::Members(reports) = response.body else { continue };
        let address = |report: MemberReport| Some((report.node, report.client_address?));
        let members: MemberAddresses = reports.into_iter().filter_map(address).collect();
        if members != known {
            changed = Some(Instant::now());
            known.clone_from(&members);
            connection.members().put(members);
        }
    }
}
