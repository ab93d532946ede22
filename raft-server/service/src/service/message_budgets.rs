//! Budgets for the memory of large requests, and of responses from before they are produced until they are written.
//! The connections of an identity share them, at both ports.
//!
//! A request whose response may be large is charged before anything is proposed for it. The native port charges the
//! largest possible response, and the [gate](super::gate) an estimate for commands of etcd's API. The charge is
//! corrected once the size is known. While a budget is exhausted, requests wait.
//!
//! Small responses are not charged: the number of requests in flight bounds them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::budgets::{Budget, ByIdentity, Fit, Share};
use super::request_space::{RequestBudget, RequestSpace};
use super::usage::Usage;

/// The largest response of the native port that is not charged, in bytes of keys and values.
const UNCHARGED_BYTES_MAX: u64 = 1 << 10;

/// The budgets of all connections of a node.
#[derive(Debug)]
pub(crate) struct MessageBudgets {
    connection_bytes_max: usize,
    responses: ByIdentity,
    /// With and without a reservation.
    requests: [ByIdentity; 2],
    usage: Arc<Usage>,
}

/// A budget has no space for a response at present.
#[derive(Debug)]
pub(crate) struct BudgetExhausted;

/// The budgets of one connection.
#[derive(Debug)]
pub(crate) struct ConnectionBudget {
    /// Its own, and that of its identity. Every caller acquires in this order: a request that holds space of the
    /// second waits for nothing else.
    responses: [Arc<Budget>; 2],
    requests: Arc<RequestBudget>,
}

/// The space of a response in both budgets, until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    shares: [Share; 2],
    bytes: usize,
    usage: Arc<Usage>,
}

impl MessageBudgets {
    pub(crate) fn new(
        connection_bytes_max: usize,
        identity_bytes_max: usize,
        identity_request_bytes_max: usize,
    ) -> Self {
        Self {
            connection_bytes_max: connection_bytes_max.max(1),
            responses: ByIdentity::new(identity_bytes_max.max(1)),
            requests: [identity_request_bytes_max.max(1); 2].map(ByIdentity::new),
            usage: Arc::default(),
        }
    }

    pub(crate) const fn usage(&self) -> &Arc<Usage> {
        &self.usage
    }

    /// The budgets of a new connection of a client.
    pub(crate) fn connection(&self, identity: &str) -> ConnectionBudget {
        let [reserved, unreserved] = self.requests.each_ref().map(|it| it.of(identity));
        let usage = Arc::clone(&self.usage);
        ConnectionBudget {
            responses: [Budget::new(self.connection_bytes_max), self.responses.of(identity)],
            requests: Arc::new(RequestBudget {
                reserved,
                unreserved,
                usage,
                turn: Default::default(),
            }),
        }
    }
}

impl ConnectionBudget {
    /// The space for a request of the identity.
    pub(crate) fn request_space(&self) -> RequestSpace {
        RequestSpace::new(Arc::clone(&self.requests))
    }

    /// Waits until the whole of a response of the native port fits. `None` if it is small.
    pub(crate) async fn charge(&self, bytes: u64) -> Option<Charge> {
        let bytes = self.chargeable(bytes)?;
        match self.try_take(bytes, Fit::Whole) {
            Some(charge) => Some(charge),
            // The future is large, and most requests do not wait.
            None => Some(Box::pin(self.wait(bytes, Fit::Whole)).await),
        }
    }

    /// The same without waiting.
    pub(crate) fn try_charge(&self, bytes: u64) -> Result<Option<Charge>, BudgetExhausted> {
        let Some(bytes) = self.chargeable(bytes) else { return Ok(None) };
        self.try_take(bytes, Fit::Whole).ok_or(BudgetExhausted).map(Some)
    }

    /// `None` if a budget has no room.
    pub(crate) fn try_take(&self, bytes: usize, fit: Fit) -> Option<Charge> {
        let [own, shared] = &self.responses;
        Some(self.charged([own.try_take(bytes, fit)?, shared.try_take(bytes, fit)?], bytes))
    }

    /// Waits until both budgets have room, in the order of the calls.
    pub(crate) async fn wait(&self, bytes: usize, fit: Fit) -> Charge {
        let take = async |budget: &Arc<Budget>| {
            if let Some(share) = budget.try_take(bytes, fit) {
                return share;
            }
            self.requests.usage.waits.fetch_add(1, Ordering::Relaxed);
            Arc::clone(budget).wait(bytes, fit).await
        };
        let [own, shared] = &self.responses;
        self.charged([take(own).await, take(shared).await], bytes)
    }

    /// Charges a response that is in memory already.
    pub(crate) fn overdraw(&self, bytes: usize) -> Charge {
        self.charged(self.responses.each_ref().map(|budget| budget.overdraw(bytes)), bytes)
    }

    /// The bytes to charge for a response of that size; `None` if it is small.
    fn chargeable(&self, bytes: u64) -> Option<usize> {
        let [own, shared] = &self.responses;
        let bytes_max = Budget::max(own).min(Budget::max(shared));
        (bytes > UNCHARGED_BYTES_MAX)
            .then(|| usize::try_from(bytes).unwrap_or(usize::MAX).min(bytes_max))
    }

    fn charged(&self, shares: [Share; 2], bytes: usize) -> Charge {
        let usage = Arc::clone(&self.requests.usage);
        usage.add(bytes);
        Charge { shares, bytes, usage }
    }
}

impl Charge {
    /// The budget of its identity.
    pub(crate) fn shared_budget(&self) -> Arc<Budget> {
        self.shares[1].budget()
    }

    /// Releases what the response does not need. The charge of a response that is larger than
    /// expected stays the same.
    pub(crate) fn correct(&mut self, bytes: u64) {
        self.resize(usize::try_from(bytes).unwrap_or(usize::MAX).min(self.bytes));
    }

    pub(crate) fn may_grow(&self) -> bool {
        self.shares.iter().all(Share::may_grow)
    }

    /// Releases a part, or overdraws the budgets.
    pub(crate) fn resize(&mut self, bytes: usize) {
        self.usage.charged_bytes.fetch_sub(self.bytes as u64, Ordering::Relaxed);
        self.usage.add(bytes);
        self.shares.iter_mut().for_each(|share| share.resize(bytes));
        self.bytes = bytes;
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.usage.charged_bytes.fetch_sub(self.bytes as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn budgets(connection_bytes_max: usize, identity_bytes_max: usize) -> MessageBudgets {
        MessageBudgets::new(connection_bytes_max, identity_bytes_max, 1)
    }

    fn charged(budgets: &MessageBudgets) -> u64 {
        budgets.usage.charged_bytes.load(Ordering::Relaxed)
    }

    #[test]
    fn only_the_largest_charge_grows_beyond_the_budget() {
        let budgets = budgets(10_000, 100_000);
        let connection = budgets.connection("a");
        let [mut first, second] = [(); 2].map(|()| connection.try_take(2_000, Fit::Any).unwrap());
        assert!(first.may_grow() && second.may_grow());
        first.resize(10_000);
        assert!(first.may_grow() && !second.may_grow());
    }

    #[test]
    fn request_waits_until_its_connection_has_space() {
        let budgets = budgets(10_000, 100_000);
        let connection = budgets.connection("a");
        let mut first = connection.charge(8_000).now_or_never().unwrap().unwrap();
        let mut second = Box::pin(connection.charge(5_000));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(connection.try_charge(5_000).is_err());
        first.correct(3_000);
        let second = second.now_or_never().expect("3,000 of 10,000 are charged");
        assert_eq!(charged(&budgets), 8_000);
        drop((first, second));
        assert_eq!(charged(&budgets), 0);
        assert_eq!(connection.responses.each_ref().map(|budget| budget.used()), [0, 0]);
        assert_eq!(budgets.usage.charged_bytes_peak.load(Ordering::Relaxed), 8_000);
        assert_eq!(budgets.usage.waits.load(Ordering::Relaxed), 1);
    }

    /// A client does not get more space by opening more connections; other clients have their own.
    #[test]
    fn connections_of_an_identity_share_its_budget() {
        let budgets = budgets(10_000, 15_000);
        let (first, second) = (budgets.connection("a"), budgets.connection("a"));
        let other = budgets.connection("b");
        let _taken = first.charge(10_000).now_or_never().unwrap();
        assert!(second.charge(10_000).now_or_never().is_none());
        assert!(second.try_charge(10_000).is_err());
        assert!(second.charge(5_000).now_or_never().is_some());
        assert!(other.charge(10_000).now_or_never().is_some());
    }

    /// The connections of an identity are served in turn, whatever each of them requests.
    #[test]
    fn space_is_assigned_to_the_request_that_waits_longest() {
        let budgets = budgets(10_000, 10_000);
        let (first, second) = (budgets.connection("a"), budgets.connection("a"));
        let taken = first.charge(6_000).now_or_never().unwrap();
        let mut large = Box::pin(second.charge(9_000));
        assert!(large.as_mut().now_or_never().is_none());
        let mut small = Box::pin(first.charge(2_000));
        assert!(small.as_mut().now_or_never().is_none(), "it does not overtake");
        drop(taken);
        let large = large.now_or_never().expect("it was first");
        assert!(small.as_mut().now_or_never().is_none());
        drop(large);
        assert!(small.now_or_never().is_some());
    }

    #[test]
    fn response_above_the_budget_gets_the_whole_budget() {
        let budgets = budgets(10_000, 5_000);
        let connection = budgets.connection("a");
        let mut alone = connection.charge(u64::MAX).now_or_never().unwrap().unwrap();
        assert_eq!(charged(&budgets), 5_000);
        assert!(connection.charge(2_000).now_or_never().is_none());
        alone.correct(1 << 40);
        assert_eq!(charged(&budgets), 5_000, "it is never charged more than the budget");
        drop(alone);
        assert!(connection.charge(2_000).now_or_never().is_some());
    }

    /// Most responses are small; they are never charged and never wait.
    #[test]
    fn small_responses_are_not_charged() {
        let budgets = budgets(10_000, 10_000);
        let connection = budgets.connection("a");
        let _all = connection.charge(10_000).now_or_never().unwrap();
        assert!(connection.charge(UNCHARGED_BYTES_MAX).now_or_never().unwrap().is_none());
        assert!(connection.try_charge(UNCHARGED_BYTES_MAX).unwrap().is_none());
        assert!(connection.try_charge(UNCHARGED_BYTES_MAX + 1).is_err());
    }

    /// Otherwise a stream that is not read would keep a large write of its connection waiting for ever.
    #[test]
    fn room_is_found_beside_responses_that_overdraw_the_budget() {
        let budgets = budgets(10_000, 100_000);
        let connection = budgets.connection("a");
        let _unread = connection.overdraw(9_999);
        let large = connection.wait(50_000, Fit::Any).now_or_never().unwrap();
        let mut next = Box::pin(connection.wait(1, Fit::Any));
        assert!(next.as_mut().now_or_never().is_none());
        drop(large);
        assert!(next.now_or_never().is_some());
    }
}
