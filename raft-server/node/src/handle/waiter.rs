//! Waits until the answer to a query may have changed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, sleep_until};

use super::node_handle::NodeHandle;
use crate::consistency::Consistency;
use crate::error::ReadError;
use crate::mailbox::PromptApply;
use crate::managed::view::ManagedView;
use crate::managed::waiters::Signal;
use crate::typed::Topic;

/// The least time between two queries of one waiter.
const QUERY_PAUSE: Duration = Duration::from_millis(20);

/// While a node has waiters, it confirms this often that it is up to date, and may take as long again.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// One waiting query at one node. Create it first, then query, and query again after each [`changed`](Self::changed).
#[derive(Debug)]
pub struct Waiter {
    node: NodeHandle,
    view: Arc<ManagedView>,
    query: Bytes,
    topic: Option<Topic>,
    signal: Arc<Signal>,
    /// The counts of the signal and of the dismissals that need no further reaction.
    seen: u64,
    dismissals: u64,
    next_query: Instant,
    _prompt: PromptApply,
}

/// Ends the watch of a node, also if the runtime of its task ends.
struct Watch(Arc<ManagedView>);

impl NodeHandle {
    /// A waiter for an encoded query, for a port of your own. [`follow`](crate::typed::TypedHandle::follow) does the rest too.
    ///
    /// # Errors
    /// If the state machine is not [managed](crate::typed::Managed).
    pub fn waiter(&self, query: Bytes) -> Result<Waiter, ReadError> {
        let view = self
            .shared()
            .managed
            .clone()
            .filter(|it| it.has_waiters)
            .ok_or(ReadError::NotManaged)?;
        let (topic, dismissals) = (view.topic(&query), view.waiters().dismissals().0);
        let signal = view.waiters().join(topic);
        let (node, seen) = (self.clone(), signal.count.load(Ordering::Acquire));
        let (next_query, _prompt) = (Instant::now(), self.apply_promptly());
        Ok(Waiter { node, view, query, topic, signal, seen, dismissals, next_query, _prompt })
    }

    /// A member that is cut off applies nothing, and its waiters would take that for a state that does not change.
    fn watch_for_waiters(&self, view: &Arc<ManagedView>) {
        if !view.waiters().begin_watch() {
            return;
        }
        let (handle, watch) = (self.downgrade(), Watch(Arc::clone(view)));
        tokio::spawn(async move {
            loop {
                sleep(CHECK_INTERVAL).await;
                let waiters = watch.0.waiters();
                let Some(node) = handle().filter(|_| !waiters.is_empty()) else { return };
                let fresh = node.wait_until_fresh(Consistency::Linearizable, CHECK_INTERVAL).await;
                fresh.unwrap_or_else(|reason| waiters.dismiss(reason));
            }
        });
    }
}

impl Waiter {
    /// Waits until an entry may have changed the answer. Hold the result during the query: it bounds the queries of waiters.
    /// A call that is dropped misses nothing.
    ///
    /// # Errors
    /// As [`dismissed`](Self::dismissed), once for each dismissal.
    pub async fn changed(&mut self) -> Result<OwnedSemaphorePermit, ReadError> {
        let outcome = tokio::select! {
            biased;
            reason = self.dismissed() => Err(reason),
            turn = self.turn_after_change() => Ok(turn),
        };
        let waiters = self.view.waiters();
        self.dismissals = waiters.dismissals().0;
        let (turn, seen) = outcome?;
        (self.seen, self.next_query) = (seen, Instant::now() + QUERY_PAUSE);
        // A switch gives the query its topic. What was notified since then has not reached this waiter.
        let topic = self.view.topic(&self.query);
        if topic != self.topic {
            self.signal = waiters.join(topic);
            waiters.leave(std::mem::replace(&mut self.topic, topic));
            self.seen = self.signal.count.load(Ordering::Acquire).wrapping_sub(1);
        }
        Ok(turn)
    }

    /// Returns why this node cannot confirm that it is up to date, when that happens. Wait at another member then.
    pub async fn dismissed(&self) -> ReadError {
        let waiters = self.view.waiters();
        loop {
            let dismissed = waiters.dismissed.notified();
            self.node.watch_for_waiters(&self.view);
            match waiters.dismissals() {
                (count, Some(reason)) if count != self.dismissals => return reason,
                _ => dismissed.await,
            }
        }
    }

    /// A turn, and the count of the signal that a query now covers.
    async fn turn_after_change(&self) -> (OwnedSemaphorePermit, u64) {
        let (raised, count) =
            (self.signal.raised.notified(), || self.signal.count.load(Ordering::Acquire));
        if count() == self.seen {
            raised.await;
        }
        if self.next_query > Instant::now() {
            sleep_until(self.next_query).await;
        }
        // A query beside the state machine sees a change only once a flush that groups share is complete.
        let seen = count();
        Box::pin(self.node.shared().applied_to(self.node.position().index)).await;
        let turn = Arc::clone(&self.view.waiters().turns).acquire_owned().await;
        (turn.expect("it is never closed"), seen)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.view.waiters().leave(self.topic);
    }
}

impl Drop for Watch {
    /// A waiter that has come meanwhile starts the next watch.
    fn drop(&mut self) {
        self.0.waiters().end_watch();
        self.0.waiters().dismissed.notify_waiters();
    }
}
