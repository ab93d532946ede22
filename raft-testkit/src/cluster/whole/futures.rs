//! The handles of whole nodes, and the futures of a test that use them.

use std::fmt;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use raft_core::ports::{LogStore, StateMachine};
use raft_server_node::NodeHandle;
use tokio::sync::oneshot;

use crate::cluster::sim_cluster::Cluster;
use crate::simulation::Scheduler;

/// How much virtual time [`Cluster::block_on`] lets pass, and how often it polls and moves messages.
const WAIT_MAX: Duration = Duration::from_secs(60);
const ROUNDS_MAX: u64 = 1_000_000;

/// The output of a future that runs in a cluster. Made by [`Cluster::spawn`]; [`Cluster::block_on`] waits for
/// it. The future continues if this is dropped.
pub struct Spawned<T>(oneshot::Receiver<T>);

impl<M: StateMachine, S: LogStore> Cluster<M, S> {
    /// The handle of the process of a whole node. Its futures run with [`Cluster::block_on`] and
    /// [`Cluster::spawn`]. After a restart the node has another handle.
    ///
    /// # Panics
    /// If there is no such node, or it has crashed, or it is no whole node.
    pub fn node_handle(&mut self, node: u64) -> NodeHandle {
        let at = self.whole_slot(node, "node_handle");
        let handle = self.process(at).handle.clone();
        handle.unwrap_or_else(|| self.fail(&format!("node {node} has no handle: it is down")))
    }

    /// Runs a future as far as it gets without a message or time. It continues during later actions.
    ///
    /// # Panics
    /// Without whole nodes, or if the future panics.
    pub fn spawn<T: Send + 'static>(
        &mut self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Spawned<T> {
        self.require_whole("spawn");
        self.start();
        let (sender, receiver) = oneshot::channel();
        let task = async move { drop(sender.send(future.await)) };
        self.whole().executor.tasks_of(None).spawn(Box::pin(task));
        self.settle_whole();
        Spawned(receiver)
    }

    /// Runs a future to its end. Meanwhile messages move in the order of [`Cluster::deliver_all`]; with
    /// [`Timers::On`](crate::Timers::On), time passes whenever none is left. Messages that the future does not
    /// need stay in flight.
    ///
    /// # Panics
    /// Without whole nodes; if the future waits and no message is left, or with timers after a minute.
    pub fn block_on<T>(&mut self, future: impl Future<Output = T>) -> T {
        self.require_whole("block_on");
        self.start();
        self.settle_whole();
        let (mut future, end) = (pin!(future), self.now.after(WAIT_MAX));
        let (runtime, woken) =
            (self.whole().executor.runtime(), self.whole().executor.tasks_of(None).woken());
        for _ in 0..ROUNDS_MAX {
            if woken.take() {
                let context = runtime.enter();
                let polled = woken.poll(future.as_mut());
                drop(context);
                self.settle_whole();
                if let Poll::Ready(output) = polled {
                    return output;
                }
                continue;
            }
            self.send_outboxes();
            if self.handle_next() || woken.is_set() {
                continue;
            }
            if !self.fires_timers() {
                self.fail("the future waits, no message is left to move, and the timers are off");
            }
            if !self.run_next_event(end) {
                self.fail(&format!("the future has not ended after {WAIT_MAX:?}"));
            }
        }
        self.fail(&format!(
            "the future has not ended after {ROUNDS_MAX} polls, messages and timers"
        ));
    }
}

impl<T> Spawned<T> {
    /// Whether the future has ended.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        !self.0.is_empty() || self.0.is_terminated()
    }
}

impl<T> Future for Spawned<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let received = Pin::new(&mut self.0).poll(context);
        received.map(|output| output.expect("a future runs for as long as its cluster exists"))
    }
}

impl<T> fmt::Debug for Spawned<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spawned").field("is_finished", &self.is_finished()).finish()
    }
}
