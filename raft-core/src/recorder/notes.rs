//! What a host knows and its core does not.

use alloc::string::String;
use alloc::vec::Vec;
use core::mem::discriminant;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ports::ConnectionFailure;
use crate::types::{NodeId, Timestamp};

/// So many notes of each kind are kept, so that failed dials do not displace the others.
const OF_A_KIND_MAX: usize = 32;
const REASON_CHARACTERS_MAX: usize = 300;
/// Dials that fail in the same way with shorter pauses are a series. Its first note and its last one are kept.
const REPEAT_TIME: Duration = Duration::from_secs(10);

/// A fact that a host adds to the recording ([`Node::note`](crate::Node::note)). A reason must contain no command.
// Recordings have the serde form, so variants keep their positions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Note {
    /// A connection was lost, or could not be established.
    Connection {
        /// The node at its other end.
        peer: NodeId,
        /// The kind of the failure.
        failure: ConnectionFailure,
        /// A text for operators.
        reason: String,
    },
    /// The node is unfit to lead for this reason, until the next `Unfit` or `Fit`.
    Unfit(String),
    /// The node is fit to lead again.
    Fit,
    /// The host ends the node's leadership with the next step, for this reason.
    GivesWay(String),
    /// The node has learned that it is a member that has lost its data.
    LostData,
    /// The host has raised an alarm.
    Alarm,
    /// The node is shut down.
    ShutDown,
    /// The node stops because of this failure.
    Failed(String),
}

/// The last notes of a process, oldest first. They are outside the ring, because a cause may be older than the oldest call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes(Vec<Kept>);

#[derive(Clone, Debug)]
struct Kept {
    time: Timestamp,
    note: Note,
    /// Whether it continues a series.
    repeats: bool,
}

impl Notes {
    pub(crate) fn add(&mut self, time: Timestamp, note: Note) {
        let is_of_dial = matches!(
            note.connection(),
            Some((_, ConnectionFailure::Refused | ConnectionFailure::Other))
        );
        let previous = self.0.iter().rposition(|it| {
            is_of_dial
                && it.note.connection() == note.connection()
                && time.since(it.time) < REPEAT_TIME
        });
        let kind = |it: &Note| (discriminant(it), it.connection().map(|(_, failure)| failure));
        let mut alike = (0..self.0.len()).rev().filter(|&at| kind(&self.0[at].note) == kind(&note));
        if let Some(at) =
            previous.filter(|&at| self.0[at].repeats).or_else(|| alike.nth(OF_A_KIND_MAX - 1))
        {
            self.0.remove(at);
        }
        self.0.push(Kept { time, note: note.printable(), repeats: previous.is_some() });
    }

    pub(super) fn to_vec(&self) -> Vec<(Timestamp, Note)> {
        self.0.iter().map(|it| (it.time, it.note.clone())).collect()
    }
}

impl Note {
    /// With a short reason that has no control characters: a peer or a file may determine the text.
    pub(crate) fn printable(mut self) -> Self {
        match &mut self {
            Self::Connection { reason, .. }
            | Self::Unfit(reason)
            | Self::GivesWay(reason)
            | Self::Failed(reason) => {
                let shown = reason.chars().filter(|&it| !it.is_control() && !changes_layout(it));
                *reason = shown.take(REASON_CHARACTERS_MAX).collect();
            }
            Self::Fit | Self::LostData | Self::Alarm | Self::ShutDown => {}
        }
        self
    }

    const fn connection(&self) -> Option<(NodeId, ConnectionFailure)> {
        if let Self::Connection { peer, failure, .. } = self {
            Some((*peer, *failure))
        } else {
            None
        }
    }
}

/// Whether a character separates lines, sets the direction of text, or has no width.
const fn changes_layout(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}
