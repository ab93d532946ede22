//! The room of one response of etcd's API in the budgets of its connection.

use std::sync::Arc;
use std::time::Duration;

use raft_server_port::budgets::{Charge, Class, ConnectionBudget, Fit, while_moving};
use raft_server_store::etcd_types::Error;

use super::auth::caller::Caller;

/// Responses up to this length count for no budget: their streams take as much.
pub(crate) const UNCHARGED_BYTES: usize = 4 << 10;
/// A write gives up if its client receives no earlier response for so long: it holds space that other requests need.
const WRITE_PATIENCE: Duration = Duration::from_secs(30);

/// Holds room until it is dropped. The port charges the encoded response at once after that.
#[derive(Debug)]
pub(super) struct Room {
    /// `None` for a caller without a connection.
    budget: Option<Arc<ConnectionBudget>>,
    class: Class,
    /// With the class for its length.
    charge: Option<(Class, Charge)>,
}

impl Room {
    pub(super) fn of(caller: &Caller) -> Self {
        Self::in_class(caller, Class::Call)
    }

    pub(super) fn in_class(caller: &Caller, class: Class) -> Self {
        Self { budget: caller.budget().cloned(), class, charge: None }
    }

    /// The response is sent in parts.
    pub(super) fn turn_into_stream(&mut self) {
        self.class = Class::Stream;
        self.charge.take_if(|(class, _)| *class != Class::Stream);
    }

    /// Whether the parts of a response should be short.
    pub(super) fn is_scarce(&self) -> bool {
        self.budget.as_ref().is_some_and(|budget| budget.has_many_streams())
    }

    /// Holds so many bytes from now on. Returns false if it has no room yet, and there is none.
    pub(super) fn keep(&mut self, bytes: usize) -> bool {
        let class = self.class.of_length(bytes);
        self.charge.take_if(|(before, _)| *before == Class::Short && class != Class::Short);
        match (&mut self.charge, &self.budget) {
            (Some((_, charge)), _) => charge.resize(bytes),
            (None, Some(budget)) if bytes > UNCHARGED_BYTES => {
                self.charge = budget.try_take(class, bytes, Fit::Any).map(|charge| (class, charge));
                return self.charge.is_some();
            }
            (None, _) => {}
        }
        true
    }

    /// The same for a response that will grow further. It gives its room up if others have used up a budget.
    pub(super) fn grow(&mut self, bytes: usize) -> bool {
        self.charge.take_if(|(_, charge)| !charge.may_grow()).is_none() && self.keep(bytes)
    }

    /// Waits until it holds so many bytes.
    pub(super) async fn wait(&mut self, bytes: usize) {
        if !self.keep(bytes)
            && let Some(budget) = &self.budget
        {
            let class = self.class.of_length(bytes);
            self.charge = Some((class, Box::pin(budget.wait(class, bytes, Fit::Any)).await));
        }
    }

    /// Waits for room for the output of a write, and hands it over.
    pub(super) async fn into_charge(mut self, bytes: u64) -> Result<Option<Charge>, Error> {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        if !self.keep(bytes)
            && let Some(budget) = &self.budget
        {
            let class = self.class.of_length(bytes);
            let (progress, charge) =
                (|| budget.progress(class), || budget.wait(class, bytes, Fit::Any));
            let charge = Box::pin(while_moving(WRITE_PATIENCE, progress, charge())).await;
            return charge.ok_or(Error::TOO_MANY_REQUESTS).map(Some);
        }
        Ok(self.charge.map(|(_, charge)| charge))
    }

    /// Reads once more, in its turn, if there is no room for the result.
    pub(super) async fn read<T, F: Future<Output = Result<T, Error>>>(
        &mut self,
        read: impl Fn() -> F,
        bytes_of: impl Fn(&T) -> usize,
    ) -> Result<T, Error> {
        loop {
            let result = read().await?;
            let bytes = bytes_of(&result);
            if self.keep(bytes) {
                return Ok(result);
            }
            drop(result);
            self.wait(bytes).await;
        }
    }
}
