//! One stream of watches: takes turns between its requests, its queue and the history.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Fuse};
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::super::budgets::Share;
use super::super::caller::{Authorized, Caller};
use super::super::read_threads::ReadKind;
use super::super::state::Services;
use super::queue::{Item, Queue, Serial};
use super::requests::too_many_watches;
use super::watches::{NO_WATCH, Watch, Watches};
use crate::kv::access::Grants;
use crate::kv::data::Revision;
use crate::kv::messages::Error;
use crate::kv::messages::etcd::watch_request::Request;
use crate::kv::messages::etcd::{WatchRequest, WatchResponse};
use crate::kv::state_machine::{History, KvReader};

/// Bytes of events that one turn reads from the history; fewer while the budget of the identity is used up.
const HISTORY_BYTES_MAX: usize = 1 << 20;
const HISTORY_BYTES_MIN: usize = 16 << 10;
/// Items of the queue that one turn takes, so that they count for the budgets until shortly before they are sent.
const ITEMS_MAX: usize = 64;
/// An idle stream checks the rights of its watches so often.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(1);

struct WatchStream<R> {
    watches: Watches,
    requests: Fuse<Pin<Box<R>>>,
    /// Taken from the queue. With those that were handled, they contain all events up to `complete`.
    items: VecDeque<Item>,
    complete: Revision,
    delivered: watch::Receiver<Revision>,
    /// The revision of the store when the client has requested progress, until the response.
    progress_request: Option<Revision>,
    next_notification: Instant,
    _share: Share,
    _counted: Share,
}

impl Services {
    /// Serves a stream of watches. It continues after the last request, until it is dropped or fails.
    pub fn watch<R>(
        &self,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<WatchResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<WatchRequest, Error>> + Send,
    {
        let next = |mut stream: WatchStream<R>| async move {
            stream.next().await.map(|response| Some((response, stream)))
        };
        let opened = WatchStream::open(self.clone(), caller, requests);
        opened.map_ok(move |stream| stream::try_unfold(stream, next)).try_flatten_stream()
    }
}

impl<R: Stream<Item = Result<WatchRequest, Error>>> WatchStream<R> {
    async fn open(services: Services, caller: Caller, requests: R) -> Result<Self, Error> {
        services.prepare_read(true).await?;
        // Each watch is refused by itself.
        let account = services.authorize(&caller).ok().and_then(|it| it.account);
        let identity = caller.identity(account.as_ref());
        let budget = services.0.budgets.watches.of(&identity);
        Ok(Self {
            requests: Box::pin(requests).fuse(),
            items: VecDeque::new(),
            complete: Revision::ZERO,
            delivered: services.0.hub.delivered(),
            progress_request: None,
            next_notification: Instant::now() + services.0.config.options.progress_interval,
            _share: budget.take(1).ok_or_else(too_many_watches)?,
            _counted: services.0.counters.watch_streams.overdraw(1),
            watches: Watches {
                queue: Arc::new(Queue::new(services.0.budgets.event_bytes.of(&identity))),
                authorized: Authorized { grants: Grants::of_user(None), account },
                auth_revision: None,
                by_serial: Default::default(),
                serials: Default::default(),
                last_serial: 0,
                next_id: 0,
                behind: VecDeque::new(),
                joining: Default::default(),
                responses: VecDeque::new(),
                services,
                caller,
                budget,
            },
        })
    }

    async fn next(&mut self) -> Result<WatchResponse, Error> {
        loop {
            if let Some(response) = self.watches.responses.pop_front() {
                self.watches.services.0.counters.add_events(response.events.len());
                return Ok(response);
            }
            if let Some(serial) = self.watches.joining.first().copied() {
                self.read_history(serial).await?;
                continue;
            }
            let has_items = self.take_items();
            let behind = self.watches.behind.pop_front();
            if let Some(serial) = behind {
                self.read_history(serial).await?;
            }
            let is_busy = has_items || behind.is_some() || !self.watches.responses.is_empty();
            let request = if is_busy {
                self.requests.next().now_or_never().flatten()
            } else {
                self.wait().await
            };
            match request.transpose()?.and_then(|request| request.request) {
                Some(Request::CreateRequest(create)) => self.watches.create(create).await,
                Some(Request::CancelRequest(cancel)) => self.watches.cancel_by_id(cancel.watch_id),
                Some(Request::ProgressRequest(_)) => {
                    self.progress_request = Some(self.watches.services.0.reader.revision());
                }
                None => {}
            }
        }
    }

    /// Waits until there may be something to do. Returns a request if that is one.
    async fn wait(&mut self) -> Option<Result<WatchRequest, Error>> {
        let now = Instant::now();
        let awaits_progress = self.progress_request.is_some() || self.next_notification <= now;
        let mut due = now + RIGHTS_INTERVAL;
        if self.next_notification > now {
            due = due.min(self.next_notification);
        }
        tokio::select! {
            biased;
            Some(request) = self.requests.next() => return Some(request),
            () = self.watches.queue.woken() => {}
            Ok(()) = self.delivered.changed(), if awaits_progress => {}
            () = sleep_until(due) => {}
        }
        None
    }

    /// Responds to the next items. Returns whether there were any.
    fn take_items(&mut self) -> bool {
        if self.items.is_empty() {
            // In this order: the dispatcher fills the queues before it raises the revision.
            self.complete = *self.delivered.borrow_and_update();
            self.items = self.watches.queue.take().into();
        }
        // After the items are taken: they may have been written after a revocation.
        self.watches.check_rights();
        let has_items = !self.items.is_empty();
        let mut has_reported = false;
        for _ in 0..ITEMS_MAX {
            if !has_reported && self.items.front().is_none_or(|item| item.at > self.complete) {
                has_reported = true;
                self.report_progress();
            }
            let Some(Item { watch, at, events, .. }) = self.items.pop_front() else { break };
            match (events, self.watches.by_serial.get_mut(&watch)) {
                (Some(events), _) => {
                    self.watches.send(watch, at, events.into_iter().map(Arc::unwrap_or_clone));
                }
                (None, Some(behind)) => {
                    (behind.next, behind.watcher) = (behind.next.max(at), None);
                    self.watches.behind.push_back(watch);
                }
                (None, None) => {}
            }
        }
        if !has_reported && self.items.is_empty() {
            self.report_progress();
        }
        has_items
    }

    /// Responds with progress if it is due. All events of current watches up to `complete` are among the responses.
    ///
    /// A client continues after the revision of the last response. So progress must not be reported for a watch
    /// that is behind, nor below an event that was sent or the revision that a watch begins with.
    fn report_progress(&mut self) {
        let Watches { services, by_serial, responses, behind, .. } = &mut self.watches;
        let header = || services.header_at(self.complete.field());
        let progress =
            |watch_id| WatchResponse { header: header(), watch_id, ..Default::default() };
        let is_at = |watch: &Watch| watch.watcher.is_some() && watch.next <= self.complete.next();
        if self.progress_request.is_some_and(|requested| requested <= self.complete)
            && behind.is_empty()
            && by_serial.values().all(is_at)
        {
            self.progress_request = None;
            responses.push_back(progress(NO_WATCH));
        }
        let now = Instant::now();
        if self.next_notification <= now {
            self.next_notification = now + services.0.config.options.progress_interval;
            for watch in by_serial.values_mut().filter(|watch| watch.has_progress) {
                if std::mem::replace(&mut watch.is_quiet, true) && is_at(watch) {
                    responses.push_back(progress(watch.id));
                }
            }
        }
    }

    /// Reads one part of the history for a watch that is behind or joining.
    async fn read_history(&mut self, serial: Serial) -> Result<(), Error> {
        let watches = &mut self.watches;
        let Some(watch) = watches.by_serial.get(&serial) else { return Ok(()) };
        let joined_at = watch.watcher.as_ref().map(|watcher| watcher.from.previous());
        let last = joined_at.unwrap_or_else(|| watches.services.0.reader.revision());
        let (filter, from) = (watch.filter.clone(), watch.next);
        let is_short = watches.queue.of_identity.is_used_up();
        let bytes_max = if is_short { HISTORY_BYTES_MIN } else { HISTORY_BYTES_MAX };
        let read = move |reader: &KvReader, waiting: &_| {
            reader.history(&filter, (from, last), bytes_max, waiting)
        };
        let history = watches.services.read(ReadKind::History, read).await?;
        watches.check_rights();
        match history {
            History::Compacted(revision) => {
                let (header, compact_revision) = (watches.services.header_at(0), revision.field());
                watches.cancel(
                    serial,
                    WatchResponse { header, compact_revision, ..Default::default() },
                );
            }
            History::TooLarge(at) => {
                let cancel_reason = format!(
                    "the events of revision {at} are too large: watch fewer keys, or without prev_kv"
                );
                let header = watches.services.header();
                watches
                    .cancel(serial, WatchResponse { header, cancel_reason, ..Default::default() });
            }
            History::Events { events, up_to } => {
                watches.send(serial, up_to.max(from.previous()), events.into_iter());
                match (up_to >= last, joined_at) {
                    (true, None) => watches.join(serial),
                    (true, Some(_)) => drop(watches.joining.remove(&serial)),
                    (false, None) => watches.behind.push_back(serial),
                    (false, Some(_)) => {}
                }
            }
        }
        Ok(())
    }
}
