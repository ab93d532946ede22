//! Applies the whole log of a member whose shard is lost, to a scratch engine. The splits and the merge in that log take place there
//! as they would on the host.

use std::sync::Arc;

use raft_core::ports::{SnapshotSource, StateMachine, StorageFailure};
use raft_core::{GroupId, LogIndex};

use super::engine;
use super::error::ShardError;
use super::extension::Extension;
use super::format::{Record, Stage};
use super::local::Local;
use super::machine::{Machine, stored_shard};
use super::members::while_stopped;
use super::offers::Offer;
use super::questions::Unconfirmed;
use crate::salvage;

/// A captured state, and the state machine whose engine it may need.
struct Kept {
    source: Box<dyn SnapshotSource>,
    _machine: Machine,
}

/// Stops the member, and returns its shard and the children that its log splits off. Its data is not changed.
pub(super) async fn salvage(local: Arc<Local>, group: GroupId) -> Result<Offer, ShardError> {
    let record = local.record(group).ok_or(ShardError::NotHere(group))?;
    let (engine, management) = (local.engine()?, local.management);
    let scratch = Local::new(&local.parts, local.work(move || engine.scratch()).await?, management);
    // A member reports a frozen source before its log can complete the merge.
    let source = local.table().source_of(group).cloned();
    if let Some(source) = &source {
        let (scratch, source) = (Arc::clone(&scratch), source.group);
        let copy = move |local: &Arc<Local>| copy(local, source, &scratch);
        while_stopped(&local, source, salvage::REASON.to_owned(), copy).await?;
    }
    let (target_epoch, stage, extension) = (record.shard.epoch, Stage::Empty, Extension::default());
    scratch.table().put(Record { stage, created_at: LogIndex::ZERO, extension, ..record });
    let empty =
        scratch.call(Some(group), move |it| Machine::open(it, group, true)).await?.into_salvaged();
    let (identity, phase) = local.parts.registry.begin_change(group, |_| true)?;
    let own = Arc::clone(&local);
    let open = move |_| Ok(Machine::open(&own, group, false)?.into_salvaged());
    let state = salvage::salvage(Arc::clone(&local.parts), identity, phase, open, empty).await?;
    let offer = local.work(move || {
        let records = Vec::from_iter(scratch.table().members.values().map(|it| it.record.clone()));
        let merged = records.iter().find(|it| it.stage == Stage::Merged).map(|it| &it.shard);
        let merge = merged.map(|it| Unconfirmed { target_epoch, source: it.clone() });
        let mut pieces = vec![(state.last, state.source)];
        for Record { shard, .. } in records.iter().filter(|it| it.held().is_some()) {
            if shard.group != group && source.as_ref().is_none_or(|it| it.group != shard.group) {
                let mut machine = Machine::open(&scratch, shard.group, false)?;
                pieces.push((
                    shard.since,
                    Box::new(Kept { source: machine.capture()?, _machine: machine }),
                ));
            }
        }
        Offer::of(pieces, merge.as_ref())
    });
    Ok(offer.await?)
}

/// Copies a member that is stopped. It blocks.
fn copy(local: &Local, group: GroupId, scratch: &Local) -> Result<(), StorageFailure> {
    let lost = || StorageFailure::of(format!("shard {group} has left this host: try again"));
    let record = local.record(group).ok_or_else(lost)?;
    let stored = stored_shard(local, &record)?.ok_or_else(lost)?;
    let (mut from, mut to) = (local.engine()?.open(group)?, scratch.engine()?.open(group)?);
    engine::copy(&mut *from, record.held().ok_or_else(lost)?, &mut *to, stored)?;
    scratch.table().put(record);
    Ok(())
}

impl SnapshotSource for Kept {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize, StorageFailure> {
        self.source.read(buffer)
    }
}
