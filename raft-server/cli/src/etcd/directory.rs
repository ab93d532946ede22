//! Brings the data directory into the state that etcd's operators expect: after a restore, after `member` was replaced or
//! deleted, and with `--force-new-cluster`. Only the content of files decides. Each step may be interrupted and repeated.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_server_daemon::etcd_fence;
use raft_server_daemon::member_directory::{
    ETCD_LOG, MemberDirectory, etcd_database, read_snap_mark, remove_mark, snap_mark, write_mark,
    write_snap_mark,
};
use raft_server_daemon::server::import_member;
use raft_server_daemon::server::superseded::{self, StoppedNode};
use raft_server_operations::config::{Config, Settings};
use raft_server_operations::data::node_record::NodeRecord;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::{open_failure, wait_until_closed};
use raft_server_program::recover::continue_alone;

use super::etcd_data::{Beginning, EtcdData, Imported};
use super::given::Given;
use super::place::{Initial, Place, address_of, refusal};
use super::{copies, election, fence, joining, witness};

/// The time limit for the stores to close, before the node opens them.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(60);
/// Moving all of `member` would reset a node that has created it.
const CHOICE: &str = "To continue with the node's data, move `snap` and `wal` out of `member`. To continue with the data \
                      in `member`, move IDENTITY, log, store and snapshots out of the data directory, on every member";
const FORCED: &str = "--force-new-cluster has made this the only member. Writes that only the others had are lost. \
                      Remove the flag, and add the others with empty data directories";

/// The flags that concern only the data directory.
#[derive(Debug)]
pub(super) struct DirectoryFlags {
    pub(super) is_forced: bool,
    wal_dir: Option<PathBuf>,
}

impl DirectoryFlags {
    /// Takes them from the given ones.
    pub(super) fn take(given: &mut Given) -> Self {
        let wal_dir = given.text("wal-dir").map(PathBuf::from);
        Self { is_forced: given.is_on("force-new-cluster"), wal_dir }
    }
}

/// A data directory before the start of its node.
#[derive(Debug)]
pub(super) struct Directory<'a> {
    pub(super) path: &'a Path,
    pub(super) initial: &'a Initial,
    pub(super) flags: &'a DirectoryFlags,
    pub(super) settings: &'a Settings,
    /// What is to be logged.
    pub(super) notes: &'a mut Vec<String>,
}

/// What a data directory holds at the start.
#[derive(Debug)]
pub(super) enum Prepared {
    Node(Box<NodeRecord>),
    /// Data of etcd with whose cluster another member has continued, or a node that was replaced. The new node gets its
    /// state from the cluster.
    Joining(Place),
    Empty,
}

/// What has happened to `member` since a node recorded it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    /// Nothing that concerns the node.
    Harmless,
    /// etcd's data in it is different. etcd may have run there by mistake.
    Written,
    /// It was replaced, or deleted after the node had created it.
    Superseded,
}

impl Directory<'_> {
    /// Returns what is to start.
    pub(super) fn prepare(
        &mut self,
        configure: impl Fn(Place) -> Result<Config, Failure>,
    ) -> Result<Prepared, Failure> {
        // Dropped after the stores are closed.
        let _kept = KeptOwner::of(self.path);
        let record = self.record()?;
        if witness::check(
            self.path,
            record.as_ref(),
            (self.initial, self.flags.is_forced),
            self.settings,
        )? {
            return Ok(record.map_or(Prepared::Empty, |record| Prepared::Node(Box::new(record))));
        }
        if let Some(record) = &record {
            copies::check_snap(self.path, record)?;
            self.unmark_new_restore(record)?;
        }
        match (raft_server_daemon::member_directory::read_member(self.path), &record) {
            (Ok(found), Some(record)) if self.keeps(record, &found)? => {
                if let Some(place) = self.give_way(&found)? {
                    return Ok(Prepared::Joining(place));
                }
            }
            (Ok(found), _) => {
                if let Some(place) = self.replace(record.as_ref(), &found, configure)? {
                    return Ok(Prepared::Joining(place));
                }
            }
            // The copy for a rollback is no reason for an upgrade to fail.
            (Err(error), Some(record)) if record.member.is_none() => {
                self.notes.push(format!("`member` is ignored: {error}"));
            }
            (Err(error), _) => return Err(error),
        }
        let earlier = record.map(|it| it.identity);
        let Some(record) = self.record()? else { return Ok(Prepared::Empty) };
        superseded::reunite(self.path, &record)?;
        if record.is_ready() {
            election::record_node(self.path)?;
        }
        self.notes.extend(fence::raise(self.path, &record)?);
        self.begin_run(&record)?;
        self.warn_of_overlooked_voters(&record);
        if self.flags.is_forced
            && record.is_forced
            && record.run == 0
            && earlier != Some(record.identity)
        {
            // The import of this start has done it.
            self.notes.push(FORCED.to_owned());
        } else {
            self.force(&record)?;
        }
        Ok(self.record()?.map_or(Prepared::Empty, |record| Prepared::Node(Box::new(record))))
    }

    /// A restore that has replaced only `snap` and `wal` counts like one that has replaced `member`.
    fn unmark_new_restore(&self, record: &NodeRecord) -> Result<(), Failure> {
        // The mark in `snap` is written before the first run is recorded.
        let was_marked = record.run > 0 && record.member.is_some_and(|it| it.database.is_some());
        if was_marked
            && copies::own_mark(self.path, record).is_some()
            && matches!(snap_mark(self.path).try_exists(), Ok(false))
            && self.holds_restore()
        {
            let _stopped = StoppedNode::lock(self.path, record)?;
            remove_mark(self.path)?;
        }
        Ok(())
    }

    /// Refuses an earlier copy of a `member` that the node or a restore has written, and makes all copies earlier ones.
    fn begin_run(&mut self, record: &NodeRecord) -> Result<(), Failure> {
        let Some(mark) = copies::own_mark(self.path, record) else { return Ok(()) };
        let is_created = record.member.is_some_and(|it| it.is_created_by_node());
        if !is_created && !self.holds_restore() {
            return Ok(());
        }
        let run = copies::next_run(self.path, record)?;
        let is_marked = is_created || read_snap_mark(self.path)? == Some(mark);
        let marked = if is_marked { Ok(()) } else { write_snap_mark(self.path, mark) };
        // A full disk is no reason to stay down.
        if let Err(error) = marked.and_then(|()| copies::record_run(self.path, record, run)) {
            self.notes.push(format!("a change of `member` may go unnoticed: {error}"));
        }
        Ok(())
    }

    fn warn_of_overlooked_voters(&mut self, record: &NodeRecord) {
        if etcd_database(self.path).is_file()
            && let Ok(data) = self.etcd_data()
        {
            self.notes.extend(data.overlooked_voters(record, self.initial));
        }
    }

    /// A node that has begun with a stopped etcd leaves no mark by which its `member` would bring it back.
    fn way_to_earlier_nodes(&self) -> &'static str {
        const TEXT: &str = ". An earlier node in `superseded` may have writes that `member` lacks: to continue with that \
                            node, move those four out, and its own in";
        if self.path.join(superseded::SUPERSEDED_DIRECTORY).exists() { TEXT } else { "" }
    }

    fn holds_restore(&self) -> bool {
        etcd_database(self.path).is_file() && self.etcd_data().is_ok_and(|it| it.is_restored())
    }

    /// Whether the node goes on with its data. If so, its record states `member` afterwards.
    fn keeps(&mut self, record: &NodeRecord, found: &MemberDirectory) -> Result<bool, Failure> {
        let change = match record.member {
            Some(recorded) if found.database.is_none() || recorded.is_still(found) => {
                change(&recorded, found)
            }
            None if found.database.is_none() => {
                return self.remember(record, *found).map(|()| true);
            }
            Some(_) | None => self.change_of_data(record, found)?,
        };
        match change {
            Change::Superseded => Ok(false),
            Change::Written => Err(refusal(format!(
                "{} has a node, and etcd's data in `member` was written or replaced after that node began. {CHOICE}{}",
                self.path.display(),
                self.way_to_earlier_nodes()
            ))),
            // The record still knows the copy for a rollback, in case that is put back.
            Change::Harmless if found.database.is_none() => Ok(true),
            Change::Harmless => {
                let mut member = *found;
                if member.mark.is_none() && self.etcd_data()?.is_restored() {
                    let _stopped = StoppedNode::lock(self.path, record)?;
                    write_mark(self.path, *member.mark.insert(fastrand::u64(..)))?;
                }
                self.remember(record, member).map(|()| true)
            }
        }
    }

    /// Without `member`, a node that has not created it may lack only its copy for a rollback. So it is set aside only
    /// if the cluster has a member in its place, whose place this returns.
    fn give_way(&mut self, found: &MemberDirectory) -> Result<Option<Place>, Failure> {
        if self.initial.is_new || self.flags.is_forced || *found != MemberDirectory::default() {
            return Ok(None);
        }
        let (Some(record), Ok(listed)) = (self.record()?, self.initial.listed()) else {
            return Ok(None);
        };
        let place = joining::successor(record.identity, &listed, self.settings)?;
        if place.is_some() {
            self.set_aside(Some(&record))?;
        }
        Ok(place)
    }

    /// Judges data of etcd that the record does not state.
    fn change_of_data(
        &mut self,
        record: &NodeRecord,
        found: &MemberDirectory,
    ) -> Result<Change, Failure> {
        let data = self.etcd_data()?;
        let Some(recorded) = record.member else {
            // Release 0.1.2 drops `member` from a record that it rewrites.
            let imported = if found.mark.is_some() && data.is_restored() {
                Imported::Unknown
            } else {
                data.was_imported_by(record, self.initial)
            };
            if imported == Imported::Unknown {
                self.notes.push(format!(
                    "`member` in {} counts as the data from before the import, and is not served. {CHOICE}",
                    self.path.display()
                ));
            }
            return Ok(if imported == Imported::No { Change::Written } else { Change::Harmless });
        };
        let is_unmarked = recorded.mark.is_none();
        Ok(if (is_unmarked || recorded.database.is_none()) && data.is_restored() {
            Change::Superseded
        } else if is_unmarked
            && recorded.database.is_none()
            && data.was_imported_by(record, self.initial) == Imported::Yes
        {
            // The copy for a rollback was elsewhere when the record was written.
            Change::Harmless
        } else {
            change(&recorded, found)
        })
    }

    /// Lets `member` decide what the directory holds. A refusal changes no data. Returns the place of a node that is to join.
    fn replace(
        &mut self,
        record: Option<&NodeRecord>,
        found: &MemberDirectory,
        configure: impl Fn(Place) -> Result<Config, Failure>,
    ) -> Result<Option<Place>, Failure> {
        let path = self.path.display();
        if let Some(aside) = superseded::find(self.path, found) {
            self.set_aside(record)?;
            self.notes
                .push(format!("`member` is back, and so is its node from {}", aside.display()));
            return superseded::bring_back(self.path, &aside).map(|()| None);
        }
        let Some(content_hash) = found.database else {
            if found.mark.is_none() && !self.path.join(ETCD_LOG).exists() {
                return self.set_aside(record).map(|()| None);
            }
            return Err(refusal(format!(
                "`member` in {path} is incomplete: it has no database of etcd, and the files of its node are not \
                 beside it. Copy the whole data directory, or restore a snapshot. To start without that data, delete \
                 `member`"
            )));
        };
        let data = self.etcd_data()?;
        let own_mark = record.and_then(|it| it.member).and_then(|it| it.mark);
        if found.mark.is_some() && found.mark != own_mark && data.is_restored() {
            return Err(refusal(format!(
                "`member` in {path} is incomplete: it has a restored snapshot, and the node that has the later writes \
                 is not beside it. Copy the whole data directory. To go back to that snapshot, delete \
                 member/raft-server"
            )));
        }
        if etcd_fence::kept_directory(self.path).is_some() && !data.is_restored() {
            return Err(fence::without_node(self.path));
        }
        let beginning = data.beginning(self.initial, self.flags.is_forced, &configure)?;
        let (place, winner) = match beginning {
            Beginning::Import(place, winner) => (place, winner),
            Beginning::Join(place) => {
                self.set_aside(record)?;
                self.notes.push(format!(
                    "the cluster has begun with the data of another member of etcd, which this node receives. \
                     etcd's files in {path} are kept"
                ));
                return Ok(Some(place));
            }
            Beginning::Refuse(message) => {
                let first = "Before an import, move IDENTITY, log, store and snapshots out of the data directory. ";
                return Err(refusal(format!(
                    "{}{message}",
                    if record.is_some() { first } else { "" }
                )));
            }
        };
        let config = configure(place)?;
        let found = &self.without_mark_of(record, *found)?;
        self.set_aside(record)?;
        winner.as_ref().map_or(Ok(()), |it| it.record(self.path))?;
        let member = data.member_data(content_hash);
        let summary = import_member(&config, member)?;
        wait_until_closed(self.path, CLOSING_TIME_MAX);
        drop(winner);
        self.notes.push(format!(
            "the node begins with etcd's data in {path}: {} keys at revision {}, {} further entries of its log, and a cluster of {}",
            summary.keys,
            summary.revision.get(),
            member.tail.len(),
            config.members.len()
        ));
        if !self.initial.witnesses.is_empty() {
            self.notes
                .push(format!("the cluster begins without its witness. {}", witness::ADDITION));
        }
        // The mark follows the import, so that it never lacks its node.
        self.record()?.map_or(Ok(None), |record| self.keeps(&record, found).map(|_| None))
    }

    /// Removes the mark of a node that a restore inside `member` supersedes. After an interrupted import that mark would
    /// seem to lack its node.
    fn without_mark_of(
        &self,
        record: Option<&NodeRecord>,
        mut found: MemberDirectory,
    ) -> Result<MemberDirectory, Failure> {
        if let Some(record) = record.filter(|it| copies::own_mark(self.path, it).is_some()) {
            let _stopped = StoppedNode::lock(self.path, record)?;
            remove_mark(self.path)?;
            found.mark = None;
        }
        Ok(found)
    }

    /// The flag acts once. etcd repeats it at each start, and so splits a cluster that has grown again.
    fn force(&mut self, record: &NodeRecord) -> Result<(), Failure> {
        let is_forced = self.flags.is_forced;
        if is_forced == record.is_forced {
            if is_forced {
                let note = "--force-new-cluster is ignored, because the previous start had it too: remove it. To \
                            force another new cluster, start this member without the flag (it needs no quorum), stop \
                            it, and start it with the flag again";
                self.notes.push(note.to_owned());
            }
            return Ok(());
        }
        if is_forced && record.is_ready() {
            let is_changed = continue_alone(
                &raft_server_daemon::server::KvStorage(
                    raft_server_operations::config::MemoryBudget::FULL,
                ),
                self.path,
                address_of(&self.initial.advertised),
            )?;
            wait_until_closed(self.path, CLOSING_TIME_MAX);
            if is_changed {
                self.notes.push(FORCED.to_owned());
            }
        }
        let Some(mut record) = self.record()? else { return Ok(()) };
        let stopped = StoppedNode::lock(self.path, &record)?;
        record.is_forced = is_forced;
        stopped.write(&record)
    }

    fn set_aside(&mut self, record: Option<&NodeRecord>) -> Result<(), Failure> {
        let Some(record) = record else { return Ok(()) };
        let aside = StoppedNode::lock(self.path, record)?.set_aside()?;
        self.notes.push(format!(
            "`member` was replaced or deleted, so the earlier data is now in {}: delete that once it is not needed",
            aside.display()
        ));
        Ok(())
    }

    fn remember(&self, record: &NodeRecord, member: MemberDirectory) -> Result<(), Failure> {
        if record.member == Some(member) || !record.is_ready() {
            return Ok(());
        }
        let mut changed = record.clone();
        changed.member = Some(member);
        StoppedNode::lock(self.path, record)?.write(&changed)
    }

    fn record(&self) -> Result<Option<NodeRecord>, Failure> {
        NodeRecord::read(self.path).map_err(|error| open_failure(&error.into()))
    }

    fn etcd_data(&self) -> Result<EtcdData, Failure> {
        EtcdData::read(self.path, self.flags.wal_dir.as_deref())
            .map_err(|message| Failure::new(Exit::Storage, message))
    }
}

fn change(recorded: &MemberDirectory, found: &MemberDirectory) -> Change {
    let has_same_mark = recorded.mark == found.mark;
    if recorded.is_still(found) {
        Change::Harmless
    } else if found.database.is_some() {
        // etcd begins an empty store where it finds none, and leaves the mark as it is.
        if has_same_mark { Change::Written } else { Change::Superseded }
    } else if has_same_mark || found.mark.is_none() && !recorded.is_created_by_node() {
        Change::Harmless
    } else {
        Change::Superseded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replaced_directory_or_a_deleted_one_that_the_node_created_supersedes_it() {
        let member = |mark, database, log| MemberDirectory { mark, database, log };
        let (missing, created) = (member(None, None, None), member(Some(1), None, None));
        let (of_etcd, marked) = (member(None, Some(2), Some(3)), member(Some(1), Some(2), Some(3)));
        for (recorded, found, expected) in [
            (created, created, Change::Harmless),
            (created, missing, Change::Superseded),
            (created, of_etcd, Change::Superseded),
            (created, marked, Change::Written),
            (created, member(Some(4), None, None), Change::Superseded),
            (missing, missing, Change::Harmless),
            (missing, of_etcd, Change::Written),
            (of_etcd, missing, Change::Harmless),
            (of_etcd, member(None, Some(2), None), Change::Harmless),
            (of_etcd, marked, Change::Harmless),
            (of_etcd, member(None, Some(2), Some(4)), Change::Written),
            (marked, missing, Change::Harmless),
            (marked, created, Change::Harmless),
            (marked, member(Some(1), Some(4), Some(3)), Change::Written),
            (marked, of_etcd, Change::Superseded),
        ] {
            assert_eq!(change(&recorded, &found), expected, "{recorded} and {found}");
        }
    }
}
