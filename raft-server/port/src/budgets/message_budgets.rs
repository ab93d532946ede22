//! Budgets for the memory of large requests, and of responses from before they are produced until they are written.
//! The connections of an identity share them, at both ports.
//!
//! A request whose response may be large is charged before anything is proposed for it. The native port charges the
//! largest possible response, and the etcd port an estimate for commands of etcd's API. The charge is
//! corrected once the size is known. While a budget is exhausted, requests wait.
//!
//! Responses that a client does not read keep their charge. So the etcd port has [classes](Class) with separate budgets.
//!
//! Small responses are not charged: the number of requests in flight bounds them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::amounts::{Budget, ByIdentity, Fit, Share};
use super::request_space::{RequestBudget, RequestSpace};
use super::usage::Usage;

/// The largest response of the native port that is not charged, in bytes of keys and values.
const UNCHARGED_BYTES_MAX: u64 = 1 << 10;

/// The longest response in the class of short ones.
const SHORT_BYTES_MAX: usize = 128 << 10;
/// The quarters of the limits that the budgets of calls, of short responses and of streams have.
const QUARTERS: [usize; 3] = [4, 1, 3];

/// What a response waits behind. No response waits for one that has other budgets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// The only response of a call.
    Call,
    /// The same budgets for a range, which may exceed that of its connection.
    Range,
    /// A short response of either.
    Short,
    /// A part of a large range, or a response of a stream.
    Stream,
}

/// The budgets of one class of a connection.
#[derive(Debug)]
struct ClassBudgets {
    own: Arc<Budget>,
    /// Half the size of `shared`. The connections of the identity use it before their own budgets, so that one with
    /// unread responses goes on, and yet cannot take everything.
    spare: Arc<Budget>,
    /// Of the identity. It is acquired last: a request that holds a part of it waits for no other part.
    shared: Arc<Budget>,
}

/// The budgets of all connections of a node.
#[derive(Debug)]
pub struct MessageBudgets {
    connection_bytes_max: usize,
    /// The spare and the shared budget of each class.
    responses: [[ByIdentity; 2]; 3],
    /// With and without a reservation.
    requests: [ByIdentity; 2],
    usage: Arc<Usage>,
}

/// A budget has no space for a response at present.
#[derive(Debug)]
pub struct BudgetExhausted;

/// The budgets of one connection.
#[derive(Debug)]
pub struct ConnectionBudget {
    responses: [ClassBudgets; 3],
    requests: Arc<RequestBudget>,
}

/// The space of a response in both budgets, until this is dropped.
#[derive(Debug)]
pub struct Charge {
    shares: [Share; 2],
    bytes: usize,
    usage: Arc<Usage>,
}

impl MessageBudgets {
    /// Takes the limits for a connection's responses, an identity's responses and an identity's requests.
    pub fn new(
        connection_bytes_max: usize,
        identity_bytes_max: usize,
        identity_request_bytes_max: usize,
    ) -> Self {
        Self {
            connection_bytes_max: connection_bytes_max.max(1),
            responses: QUARTERS.map(|quarters| {
                let bytes_max = part_of(identity_bytes_max, quarters);
                [bytes_max / 2, bytes_max].map(ByIdentity::new)
            }),
            requests: [identity_request_bytes_max.max(1); 2].map(ByIdentity::new),
            usage: Arc::default(),
        }
    }

    /// The counters of all these budgets.
    pub const fn usage(&self) -> &Arc<Usage> {
        &self.usage
    }

    /// The budgets of a new connection of a client.
    pub fn connection(&self, identity: &str) -> ConnectionBudget {
        let [reserved, unreserved] = self.requests.each_ref().map(|it| it.of(identity));
        let usage = Arc::clone(&self.usage);
        ConnectionBudget {
            responses: std::array::from_fn(|class| {
                let [spare, shared] = self.responses[class].each_ref().map(|it| it.of(identity));
                let own = Budget::new(part_of(self.connection_bytes_max, QUARTERS[class]));
                ClassBudgets { own, spare, shared }
            }),
            requests: Arc::new(RequestBudget {
                reserved,
                unreserved,
                usage,
                turn: Default::default(),
            }),
        }
    }
}

impl Class {
    /// The class of such a response with this length.
    pub const fn of_length(self, bytes: usize) -> Self {
        match self {
            Self::Call | Self::Range if bytes <= SHORT_BYTES_MAX => Self::Short,
            Self::Call | Self::Range | Self::Short | Self::Stream => self,
        }
    }
}

impl ConnectionBudget {
    /// The space for a request of the identity.
    pub fn request_space(&self) -> RequestSpace {
        RequestSpace::new(Arc::clone(&self.requests))
    }

    /// Waits until the whole of a response of the native port fits. `None` if it is small.
    pub async fn charge(&self, bytes: u64) -> Option<Charge> {
        let bytes = self.chargeable(bytes)?;
        match self.try_take(Class::Call, bytes, Fit::Whole) {
            Some(charge) => Some(charge),
            // The future is large, and most requests do not wait.
            None => Some(Box::pin(self.wait(Class::Call, bytes, Fit::Whole)).await),
        }
    }

    /// The same without waiting.
    pub fn try_charge(&self, bytes: u64) -> Result<Option<Charge>, BudgetExhausted> {
        let Some(bytes) = self.chargeable(bytes) else { return Ok(None) };
        self.try_take(Class::Call, bytes, Fit::Whole).ok_or(BudgetExhausted).map(Some)
    }

    /// `None` if a budget has no room.
    pub fn try_take(&self, class: Class, bytes: usize, fit: Fit) -> Option<Charge> {
        let first = self.try_take_first(class, bytes, fit)?;
        Some(self.charged([first, self.budgets(class).shared.try_take(bytes, fit)?], bytes))
    }

    /// Waits until the budgets have room, in the order of the calls.
    pub async fn wait(&self, class: Class, bytes: usize, fit: Fit) -> Charge {
        let ClassBudgets { own, spare, shared } = self.budgets(class);
        let count = || self.requests.usage.waits.fetch_add(1, Ordering::Relaxed);
        let wait = |budget: &Arc<Budget>| Arc::clone(budget).wait(bytes, fit);
        let first = if let Some(share) = self.try_take_first(class, bytes, fit) {
            share
        } else {
            count();
            tokio::select! {
                biased;
                share = wait(spare), if class != Class::Call => share,
                share = wait(own) => share,
            }
        };
        let second = if let Some(share) = shared.try_take(bytes, fit) {
            share
        } else {
            count();
            wait(shared).await
        };
        self.charged([first, second], bytes)
    }

    /// Charges a response that is in memory already.
    pub fn overdraw(&self, class: Class, bytes: usize) -> Charge {
        let ClassBudgets { own, spare, shared } = self.budgets(class);
        let first = if class == Class::Call || spare.is_used_up() { own } else { spare };
        self.charged([first, shared].map(|budget| budget.overdraw(bytes)), bytes)
    }

    /// Whether streams should hold as little as they can: they use a sixteenth of the budget of their identity.
    pub fn has_many_streams(&self) -> bool {
        let shared = &self.budgets(Class::Stream).shared;
        shared.used() >= Budget::max(shared) / 16
    }

    /// It changes while the calls that wait in a class advance.
    pub fn progress(&self, class: Class) -> [usize; 3] {
        let ClassBudgets { own, spare, shared } = self.budgets(class);
        [own, spare, shared].map(|budget| budget.served())
    }

    fn try_take_first(&self, class: Class, bytes: usize, fit: Fit) -> Option<Share> {
        let ClassBudgets { own, spare, .. } = self.budgets(class);
        let spare = (class != Class::Call).then(|| spare.try_take(bytes, fit));
        spare.flatten().or_else(|| own.try_take(bytes, fit))
    }

    const fn budgets(&self, class: Class) -> &ClassBudgets {
        match class {
            Class::Call | Class::Range => &self.responses[0],
            Class::Short => &self.responses[1],
            Class::Stream => &self.responses[2],
        }
    }

    /// The bytes to charge for a response of that size; `None` if it is small.
    fn chargeable(&self, bytes: u64) -> Option<usize> {
        let ClassBudgets { own, shared, .. } = self.budgets(Class::Call);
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
    pub fn shared_budget(&self) -> Arc<Budget> {
        self.shares[1].budget()
    }

    /// Releases what the response does not need. The charge of a response that is larger than
    /// expected stays the same.
    pub fn correct(&mut self, bytes: u64) {
        self.resize(usize::try_from(bytes).unwrap_or(usize::MAX).min(self.bytes));
    }

    /// Whether [`Share::may_grow`] holds in each budget.
    pub fn may_grow(&self) -> bool {
        self.shares.iter().all(Share::may_grow)
    }

    /// Releases a part, or overdraws the budgets.
    pub fn resize(&mut self, bytes: usize) {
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

fn part_of(bytes: usize, quarters: usize) -> usize {
    (bytes - bytes / 4 * (4 - quarters)).max(1)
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
        let [mut first, second] =
            [(); 2].map(|()| connection.try_take(Class::Call, 2_000, Fit::Any).unwrap());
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
        let ClassBudgets { own, shared, .. } = connection.budgets(Class::Call);
        assert_eq!([own.used(), shared.used()], [0, 0]);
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

    #[test]
    fn unread_responses_of_one_class_stop_no_other_class_and_no_other_connection() {
        const CLASSES: [Class; 3] = [Class::Range, Class::Short, Class::Stream];
        for (class, bytes_max) in CLASSES.into_iter().zip([44_000, 11_000, 33_000]) {
            let budgets = budgets(4_000, 80_000);
            let (unread, other) = (budgets.connection("a"), budgets.connection("a"));
            let _all: Vec<_> =
                std::iter::from_fn(|| unread.try_take(class, 500, Fit::Any)).collect();
            assert_eq!(charged(&budgets), bytes_max);
            let mut waiting = Box::pin(unread.wait(class, 500, Fit::Any));
            assert!(waiting.as_mut().now_or_never().is_none());
            assert!(other.try_take(class, 500, Fit::Any).is_some());
            assert_eq!(
                CLASSES.map(|it| unread.try_take(it, 1, Fit::Any).is_none()),
                CLASSES.map(|it| it == class)
            );
        }
    }

    /// Otherwise a stream that is not read would keep a large write of its connection waiting for ever.
    #[test]
    fn room_is_found_beside_responses_that_overdraw_the_budget() {
        let budgets = budgets(10_000, 100_000);
        let connection = budgets.connection("a");
        let _unread = connection.overdraw(Class::Call, 9_999);
        let large = connection.wait(Class::Call, 50_000, Fit::Any).now_or_never().unwrap();
        let mut next = Box::pin(connection.wait(Class::Call, 1, Fit::Any));
        assert!(next.as_mut().now_or_never().is_none());
        drop(large);
        assert!(next.now_or_never().is_some());
    }
}
