//! The metrics that a program adds. Nothing that goes wrong with them spoils the metrics of the node.

use std::collections::BTreeSet;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raft_server_node::metrics::{Page, text_of};
use raft_server_node::typed::{RequestTypes, TypedHandle, decode};
use raft_server_node::{BoxError, Consistency};

use crate::overview::without_end;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::service";

/// A state machine that hangs must not make the whole scrape fail.
const QUERY_TIME_MAX: Duration = Duration::from_secs(1);

/// What the names of the node's metrics begin with.
const OF_NODE: [&str; 3] = ["raft_", "etcd_", "process_"];

/// Writes metrics from an encoded answer.
pub(super) type Write = dyn Fn(&mut Page<'_, '_>, &[u8]) -> Result<(), BoxError> + Send + Sync;

/// Makes the lines of some metrics. `None` if that has failed.
pub(super) type Scrape = Box<dyn Fn() -> BoxFuture<'static, Option<String>> + Send + Sync>;

/// One call of [`Service::metrics`](super::Service::metrics).
#[derive(Clone)]
pub(super) struct Declared {
    query: Bytes,
    write: Arc<Write>,
}

impl Declared {
    pub(super) fn new<R: RequestTypes>(
        query: Bytes,
        write: impl Fn(&mut Page<'_, '_>, R::Answer) -> fmt::Result + Send + Sync + 'static,
    ) -> Self {
        Self { query, write: Arc::new(move |page, answer| Ok(write(page, decode(answer)?)?)) }
    }

    /// The first of consecutive failures is logged.
    pub(super) fn at<R: RequestTypes + 'static>(self, machine: TypedHandle<R>) -> Scrape {
        let shared = Arc::new((self, machine.time_max(QUERY_TIME_MAX), AtomicBool::new(false)));
        Box::new(move || {
            let shared = Arc::clone(&shared);
            Box::pin(async move {
                let (declared, machine, has_failed) = &*shared;
                let lines = declared.read(machine).await;
                if let (false, Err(error)) =
                    (has_failed.swap(lines.is_err(), Ordering::Relaxed), &lines)
                {
                    tracing::warn!(target: TARGET, %error, "metrics of the program are missing");
                }
                lines.ok()
            })
        })
    }

    async fn read<R: RequestTypes>(&self, machine: &TypedHandle<R>) -> Result<String, BoxError> {
        let local = Consistency::Local { staleness_max: None };
        lines(Arc::clone(&self.write), machine.read_encoded(self.query.clone(), local).await?)
    }
}

/// The lines of all scrapes, and a count of those that are missing. Prometheus would take a repeated name for an error.
pub(super) fn joined(scrapes: Vec<Option<String>>) -> String {
    if scrapes.is_empty() {
        return String::new();
    }
    let (mut text, mut taken, mut missing) = (String::new(), BTreeSet::new(), 0);
    for lines in &scrapes {
        match lines.as_ref().filter(|lines| names(lines).all(|name| taken.insert(name))) {
            Some(lines) => text += lines,
            None => missing += 1,
        }
    }
    let help = "Queries of the program whose metrics are missing in this scrape";
    let count = text_of(move |page| page.gauge("raft_program_metrics_missing", help, missing));
    text + without_end(&count.unwrap_or_default())
}

fn lines(write: Arc<Write>, answer: Bytes) -> Result<String, BoxError> {
    let cause = Arc::new(Mutex::new(None));
    let slot = Arc::clone(&cause);
    let page = text_of(move |page| {
        let written = catch_unwind(AssertUnwindSafe(|| write(page, &answer)));
        *slot.lock().unwrap_or_else(PoisonError::into_inner) =
            written.unwrap_or_else(|_| Err("writing them has panicked".into())).err();
        Ok(())
    })?;
    if let Some(error) = cause.lock().unwrap_or_else(PoisonError::into_inner).take() {
        return Err(error);
    }
    names(&page).try_for_each(check_name)?;
    Ok(without_end(&page).to_owned())
}

fn names(lines: &str) -> impl Iterator<Item = &str> {
    lines.lines().filter_map(|line| Some(line.strip_prefix("# TYPE ")?.rsplit_once(' ')?.0))
}

fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.starts_with(|it: char| !it.is_ascii_digit())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_:".contains(&it));
    if !is_valid {
        return Err(format!("name the metric `{name}` with letters, digits and `_` only"));
    }
    match OF_NODE.iter().find(|prefix| name.starts_with(**prefix)) {
        Some(prefix) => Err(format!("rename the metric `{name}`: `{prefix}` is for the node")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gauge(name: &'static str) -> Result<String, BoxError> {
        lines(Arc::new(move |page, _| Ok(page.gauge(name, "A number", 1)?)), Bytes::new())
    }

    #[test]
    fn metrics_that_would_spoil_the_page_are_left_out_and_counted() {
        for name in ["", "1a", "jobs waiting", "jobs-waiting", "raft_term"] {
            assert!(gauge(name).unwrap_err().to_string().contains(&format!("`{name}`")));
        }
        assert!(lines(Arc::new(|_, _| panic!("a bug")), Bytes::new()).is_err());
        let text = joined(vec![gauge("a").ok(), None, gauge("b").ok(), gauge("a").ok()]);
        let values = Vec::from_iter(text.lines().filter(|line| !line.starts_with("# ")));
        assert_eq!(values, ["a 1", "b 1", "raft_program_metrics_missing 2"]);
        assert!(!text.contains("# EOF") && joined(Vec::new()).is_empty());
    }
}
