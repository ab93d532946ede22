//! One stream of watches: takes turns between its requests, its queue and the history.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use raft_server_port::budgets::{SMALL_BYTES, Share};
use raft_server_protocol::commands::Revision;
use raft_server_store::access::Grants;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};

use super::Watches;
use super::queue::{Item, Queue, Serial};
use super::requests::too_many_watches;
use super::response::SharedResponse;
use super::set::{NO_WATCH, Watch, WatchSet};
use crate::service::auth::caller::{Authorized, Caller};
use crate::service::when_woken::WhenWoken;

/// Items of the queue that one turn takes, so that they count for the budgets until shortly before they are sent.
const ITEMS_MAX: usize = 64;
/// An idle stream checks the rights of its watches so often.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(1);
/// How often a stream looks for a place in the budget of large revisions.
const PLACE_INTERVAL: Duration = Duration::from_millis(50);

struct WatchStream {
    watches: WatchSet,
    /// For the requests and the timer.
    when_woken: WhenWoken,
    /// Whether a request comes before the next part of the history.
    is_turn_of_requests: bool,
    /// Taken from the queue. With those that were handled, they contain all events up to `complete`.
    items: VecDeque<Item>,
    complete: Revision,
    delivered: watch::Receiver<Revision>,
    /// Ends when that has risen. Only a stream that owes progress has one.
    next_delivery: Option<BoxFuture<'static, ()>>,
    /// The revision of the store when the client has requested progress, until the response.
    progress_request: Option<Revision>,
    next_notification: Instant,
    /// Ends a wait. It is not set again for each event.
    timer: Pin<Box<Sleep>>,
    /// `None` once it has elapsed.
    timer_due: Option<Instant>,
    _share: Share,
    _counted: Share,
}

/// Events pass without a future: its memory would be written for each of them.
enum State {
    Polled(Box<WatchStream>),
    Working(BoxFuture<'static, Result<Box<WatchStream>, Error>>),
    Failed,
}

/// What a stream has to wait for before it goes on.
enum Work {
    History(Serial, Option<Share>),
    Create(Box<WatchCreateRequest>),
}

impl Watches {
    pub(crate) fn watch<R>(
        self: &Arc<Self>,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<WatchResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<WatchRequest, Error>> + Send,
    {
        self.watch_shared(caller, requests).map_ok(SharedResponse::into_message)
    }

    /// Serves a stream of watches for a port that sends the responses as they are.
    pub(crate) fn watch_shared<R>(
        self: &Arc<Self>,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<SharedResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<WatchRequest, Error>> + Send,
    {
        let mut requests = Box::pin(requests.fuse());
        let mut state = State::Working(WatchStream::open(Arc::clone(self), caller).boxed());
        stream::poll_fn(move |cx| {
            loop {
                let next = match &mut state {
                    State::Polled(stream) => match stream.watches.responses.pop_front() {
                        Some(response) => {
                            stream.watches.service.replica.counters.add_events(response.events());
                            return Poll::Ready(Some(Ok(response)));
                        }
                        None => ready!(stream.poll_turn(&mut requests, cx)),
                    },
                    State::Working(work) => ready!(work.poll_unpin(cx)).map(|stream| {
                        state = State::Polled(stream);
                        None
                    }),
                    State::Failed => return Poll::Ready(None),
                };
                let Some(next) = next.transpose() else { continue };
                match (next, std::mem::replace(&mut state, State::Failed)) {
                    (Ok(work), State::Polled(stream)) => {
                        state = State::Working(stream.work(work).boxed())
                    }
                    (next, _) => return Poll::Ready(next.err().map(Err)),
                }
            }
        })
    }
}

impl WatchStream {
    async fn open(service: Arc<Watches>, caller: Caller) -> Result<Box<Self>, Error> {
        service.freshness.prepare_read(true).await?;
        // Each watch is refused by itself.
        let account = service.auth.authorize(&caller).ok().and_then(|it| it.account);
        let identity = caller.identity(account.as_ref());
        let budget = service.dispatcher.watches.of(&identity);
        let large_revisions = service.dispatcher.large_revisions.of(&identity);
        Ok(Box::new(Self {
            when_woken: WhenWoken::new(),
            is_turn_of_requests: false,
            next_delivery: None,
            timer_due: None,
            items: VecDeque::new(),
            complete: Revision::ZERO,
            delivered: service.dispatcher.hub.open_stream(|| {
                let newest = service.replica.reader.revision();
                (newest, service.replica.reader.hold(newest))
            }),
            progress_request: None,
            next_notification: Instant::now() + service.replica.config.options.progress_interval,
            timer: Box::pin(sleep(Duration::ZERO)),
            _share: budget.take(1).ok_or_else(too_many_watches)?,
            _counted: service.replica.counters.watch_streams.overdraw(1),
            watches: WatchSet {
                queue: Arc::new(Queue::new(service.dispatcher.event_bytes.of(&identity))),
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
                service,
                caller,
                budget,
                large_revisions,
            },
        }))
    }

    async fn work(mut self: Box<Self>, work: Work) -> Result<Box<Self>, Error> {
        match work {
            Work::History(serial, place) => self.watches.read_history(serial, place).await?,
            Work::Create(request) => self.watches.create(*request).await?,
        }
        Ok(self)
    }

    /// Takes a turn of a stream that has no responses. It is pending if there is nothing to do.
    fn poll_turn(
        &mut self,
        requests: &mut (impl Stream<Item = Result<WatchRequest, Error>> + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Work>, Error>> {
        let mut is_busy = std::mem::take(&mut self.is_turn_of_requests);
        if !is_busy {
            if let Some(serial) = self.watches.joining.first() {
                return Poll::Ready(Ok(Some(Work::History(*serial, None))));
            }
            is_busy = self.take_items() || !self.watches.responses.is_empty();
            if let Some((serial, place)) = self.watches.next_behind() {
                self.is_turn_of_requests = true;
                return Poll::Ready(Ok(Some(Work::History(serial, place))));
            }
        }
        let awaits_progress = !is_busy && self.set_timer();
        let request = self.when_woken.poll(cx, |cx| {
            if let Poll::Ready(Some(request)) = requests.poll_next_unpin(cx) {
                return Poll::Ready(request.map(|it| it.request));
            }
            ready!(self.timer.poll_unpin(cx));
            self.timer_due = None;
            Poll::Ready(Ok(None))
        })?;
        match request {
            Poll::Ready(Some(Request::CreateRequest(create))) => {
                return Poll::Ready(Ok(Some(Work::Create(create.into()))));
            }
            Poll::Ready(Some(Request::CancelRequest(cancel))) => {
                self.watches.cancel_by_id(cancel.watch_id)
            }
            Poll::Ready(Some(Request::ProgressRequest(_))) => {
                self.progress_request = Some(self.watches.service.replica.reader.revision());
            }
            Poll::Pending if !is_busy => ready!(self.poll_dispatcher(awaits_progress, cx)),
            Poll::Pending | Poll::Ready(None) => {}
        }
        Poll::Ready(Ok(None))
    }

    /// Has the timer end the next wait in time. Returns whether progress is due.
    fn set_timer(&mut self) -> bool {
        let (now, hub) = (Instant::now(), &self.watches.service.dispatcher.hub);
        let mut due = self.timer_due.unwrap_or_else(|| hub.next_beat(now, RIGHTS_INTERVAL));
        if !self.watches.awaiting_place.is_empty() {
            due = due.min(now + PLACE_INTERVAL);
        }
        if self.next_notification > now {
            due = due.min(self.next_notification);
        }
        if self.timer_due.replace(due) != Some(due) {
            self.timer.as_mut().reset(due);
        }
        self.progress_request.is_some() || self.next_notification <= now
    }

    /// Ready if there are items, or if there may be the progress that the stream awaits.
    fn poll_dispatcher(&mut self, awaits_progress: bool, cx: &mut Context<'_>) -> Poll<()> {
        let earlier = self.next_delivery.take();
        if self.watches.queue.poll_items(cx).is_ready() {
            return Poll::Ready(());
        }
        if awaits_progress {
            let mut next = earlier.unwrap_or_else(|| {
                let mut delivered = self.delivered.clone();
                // The hub has the sender.
                async move { delivered.changed().await.unwrap_or_default() }.boxed()
            });
            if next.poll_unpin(cx).is_ready() {
                return Poll::Ready(());
            }
            self.next_delivery = Some(next);
        }
        Poll::Pending
    }

    /// Responds to the next items. Returns whether there were any.
    fn take_items(&mut self) -> bool {
        if self.items.is_empty() {
            // In this order: the dispatcher fills the queues before it raises the revision.
            self.complete = *self.delivered.borrow_and_update();
            self.watches.queue.take(&mut self.items);
        }
        // After the items are taken: they may have been written after a revocation.
        self.watches.check_rights();
        let has_items = !self.items.is_empty();
        let (mut has_reported, mut bytes) = (false, 0);
        for _ in 0..ITEMS_MAX {
            if !has_reported && self.items.front().is_none_or(|item| item.at > self.complete) {
                has_reported = true;
                self.report_progress();
            }
            let Some(Item { watch, at, events, shares }) = self.items.pop_front() else { break };
            if let Some(events) = events {
                let is_large = events.bytes > SMALL_BYTES;
                bytes += events.bytes;
                self.watches.send_shared(watch, at, events);
                if is_large {
                    self.watches
                        .keep_until_sent(shares.map(|[_of_stream, of_identity]| of_identity));
                }
                if bytes > SMALL_BYTES {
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
        let WatchSet { service, by_serial, responses, behind, .. } = &mut self.watches;
        let header = || service.replica.header_at(self.complete.field());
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
            self.next_notification = now + service.replica.config.options.progress_interval;
            for watch in by_serial.values_mut().filter(|watch| watch.has_progress) {
                if std::mem::replace(&mut watch.is_quiet, true) && is_at(watch) {
                    responses.push_back(progress(watch.id).into());
                }
            }
        }
    }
}
