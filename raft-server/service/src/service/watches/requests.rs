//! Creates and cancels the watches of a stream.

use bytes::Bytes;
use raft_server_protocol::commands::KeyRange;
use raft_server_store::EventFilter;
use raft_server_store::access::Right;
use raft_server_store::etcd_types::etcd::watch_create_request::FilterType;
use raft_server_store::etcd_types::etcd::{WatchCreateRequest, WatchResponse};
use raft_server_store::etcd_types::{Code, Error, Interval, key_range, revision_of};

use super::set::{NO_WATCH, Watch, WatchSet};

/// Clients compare these texts.
const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";
const EMPTY_RANGE: &str = "mvcc: watcher range is empty";
/// A watch counts once more for each so many bytes of its keys.
const KEY_BYTES_PER_WATCH: usize = 1024;

impl WatchSet {
    /// Responds that a watch is created, or why not. After an error the client must turn to another member.
    pub(super) async fn create(&mut self, request: WatchCreateRequest) -> Result<(), Error> {
        if request.start_revision == 0 {
            // A node that has started would take earlier writes for new ones.
            self.service
                .freshness
                .until_caught_up()
                .await
                .map_err(|error| Error::unavailable(&error))?;
        }
        if let Err(cancel_reason) = self.try_create(request).await {
            let header = self.service.replica.header();
            let refusal = WatchResponse {
                header,
                watch_id: NO_WATCH,
                created: true,
                canceled: true,
                cancel_reason,
                ..Default::default()
            };
            self.responses.push_back(refusal.into());
        }
        Ok(())
    }

    pub(super) fn cancel_by_id(&mut self, id: i64) {
        if let Some(serial) = self.serials.get(&id).copied() {
            self.cancel(
                serial,
                WatchResponse { header: self.service.replica.header(), ..Default::default() },
            );
        }
    }

    /// Cancels the watches whose keys the caller may no longer read, if users or roles have changed.
    pub(super) fn check_rights(&mut self) {
        let reader = &self.service.replica.reader;
        let revision = Some(reader.tables(|it| (it.users.revision, it.users.is_enabled)));
        if std::mem::replace(&mut self.auth_revision, revision) == revision {
            return;
        }
        let authorized = self.service.auth.authorize_again(&self.caller, &self.authorized);
        let refusal = |watch: &Watch| {
            let grants = &authorized.as_ref().map_err(Clone::clone)?.grants;
            Ok(grants.require(Right::Read(range_of(&watch.filter.keys)))?)
        };
        let refused = |(serial, watch): (&u64, &Watch)| Some((*serial, refusal(watch).err()?));
        let refused: Vec<(_, Error)> = self.by_serial.iter().filter_map(refused).collect();
        for (serial, error) in refused {
            let (header, cancel_reason) = (self.service.replica.header(), reason(&error));
            self.cancel(serial, WatchResponse { header, cancel_reason, ..Default::default() });
        }
    }

    async fn try_create(&mut self, request: WatchCreateRequest) -> Result<(), String> {
        // A slice would keep the whole buffer of the connection in memory.
        let key = Bytes::copy_from_slice(if request.key.is_empty() { &[0] } else { &request.key });
        let range = key_range(&key, &Bytes::copy_from_slice(&request.range_end));
        if request.start_revision < 0 {
            return Err(Error::COMPACTED.to_string());
        }
        let permitted =
            self.service.auth.permit(&self.caller, |it| it.require(Right::Read(range.clone())));
        self.authorized = permitted.await.map_err(|error| reason(&error))?;
        let keys = Interval::of(&range);
        if keys.is_empty() {
            return Err(EMPTY_RANGE.to_owned());
        }
        if request.watch_id != 0 && self.serials.contains_key(&request.watch_id) {
            return Err(DUPLICATE_ID.to_owned());
        }
        let weight = 1 + (key.len() + request.range_end.len()) / KEY_BYTES_PER_WATCH;
        let share = self.budget.take(weight).ok_or_else(|| reason(&too_many_watches()))?;
        let has = |filter: FilterType| !request.filters.contains(&filter.into());
        let (has_puts, has_deletions) = (has(FilterType::Noput), has(FilterType::Nodelete));
        let newest = self.service.replica.reader.revision();
        let watch = Watch {
            id: if request.watch_id == 0 { self.free_id() } else { request.watch_id },
            filter: EventFilter { keys, has_puts, has_deletions, has_previous: request.prev_kv },
            has_fragments: request.fragment,
            has_progress: request.progress_notify,
            is_quiet: true,
            next: revision_of(request.start_revision).unwrap_or_else(|| newest.next()),
            watcher: None,
            _share: share,
            _counted: self.service.replica.counters.watches.overdraw(1),
            _prompt: self.service.replica.node.apply_promptly(),
        };
        let (header, is_past) =
            (self.service.replica.header_at(newest.field()), watch.next <= newest);
        let created =
            WatchResponse { header, watch_id: watch.id, created: true, ..Default::default() };
        self.responses.push_back(created.into());
        self.last_serial += 1;
        self.serials.insert(watch.id, self.last_serial);
        self.by_serial.insert(self.last_serial, watch);
        if is_past {
            self.behind.push_back(self.last_serial);
        } else {
            self.join(self.last_serial);
        }
        Ok(())
    }

    fn free_id(&mut self) -> i64 {
        while self.serials.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }
}

pub(super) fn too_many_watches() -> Error {
    Error::new(
        Code::ResourceExhausted,
        "this client has too many watches: cancel some, or raise limit_watches",
    )
}

fn range_of(keys: &Interval) -> KeyRange {
    match keys.end.clone() {
        Some(end) => KeyRange::Span { start: keys.start.clone(), end },
        None => KeyRange::From(keys.start.clone()),
    }
}

/// An error as Go prints it. Clients compare the whole text.
fn reason(error: &Error) -> String {
    format!("rpc error: code = {:?} desc = {error}", error.code())
}
