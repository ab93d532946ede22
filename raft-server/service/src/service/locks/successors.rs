//! Who leads an election after a resignation. One scan of the candidates serves all observers.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};

/// The scans whose results are kept for observers that come later, beside those that one waits for.
const KEPT_MAX: usize = 64;

/// The key of the leader, if there is one. `None` if the scan has failed.
type Found = Option<Option<Bytes>>;
/// The name of an election, and a revision.
type Moment = (Bytes, i64);

#[derive(Default, Debug)]
pub(super) struct Successors(Mutex<VecDeque<(Moment, Shared<BoxFuture<'static, Found>>)>>);

impl Successors {
    /// Runs the scan unless another observer has. It has a task of its own: that observer may not be polled while its
    /// client is slow.
    pub(super) fn at(
        &self,
        moment: Moment,
        scan: impl Future<Output = Found> + Send + 'static,
    ) -> Shared<BoxFuture<'static, Found>> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.retain(|(_, found)| !matches!(found.peek(), Some(None)));
        if let Some((_, found)) = kept.iter().find(|(known, _)| *known == moment) {
            return found.clone();
        }
        let found = tokio::spawn(scan).map(|ended| ended.ok().flatten()).boxed().shared();
        let mut place = 0;
        kept.retain(|(_, found)| {
            place += 1;
            place < KEPT_MAX || found.strong_count().is_some_and(|holders| holders > 1)
        });
        kept.push_front((moment, found.clone()));
        found
    }
}
