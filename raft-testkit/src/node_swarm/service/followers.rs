//! Clients that follow a query through a whole run, at one node after another.

use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use raft_server_node::typed::RequestTypes;

use super::endpoints::Rotation;
use super::ledger::{Call, SharedLedger};
use super::types::{Request, decoded, encoded};

/// A follower then turns to the next node.
const READ_TIME_MAX: Duration = Duration::from_millis(500);

pub(super) type Follow =
    fn(Rotation, Bytes, SharedLedger) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// Each answer becomes a call in the ledger: one that goes back is not linearizable.
pub(super) fn follow<R: RequestTypes + 'static>(
    mut nodes: Rotation,
    query: Bytes,
    ledger: SharedLedger,
) -> Pin<Box<dyn Future<Output = ()> + Send>> {
    Box::pin(async move {
        loop {
            let machine = nodes.next().await.typed::<R>().time_max(READ_TIME_MAX);
            let (node, mut follower) =
                (machine.node().identity().node, machine.follow(&decoded(&query)));
            loop {
                let begun = ledger.lock().now();
                let Ok(answer) = follower.next().await.map(|it| encoded(&it)) else { break };
                let mut ledger = ledger.lock();
                let (request, ended) = (Request::Query(query.clone()), ledger.now());
                ledger.followed.insert(query.clone(), answer.clone());
                ledger.calls.push(Call {
                    node,
                    request,
                    begun,
                    ended,
                    outcome: Ok(answer),
                    is_planned: false,
                });
            }
        }
    })
}
