//! The service Watch.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use raft_server_service::service::{Caller, Services};
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::watch_request::Request;
use raft_server_store::etcd_types::etcd::{
    Empty, RangeRequest, WatchCancelRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::{Mutex, mpsc};

use super::keys::{self, put};
use super::meter::Growth::{Constant, Linear};
use super::world::{BUSY_KEY, World};

pub(super) async fn cases(world: &World<'_>) {
    requests(world).await;
    events(world).await;
    catching_up(world).await;
}

async fn requests(world: &World<'_>) {
    let watches = || overlapping("other/unchanged", 100 * world.scale);
    let many = async |_| drop(world.watch(watches()).await);
    world.repeat(Linear, "Watch/Watch: a stream with many watches opens and closes", many).await;

    let stream = world.watch(watches()).await;
    let create = async |_| assert!(stream.ask(Request::CreateRequest(key(BUSY_KEY))).await.created);
    world.repeat(Constant, "Watch/Watch: one more watch", create).await;
    let cancel = async |watch_id| {
        assert!(stream.ask(Request::CancelRequest(WatchCancelRequest { watch_id })).await.canceled);
    };
    world.repeat(Constant, "Watch/Watch: a cancellation", cancel).await;
    let progress =
        async |_| assert_eq!(stream.ask(Request::ProgressRequest(Empty {})).await.watch_id, -1);
    world.repeat(Constant, "Watch/Watch: progress", progress).await;
}

async fn events(world: &World<'_>) {
    let scale = world.scale;
    let each = (0..100 * scale).map(|it| key(&format!("other/each{}/{}", it / 100, it % 100)));
    let stream = world.watch(each).await;
    let write = async |_| {
        world.put(put("other/each0/0")).await;
        stream.receive(1).await;
    };
    world.repeat(Constant, "Watch/Watch: an event for one of many watches", write).await;
    let write = async |_| {
        world.write("other/each", scale, 0).await;
        stream.receive(100 * scale).await;
    };
    world.repeat(Linear, "Watch/Watch: many keys with a watch each", write).await;

    let stream = world.watch(overlapping("other/shared", 100 * scale)).await;
    let write = async |_| {
        world.put(put("other/shared")).await;
        stream.receive(100 * scale).await;
    };
    world.repeat(Linear, "Watch/Watch: an event for many watches", write).await;

    let mut unread = Vec::new();
    for _ in 0..20 * scale {
        unread.push(world.watch([prefix("other/unread")]).await);
    }
    let write = world.write("other/unread", 3 * scale, 0);
    world.once(Linear, "Watch/Watch: many events for many slow clients", write).await;
}

async fn catching_up(world: &World<'_>) {
    let scale = world.scale;
    let last = world.put(put("other/last")).await;
    let from =
        |start_revision, watch| WatchCreateRequest { start_revision, prev_kv: true, ..watch };
    let late = vec![from(1, key("other/last")); 20 * scale];
    let table = [
        (Constant, "Watch/Watch: the last revision", vec![from(last, prefix("other"))], 1),
        (Linear, "Watch/Watch: the history of all keys", vec![from(1, prefix("k"))], 600 * scale),
        (Linear, "Watch/Watch: many watches pass the history", late, 20 * scale),
    ];
    for (growth, name, watches, events) in table {
        let catch_up = async |_| {
            let stream = Stream::open(&world.services, &world.caller);
            watches.iter().for_each(|it| stream.send(Request::CreateRequest(it.clone())));
            stream.receive(events).await;
        };
        world.repeat(growth, name, catch_up).await;
    }
}

/// A stream of watches. Its client reads only when it is told to.
pub(super) struct Stream {
    requests: mpsc::UnboundedSender<Result<WatchRequest, Error>>,
    responses: Mutex<BoxStream<'static, Result<WatchResponse, Error>>>,
}

impl World<'_> {
    /// A stream whose watches are created.
    pub(super) async fn watch(
        &self,
        watches: impl IntoIterator<Item = WatchCreateRequest>,
    ) -> Stream {
        let stream = Stream::open(&self.services, &self.caller);
        stream.create(watches).await;
        stream
    }
}

impl Stream {
    pub(super) fn open(services: &Services, caller: &Caller) -> Self {
        let (requests, mut receiver) = mpsc::unbounded_channel();
        let received = stream::poll_fn(move |context| receiver.poll_recv(context));
        Self { requests, responses: Mutex::new(services.watch(caller.clone(), received).boxed()) }
    }

    pub(super) async fn create(&self, watches: impl IntoIterator<Item = WatchCreateRequest>) {
        for watch in watches {
            let response = self.ask(Request::CreateRequest(watch)).await;
            assert!(response.created && !response.canceled, "{response:?}");
        }
    }

    /// Reads exactly so many events.
    pub(super) async fn receive(&self, mut events: usize) {
        while events > 0 {
            events -= self.next().await.events.len();
        }
    }

    async fn ask(&self, request: Request) -> WatchResponse {
        self.send(request);
        self.next().await
    }

    fn send(&self, request: Request) {
        self.requests.send(Ok(WatchRequest { request: Some(request) })).unwrap();
    }

    async fn next(&self) -> WatchResponse {
        self.responses.lock().await.next().await.unwrap().unwrap()
    }
}

pub(super) fn key(key: &str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.to_owned().into(), ..Default::default() }
}

pub(super) fn prefix(prefix: &str) -> WatchCreateRequest {
    let RangeRequest { key, range_end, .. } = keys::prefix(prefix);
    WatchCreateRequest { key, range_end, ..Default::default() }
}

/// Watches with different ranges, each of which contains the keys that `World::write` writes for a prefix.
pub(super) fn overlapping(prefix: &str, count: usize) -> impl Iterator<Item = WatchCreateRequest> {
    (0..count).map(move |number| WatchCreateRequest {
        range_end: format!("{prefix}~{number}").into(),
        ..key(prefix)
    })
}
