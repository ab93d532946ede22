//! The flight recorder of a node, and its checkpoints.

use alloc::boxed::Box;

use super::Node;
use crate::recorded::{Decoder, Encoder, FORMAT, Malformed, Recorded};
use crate::recorder::{Label, Note, Recorder, Recording};
use crate::types::Timestamp;

impl Node {
    /// Records every call from now on, so that the last ones can be replayed: see [`recording`](crate::recording). The
    /// oldest calls are dropped when the recording exceeds `bytes_max`. It may exceed that for two checkpoints, each with as many bytes
    /// of calls; a checkpoint takes a few bytes for each entry in memory. A second call begins a new recording.
    pub fn start_recording(&mut self, bytes_max: usize) {
        let state = self.checkpoint();
        let log_limits = (self.state.snapshots.log_limit(), self.state.snapshots.readers.clone());
        let mut recorder = Recorder::new(bytes_max, self.state.now(), log_limits, state.bytes());
        recorder.checkpoint(state.bytes());
        self.recorder = Some(Box::new(recorder));
    }

    /// Changes the size of a recording in progress. A smaller one drops its oldest calls at once.
    pub fn limit_recording(&mut self, bytes_max: usize) {
        if let Some(recorder) = &mut self.recorder {
            recorder.limit(bytes_max);
        }
    }

    /// Adds a note to a recording in progress, so that a replay can name a cause outside the core. It changes no step.
    pub fn note(&mut self, now: Timestamp, note: Note) {
        if let Some(recorder) = &mut self.recorder {
            recorder.notes.add(now, note);
        }
    }

    /// What is recorded; `None` before [`start_recording`](Self::start_recording). It copies at most one block of calls. It may
    /// be called after a step has panicked: the recording then ends with the input of that step.
    #[must_use]
    pub fn recording(&self, label: Label) -> Option<Recording> {
        let recorder = self.recorder.as_ref()?;
        Some(recorder.recording(self.config().identity(), self.term(), label))
    }

    /// The recorder, ready for the next call.
    #[inline]
    pub(super) fn recorder(&mut self) -> Option<&mut Recorder> {
        let (recorder, snapshots) = (self.recorder.as_mut()?, &self.state.snapshots);
        recorder.on_log_limits(snapshots.log_limit(), &snapshots.readers);
        let state = recorder.needs_checkpoint().then(|| self.checkpoint());
        let recorder = self.recorder.as_mut()?;
        if let Some(state) = state {
            recorder.checkpoint(state.bytes());
        }
        Some(recorder)
    }

    /// The whole state. Old entries get no checksums, which would take as long as reading all of them. The node compares
    /// only the commands after the commit index at which it has forwarded a proposal.
    pub(crate) fn checkpoint(&self) -> Encoder {
        self.checkpoint_in(FORMAT)
    }

    /// What a format has of the state.
    pub(crate) fn checkpoint_in(&self, format: u64) -> Encoder {
        let Self { state, role, halted, recorder: _ } = self;
        let forwarded = [role.commit_at_forwarding(), state.unanswered.commit_at_forwarding()];
        let compared_after = forwarded.into_iter().flatten().fold(state.commit_index(), Ord::min);
        let mut encoder = Encoder::new(Some(compared_after)).in_format(format);
        state.put(&mut encoder);
        role.put(&mut encoder);
        halted.put(&mut encoder);
        encoder
    }

    pub(crate) fn from_checkpoint(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let (state, (role, halted)) = Recorded::take(from)?;
        Ok(Self { state, role, halted, recorder: None })
    }
}
