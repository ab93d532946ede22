//! Finds the members of a stopped etcd where that etcd would find them at its next start.
//!
//! | version of the cluster | first members | then the changes after |
//! | --- | --- | --- |
//! | up to 3.6 | those of the newest usable `*.snap` that the log names; none without such a file | that snapshot |
//! | from 3.7 | the bucket `members` | the last entry in the database |
//!
//! The bucket is no substitute before 3.7. Releases 3.5.1 to 3.5.19 never update a record in it, so a promoted member stays
//! a learner there, and a restore by 3.4 leaves the members of the earlier cluster in it. Nor is `confState` in `meta`: 3.4
//! does not write it, and a restore keeps that of the earlier cluster.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;

use super::database::{EtcdDatabase, EtcdMember, VOTERS_IN_DATABASE};
use super::error::EtcdSnapshotError as Error;
use super::roster::{Change, Roster, Verdict};
use super::snap;
use super::wal::{EtcdEntry, EtcdLog, MEMBERSHIP_CHANGE};

/// The first version that allows several learners.
const SEVERAL_LEARNERS: (u64, u64) = (3, 6);

/// What a database shows of the changes that it contains.
struct Evidence {
    applied: u64,
    version: (u64, u64),
    roster: Roster,
    /// The voters after the last change that a release from 3.5 on has accepted.
    voters: Option<BTreeSet<u64>>,
}

impl EtcdLog {
    /// The members after the whole log, as etcd finds them. If the last change is not known to be committed, the members
    /// before it follow: etcd may still have counted their votes. Their names may be empty.
    ///
    /// The log was read after the last entry of `database`. `snapshots` is the directory `member/snap`.
    ///
    /// # Errors
    /// When the database is damaged, or the files do not establish the members.
    pub fn established_memberships(
        &self,
        database: &EtcdDatabase,
        snapshots: &Path,
    ) -> Result<Vec<Vec<EtcdMember>>, Error> {
        let evidence = Evidence {
            applied: database.applied()?,
            version: database.cluster_version()?,
            roster: Roster::of_records(&database.members()?, database.removed_members()?),
            voters: database.voters()?,
        };
        let (index, first) = if evidence.version >= VOTERS_IN_DATABASE && self.is_complete() {
            (evidence.applied, evidence.roster.clone())
        } else {
            self.newest_snapshot(snapshots)?
        };
        let last_change = self.changes.last().map(|it| it.index);
        let all = self.replay(first, index, |entry, doubt| {
            evidence.has_accepted(entry.index, doubt, last_change).ok_or_else(|| {
                unknown(format!(
                    "it is not certain what etcd does with entry {} of its log",
                    entry.index
                ))
            })
        })?;
        // The database has a record of an added member only if etcd has accepted it.
        let is_overlooked = |id: u64| {
            evidence.roster.records.contains_key(&id)
                && !all[0].records.contains_key(&id)
                && !all[0].removed.contains(&id)
        };
        let overlooked = self.changes.iter().find(|entry| {
            entry.index > index
                && entry.index <= evidence.applied
                && Change::decode(&entry.data).and_then(|it| it.added()).is_some_and(is_overlooked)
        });
        if let Some(entry) = overlooked {
            return Err(unknown(format!(
                "the database has the member of entry {} of its log, which the earlier entries rule out",
                entry.index
            )));
        }
        // The end of the log may be lost, with changes in it.
        let stored = evidence.voters.as_ref().unwrap_or(&evidence.roster.voters);
        if evidence.applied > self.last.1.max(index) && *stored != all[0].voters {
            return Err(unknown(format!(
                "the log ends at entry {}, and the database has other voters at entry {}",
                self.last.1, evidence.applied
            )));
        }
        Ok(all.iter().map(Roster::members).collect())
    }

    /// The members after the whole log, given those of the database. If the last change is not known to be committed,
    /// the members before it follow. Only [`established_memberships`](Self::established_memberships) is right for the data
    /// of every release.
    #[must_use]
    pub fn memberships(&self, stored: &[EtcdMember]) -> Vec<Vec<EtcdMember>> {
        let first = Roster::of_records(stored, BTreeSet::new());
        let Ok(all) = self.replay(first, self.applied, |_, _| Ok::<_, Infallible>(true));
        all.iter().map(Roster::members).collect()
    }

    /// The latest index after which the log has every entry and at which the members are known, and those members.
    fn newest_snapshot(&self, directory: &Path) -> Result<(u64, Roster), Error> {
        let mut reason = None;
        for &(term, index) in self.snapshots.iter().rev() {
            if index > 0 && index >= self.whole_after {
                match snap::read(directory, (term, index)) {
                    Ok(roster) => return Ok((index, roster)),
                    Err(error) => reason = reason.or(Some(error)),
                }
            }
        }
        if self.whole_after > 0 {
            return Err(unknown(format!(
                "the log begins after entry {}, and no snapshot has the members up to there ({})",
                self.whole_after,
                reason.as_deref().unwrap_or("the log names none")
            )));
        }
        Ok((0, Roster::default()))
    }

    /// Applies the changes after an index. Returns the result, and then the members before a last change that may be
    /// uncommitted. `decide` says whether etcd has accepted a doubtful change; it gets `None` for an unreadable one.
    fn replay<E>(
        &self,
        mut roster: Roster,
        after: u64,
        decide: impl Fn(&EtcdEntry, Option<(Verdict, u64)>) -> Result<bool, E>,
    ) -> Result<Vec<Roster>, E> {
        let mut before = None;
        for entry in self.changes.iter().filter(|entry| entry.index > after) {
            before = (entry.index > self.commit.max(self.applied)).then(|| roster.clone());
            let change = Change::decode(&entry.data).filter(|_| entry.kind == MEMBERSHIP_CHANGE);
            let judged = change.as_ref().map(|it| (roster.judge(it), it.id));
            let is_accepted = match judged {
                Some((Verdict::Accepted, _)) => true,
                Some((Verdict::Refused, _)) => false,
                Some((
                    Verdict::FurtherLearner
                    | Verdict::UpdatedLearner
                    | Verdict::BesideUpdatedLearner,
                    _,
                ))
                | None => decide(entry, judged)?,
            };
            if let Some(change) = change.filter(|_| is_accepted) {
                roster.apply(change);
            }
        }
        Ok([roster].into_iter().chain(before).collect())
    }
}

impl Evidence {
    /// Whether etcd has accepted the change of a member at an index; `None` if nothing shows that.
    fn has_accepted(
        &self,
        index: u64,
        judged: Option<(Verdict, u64)>,
        last_change: Option<u64>,
    ) -> Option<bool> {
        let ((verdict, id), is_applied) = (judged?, index <= self.applied);
        match verdict {
            Verdict::Accepted => Some(true),
            Verdict::Refused => Some(false),
            // Every release records the id of a member that it adds.
            Verdict::FurtherLearner | Verdict::BesideUpdatedLearner if is_applied => {
                Some(self.roster.records.contains_key(&id) || self.roster.removed.contains(&id))
            }
            Verdict::FurtherLearner if self.version < SEVERAL_LEARNERS => Some(false),
            // A learner has no vote, and so matters only to later changes.
            Verdict::FurtherLearner | Verdict::BesideUpdatedLearner => {
                (last_change == Some(index)).then_some(true)
            }
            Verdict::UpdatedLearner => match &self.voters {
                Some(voters) => is_applied.then(|| voters.contains(&id)),
                None => Some(false),
            },
        }
    }
}

fn unknown(detail: String) -> Error {
    Error::UnknownMembers { detail }
}
