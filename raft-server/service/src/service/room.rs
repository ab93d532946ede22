//! The room of one response of etcd's API in the budgets of its connection.

use std::sync::Arc;
use std::time::Duration;

use raft_server_store::etcd_types::Error;
use tokio::time::timeout;

use super::budgets::Fit;
use super::caller::Caller;
use super::message_budgets::{Charge, ConnectionBudget};
use super::request_space::SMALL_BYTES;

/// How long a call waits until its client has received earlier responses.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Holds room until it is dropped. The port charges the encoded response at once after that.
#[derive(Debug)]
pub(super) struct Room {
    /// `None` for a caller without a connection.
    budget: Option<Arc<ConnectionBudget>>,
    charge: Option<Charge>,
}

impl Room {
    pub(super) fn of(caller: &Caller) -> Self {
        Self { budget: caller.budget().cloned(), charge: None }
    }

    /// Holds so many bytes from now on. Returns false if it has no room yet, and there is none.
    pub(super) fn keep(&mut self, bytes: usize) -> bool {
        match (&mut self.charge, &self.budget) {
            (Some(charge), _) => charge.resize(bytes),
            (None, Some(budget)) if bytes > SMALL_BYTES => {
                self.charge = budget.try_take(bytes, Fit::Any);
                return self.charge.is_some();
            }
            (None, _) => {}
        }
        true
    }

    /// The same for a response that will grow further. It gives its room up if others have used up a budget.
    pub(super) fn grow(&mut self, bytes: usize) -> bool {
        self.charge.take_if(|charge| !charge.may_grow()).is_none() && self.keep(bytes)
    }

    /// Waits until it holds so many bytes.
    pub(super) async fn wait(&mut self, bytes: usize) -> Result<(), Error> {
        if !self.keep(bytes)
            && let Some(budget) = &self.budget
        {
            let charge = Box::pin(timeout(WAIT_MAX, budget.wait(bytes, Fit::Any))).await;
            self.charge = Some(charge.map_err(|_| Error::TOO_MANY_REQUESTS)?);
        }
        Ok(())
    }

    /// Waits for room for so many bytes, and hands it over.
    pub(super) async fn into_charge(mut self, bytes: u64) -> Result<Option<Charge>, Error> {
        self.wait(usize::try_from(bytes).unwrap_or(usize::MAX)).await?;
        Ok(self.charge)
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
            self.wait(bytes).await?;
        }
    }
}
