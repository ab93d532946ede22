//! One stream of watches: takes turns between its requests, its queue and the history.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, SelectAll};
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, TryStreamExt};
use raft_server_protocol::commands::Revision;
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{WatchRequest, WatchResponse};
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};

use super::requests::too_many_watches;
use super::watches::{NO_WATCH, Watch, Watches};
use crate::service::budgets::Share;
use crate::service::caller::{Authorized, Caller};
use crate::service::room::SMALL_BYTES;
use crate::service::state::Services;
use crate::service::watchers::queue::{Item, Queue};
use crate::service::watchers::response::SharedResponse;

/// Items of the queue that one turn takes, so that they count for the budgets until shortly before they are sent.
const ITEMS_MAX: usize = 64;
/// An idle stream checks the rights of its watches so often.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(1);
/// How often a stream looks for a place in the budget of large revisions.
const PLACE_INTERVAL: Duration = Duration::from_millis(50);

struct WatchStream<R> {
    watches: Watches,
    /// The set polls them only after they have woken, and not for every event.
    requests: SelectAll<Pin<Box<R>>>,
    /// Taken from the queue. With those that were handled, they contain all events up to `complete`.
    items: VecDeque<Item>,
    complete: Revision,
    delivered: watch::Receiver<Revision>,
    /// The revision of the store when the client has requested progress, until the response.
    progress_request: Option<Revision>,
    next_notification: Instant,
    /// Ends a wait. It is not set again for each event.
    timer: Pin<Box<Sleep>>,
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
        self.watch_shared(caller, requests).map_ok(SharedResponse::into_message)
    }

    /// The same for a port that sends the responses as they are.
    pub(crate) fn watch_shared<R>(
        &self,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<SharedResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<WatchRequest, Error>> + Send,
    {
        // The stream and this future move for each response. So what is large is in a box.
        let next = |mut stream: Box<WatchStream<R>>| async move {
            stream.next().await.map(|response| Some((response, stream)))
        };
        let opened = Box::pin(WatchStream::open(self.clone(), caller, requests));
        opened.map_ok(move |stream| stream::try_unfold(Box::new(stream), next)).try_flatten_stream()
    }
}

impl<R: Stream<Item = Result<WatchRequest, Error>>> WatchStream<R> {
    async fn open(services: Services, caller: Caller, requests: R) -> Result<Self, Error> {
        services.prepare_read(true).await?;
        // Each watch is refused by itself.
        let account = services.authorize(&caller).ok().and_then(|it| it.account);
        let identity = caller.identity(account.as_ref());
        let budget = services.0.budgets.watches.of(&identity);
        let large_revisions = services.0.budgets.large_revisions.of(&identity);
        Ok(Self {
            requests: stream::select_all([Box::pin(requests)]),
            items: VecDeque::new(),
            complete: Revision::ZERO,
            delivered: services.0.hub.delivered(),
            progress_request: None,
            next_notification: Instant::now() + services.0.config.options.progress_interval,
            timer: Box::pin(sleep(Duration::ZERO)),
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
                awaiting_place: VecDeque::new(),
                joining: Default::default(),
                responses: VecDeque::new(),
                services,
                caller,
                budget,
                large_revisions,
            },
        })
    }

    async fn next(&mut self) -> Result<SharedResponse, Error> {
        loop {
            if let Some(response) = self.watches.responses.pop_front() {
                self.watches.services.0.counters.add_events(response.events());
                return Ok(response);
            }
            if let Some(serial) = self.watches.joining.first().copied() {
                Box::pin(self.watches.read_history(serial, None)).await?;
                continue;
            }
            let has_items = self.take_items();
            let behind = self.watches.next_behind();
            let is_busy = has_items || behind.is_some() || !self.watches.responses.is_empty();
            if let Some((serial, place)) = behind {
                Box::pin(self.watches.read_history(serial, place)).await?;
            }
            let request = if is_busy {
                self.requests.next().now_or_never().flatten()
            } else {
                self.wait().await
            };
            match request.transpose()?.and_then(|request| request.request) {
                Some(Request::CreateRequest(create)) => {
                    Box::pin(self.watches.create(create)).await?
                }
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
        let awaits_place = !self.watches.awaiting_place.is_empty();
        let mut due = now + if awaits_place { PLACE_INTERVAL } else { RIGHTS_INTERVAL };
        if self.next_notification > now {
            due = due.min(self.next_notification);
        }
        if self.timer.is_elapsed() || self.timer.deadline() > due {
            self.timer.as_mut().reset(due);
        }
        tokio::select! {
            biased;
            Some(request) = self.requests.next() => return Some(request),
            () = self.watches.queue.woken() => {}
            Ok(()) = self.delivered.changed(), if awaits_progress => {}
            () = self.timer.as_mut() => {}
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
            let Some(Item { watch, at, events, shares }) = self.items.pop_front() else { break };
            if let Some(events) = events {
                let is_large = events.bytes > SMALL_BYTES;
                self.watches.send_shared(watch, at, events);
                if is_large {
                    self.watches
                        .keep_until_sent(shares.map(|[_of_stream, of_identity]| of_identity));
                    break;
                }
            } else if let Some(behind) = self.watches.by_serial.get_mut(&watch) {
                (behind.next, behind.watcher) = (behind.next.max(at), None);
                self.watches.behind.push_back(watch);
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
            responses.push_back(progress(NO_WATCH).into());
        }
        let now = Instant::now();
        if self.next_notification <= now {
            self.next_notification = now + services.0.config.options.progress_interval;
            for watch in by_serial.values_mut().filter(|watch| watch.has_progress) {
                if std::mem::replace(&mut watch.is_quiet, true) && is_at(watch) {
                    responses.push_back(progress(watch.id).into());
                }
            }
        }
    }
}
