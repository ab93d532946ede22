//! Compares the keys and the events of the two sides at past revisions, so that clients may go on writing.

use std::fmt::Display;

use bytes::Bytes;
use prost::Message;
use raft_server_store::etcd_types::etcd::{Empty, KeyValue, RangeRequest};
use raft_server_store::etcd_types::follow::step::Action;
use raft_server_store::etcd_types::follow::{Compared, Events};
use raft_server_store::etcd_types::successor;

use super::client::ZERO;
use super::fault::{Fault, Kind};
use super::revisions::Revisions;
use super::sides::Sides;

/// The keys of the first page. Later ones have about so many bytes.
const FIRST_PAGE_KEYS: i64 = 32;
const PAGE_KEYS_MAX: i64 = 10_000;
const PAGE_BYTES: i64 = 4 << 20;

/// What a comparison reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Extent {
    AllKeys,
    /// The events since the last one. Without one whose history is kept, all keys.
    Changes,
}

impl Sides {
    /// Refuses flags that name the wrong clusters, before anything is copied.
    pub(super) async fn check(&self) -> Result<(), Fault> {
        let revision = self.state().await?.revision;
        if self.source_follows().await? {
            let message = "--from names a cluster that follows another one: name the source there";
            return Err(Fault::new(Kind::Lasting, message));
        }
        self.source_revision_from(revision).await?;
        let compared = async {
            self.compare_counts(revision).await?;
            self.compare_page(&ZERO, FIRST_PAGE_KEYS, revision).await.map(drop)
        };
        match compared.await {
            // The copy finds out whether it was overtaken.
            Err(Fault { kind: Kind::Compacted(_), .. }) => Ok(()),
            compared => compared,
        }
    }

    /// The newest revision of the source, which must not be below one that the new cluster had before the call.
    pub(super) async fn source_revision_from(&self, revision: i64) -> Result<i64, Fault> {
        let of_source = self.source.revision().await?;
        if of_source >= revision {
            return Ok(of_source);
        }
        let how = format!("since the source is at revision {of_source}, as after a restore");
        self.noting_difference(Err(differs(revision, how))).await
    }

    /// Checks that the source still has a revision that was copied from it. A restored one may have used it again.
    pub(super) async fn compare_copied(&self, revision: i64) -> Result<(), Fault> {
        self.source_revision_from(revision).await?;
        match self.compare_events(revision - 1, revision).await {
            Err(Fault { kind: Kind::Compacted(_), .. }) => Ok(()),
            compared => self.noting_difference(compared).await,
        }
    }

    /// Compares up to the revision of the new cluster, which keeps the result. Returns that revision.
    pub(super) async fn compare(&self, extent: Extent) -> Result<i64, Fault> {
        let state = self.state().await?;
        let after = if extent == Extent::AllKeys { 0 } else { state.compared_revision };
        let up_to = state.revision;
        if after >= up_to {
            return Ok(after);
        }
        let compared = async {
            if after > 0 {
                match self.compare_events(after, up_to).await {
                    Err(Fault { kind: Kind::Compacted(_), .. }) => {}
                    compared => return compared.map(|()| after),
                }
            }
            self.compare_keys(up_to).await.map(|()| 0)
        };
        let after = self.noting_difference(compared.await).await?;
        self.step(Action::Compared(Compared { after, up_to })).await.map(|()| up_to)
    }

    /// Returns the number of keys.
    pub(super) async fn compare_counts(&self, revision: i64) -> Result<i64, Fault> {
        let all = RangeRequest { key: ZERO, range_end: ZERO, revision, ..RangeRequest::default() };
        let request = RangeRequest { count_only: true, ..all };
        let (source, target) =
            tokio::try_join!(self.source.range(&request), self.target.range(&request))?;
        if source.count == target.count {
            return Ok(source.count);
        }
        let counts = format!(
            "where the source has {} keys, and the new cluster {}",
            source.count, target.count
        );
        Err(differs(revision, counts))
    }

    /// After a difference no cut-over may rely on an earlier comparison.
    async fn noting_difference<T>(&self, compared: Result<T, Fault>) -> Result<T, Fault> {
        if let Err(Fault { kind: Kind::Differs, message }) = &compared
            && let Err(fault) = self.step(Action::Differs(Empty {})).await
        {
            return Err(Fault::new(Kind::Differs, format!("{message}; {fault}")));
        }
        compared
    }

    async fn compare_events(&self, after: i64, up_to: i64) -> Result<(), Fault> {
        let mut source = Revisions::after(&self.source, after);
        let mut target = Revisions::after(&self.target, after);
        for revision in after + 1..=up_to {
            let (source, target) = tokio::try_join!(source.next(), target.next())?;
            if source.events != target.events {
                let [source, target] =
                    [source, target].map(|it| Events::decode(&it.events[..]).unwrap_or_default());
                let event = first_difference(&source.events, &target.events);
                return Err(differs(revision, in_key(event.and_then(|it| it.kv.as_ref()))));
            }
        }
        Ok(())
    }

    async fn compare_keys(&self, revision: i64) -> Result<(), Fault> {
        let (mut from, mut limit) = (ZERO, FIRST_PAGE_KEYS);
        loop {
            match self.compare_page(&from, limit, revision).await {
                Ok(None) => return Ok(()),
                Ok(Some((next, bytes))) => {
                    let fitting = limit * PAGE_BYTES / i64::try_from(bytes + 1).unwrap_or(i64::MAX);
                    (from, limit) = (next, fitting.clamp(1, PAGE_KEYS_MAX.min(4 * limit)));
                }
                Err(Fault { kind: Kind::TooLong, .. }) if limit > 1 => limit = 1 + limit / 16,
                Err(fault) => return Err(fault),
            }
        }
    }

    /// Returns where the next page begins, and the length of this one.
    async fn compare_page(
        &self,
        from: &Bytes,
        limit: i64,
        revision: i64,
    ) -> Result<Option<(Bytes, usize)>, Fault> {
        let all = RangeRequest {
            key: from.clone(),
            range_end: ZERO,
            revision,
            ..RangeRequest::default()
        };
        let target = self.target.range(&RangeRequest { limit, ..all.clone() }).await?;
        // etcd visits every key of a range, whatever the limit. So its range ends with the page.
        let next = target.kvs.last().filter(|_| target.more).map(|last| successor(&last.key));
        let range_end = next.clone().unwrap_or(ZERO);
        let source =
            self.source.range(&RangeRequest { range_end, limit: limit + 1, ..all }).await?;
        match first_difference(&source.kvs, &target.kvs) {
            Some(version) => Err(differs(revision, in_key(Some(version)))),
            None => Ok(next.map(|next| (next, target.encoded_len()))),
        }
    }
}

/// The first item that only one of the lists has at its place.
fn first_difference<'a, T: PartialEq>(source: &'a [T], target: &'a [T]) -> Option<&'a T> {
    let place = source.iter().zip(target).take_while(|(a, b)| a == b).count();
    source.get(place).or_else(|| target.get(place))
}

fn in_key(version: Option<&KeyValue>) -> String {
    let key = version.map_or(&[][..], |version| &version.key[..version.key.len().min(256)]);
    format!("first at the key \"{}\"", key.escape_ascii())
}

fn differs(revision: i64, how: impl Display) -> Fault {
    let advice =
        "check that --from names the cluster of the snapshot, or begin again with a new snapshot";
    Fault::new(
        Kind::Differs,
        format!("the two sides differ at revision {revision}, {how}: {advice}"),
    )
}
