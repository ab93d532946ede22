//! Decides when a snapshot is taken, sent, replaced and needed no more.

use raft_core::{LogId, LogIndex};

use crate::capture::{CapturePurpose, Form};

/// What the driver knows about the snapshots of its node. The other parts do the work and report it.
///
/// One captured state at a time is on its way into the store: each may be a whole copy of the state machine.
/// Requests that arrive meanwhile share the next one.
#[derive(Debug, Default)]
pub(crate) struct SnapshotLife {
    /// The snapshot that the core sends to followers.
    latest: Option<LogId>,
    /// Whether the data of that one cannot be read. It stays in the store until another one replaces it.
    is_unreadable: bool,
    /// The form of the capture in progress.
    capturing: Option<Form>,
    /// A snapshot that every member restores. The others may be files.
    common: Option<LogId>,
    /// Whether a follower has declined files since the last snapshot in the common form.
    are_files_declined: bool,
    /// A follower waits for a snapshot in the store.
    is_needed: bool,
    /// The applied entries are to be made durable, by a snapshot unless the state machine does it.
    is_due: bool,
}

impl SnapshotLife {
    /// The core requests a snapshot for a follower.
    pub(crate) const fn on_needed(&mut self) {
        self.is_needed = true;
    }

    /// The entries that are applied by now are to be made durable outside of the log.
    pub(crate) const fn on_due(&mut self) {
        self.is_due = true;
    }

    pub(crate) const fn is_capturing(&self) -> bool {
        self.capturing.is_some()
    }

    /// Whether a capture is wanted or in progress.
    pub(crate) const fn is_busy(&self) -> bool {
        self.is_capturing() || self.is_needed || self.is_due
    }

    /// The capture that begins now, if one does. `has_files` states whether the state machine has that form.
    pub(crate) const fn begin_capture(&mut self, has_files: bool) -> Option<CapturePurpose> {
        if self.capturing.is_some() || !(self.is_needed || self.is_due) {
            return None;
        }
        let form = if has_files && self.is_needed && !self.are_files_declined {
            // The files replace a snapshot of the same entry before that is reported.
            self.common = None;
            Form::Files
        } else {
            Form::Common
        };
        (self.capturing, self.is_due) = (Some(form), false);
        Some(if self.is_needed {
            CapturePurpose::ForFollowers(form)
        } else {
            CapturePurpose::Durability
        })
    }

    /// The capture has ended without a snapshot, because the state machine is durable by itself.
    pub(crate) const fn on_secured(&mut self) {
        self.capturing = None;
    }

    /// The capture has failed. The core asks again after a pause. An unreadable snapshot is tried again then: its
    /// error may have passed, and the disk may have no room for another one.
    pub(crate) const fn on_not_taken(&mut self) {
        // The other form may be possible.
        self.are_files_declined = matches!(self.capturing, Some(Form::Files));
        (self.capturing, self.is_needed, self.is_unreadable) = (None, false, false);
    }

    /// The captured state is in the store.
    pub(crate) fn on_taken(&mut self, last: LogId) {
        if self.capturing.take() == Some(Form::Common) {
            (self.common, self.are_files_declined) = (Some(last), false);
        }
        self.on_held(last);
    }

    /// The store has a snapshot of entries that the state machine has applied.
    pub(crate) fn on_held(&mut self, last: LogId) {
        self.is_needed = false;
        if Some(last) >= self.latest {
            (self.latest, self.is_unreadable) = (Some(last), false);
        }
    }

    /// A snapshot is damaged or missing. That matters only while no later one exists.
    pub(crate) fn on_unreadable(&mut self, last: LogId) {
        if self.latest == Some(last) {
            (self.is_unreadable, self.is_needed) = (true, true);
        }
    }

    /// A follower does not restore files. This snapshot is replaced like an unreadable one, in the common form.
    pub(crate) fn on_declined(&mut self, last: LogId) {
        if self.may_be_files(last) {
            self.are_files_declined = true;
            self.on_unreadable(last);
        }
    }

    /// Whether this snapshot may be in the form that not every member restores.
    pub(crate) fn may_be_files(&self, last: LogId) -> bool {
        self.common != Some(last)
    }

    /// Whether this snapshot is known to be damaged or missing.
    pub(crate) fn is_unreadable(&self, last: LogId) -> bool {
        self.is_unreadable && self.latest == Some(last)
    }

    /// Whether the node may depend on a received snapshot whose message the core has handled. One of committed
    /// entries may have been installed by an earlier message: its restore may still wait, and the log on the disk
    /// may begin after it. It is removed once the state machine is past it.
    pub(crate) fn may_depend_on(last: LogId, is_in_log: bool, commit: LogIndex) -> bool {
        is_in_log || last.index <= commit
    }
}

#[cfg(test)]
mod tests {
    use raft_core::Term;

    use super::*;

    fn at(index: u64) -> LogId {
        LogId::new(Term(1), LogIndex(index))
    }

    /// A state machine that is durable by itself leaves no snapshot for the follower.
    #[test]
    fn follower_that_waits_behind_a_capture_without_a_snapshot_gets_the_next_one() {
        let mut life = SnapshotLife::default();
        life.on_due();
        assert!(matches!(life.begin_capture(false), Some(CapturePurpose::Durability)));
        life.on_needed();
        assert!(life.begin_capture(false).is_none());
        life.on_secured();
        assert!(matches!(life.begin_capture(false), Some(CapturePurpose::ForFollowers(_))));
        life.on_taken(at(5));
        assert!(life.begin_capture(false).is_none());
    }

    /// Release 0.1.0 would reset its log to files, and could not start again.
    #[test]
    fn only_a_snapshot_that_was_taken_in_the_common_form_is_known_to_be_no_files() {
        let mut life = SnapshotLife::default();
        let begins = |life: &mut SnapshotLife, expected| matches!(life.begin_capture(true), Some(CapturePurpose::ForFollowers(form)) if form == expected);
        life.on_held(at(9));
        assert!(life.may_be_files(at(9)));
        life.on_declined(at(9));
        assert!(begins(&mut life, Form::Common) && life.may_be_files(at(9)));
        life.on_taken(at(9));
        life.on_declined(at(9));
        assert!(!life.may_be_files(at(9)) && life.begin_capture(true).is_none());
        life.on_unreadable(at(9));
        assert!(begins(&mut life, Form::Files) && life.may_be_files(at(9)));
    }

    #[test]
    fn after_a_failed_capture_the_other_form_is_tried() {
        let mut life = SnapshotLife::default();
        for expected in [Form::Files, Form::Common, Form::Files] {
            life.on_needed();
            let begun = life.begin_capture(true);
            assert!(matches!(begun, Some(CapturePurpose::ForFollowers(form)) if form == expected));
            life.on_not_taken();
        }
    }

    /// A transfer that has not opened its snapshot yet finds it removed by the next one.
    #[test]
    fn only_the_latest_snapshot_is_replaced() {
        let mut life = SnapshotLife::default();
        life.on_held(at(9));
        life.on_unreadable(at(5));
        assert!(life.begin_capture(false).is_none());
        life.on_unreadable(at(9));
        assert!(life.begin_capture(false).is_some() && life.is_unreadable(at(9)));
        life.on_not_taken();
        assert!(!life.is_unreadable(at(9)), "without a replacement it is tried again");
        life.on_unreadable(at(9));
        life.on_taken(at(9));
        assert!(!life.is_unreadable(at(9)));
    }
}
