//! Why a recording cannot be read or repeated.

use alloc::string::String;

use crate::recorder::RELEASE;

/// Why a file has nothing to replay.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// It does not have the header of a recording.
    #[error("it is not a recording, or its start is damaged")]
    NotARecording,
    /// All its recordings have a later format.
    #[error(
        "release {release} wrote it in a format that release {RELEASE} does not know: replay it with release {release}"
    )]
    OtherRelease {
        /// One of them.
        release: String,
    },
    /// No replay can begin.
    #[error("it is cut or damaged before the end of its first checkpoint")]
    NoCheckpoint,
}

/// A block has the right checksum, and is not what this build writes. Or its commands take more than the memory of a replay.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("block {block} cannot be decoded: replay it with the build that wrote it")]
#[non_exhaustive]
pub struct Undecodable {
    /// The number of the block.
    pub block: u64,
}

/// How a repeated call differs from the recorded one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Difference {
    /// The first effect of a step that differs.
    #[error(
        "effect {number} differs: the recording has {}, and the replay emits {}",
        recorded.unwrap_or("none"),
        emitted.as_deref().unwrap_or("none")
    )]
    Effect {
        /// From 1.
        number: usize,
        /// The name of its variant in the recording, which has only a checksum of its fields.
        recorded: Option<&'static str>,
        /// The start of its text in the replay.
        emitted: Option<String>,
    },
    /// The effects were the same, and the state is not.
    #[error("the state differs from the recorded checkpoint")]
    State,
    /// The recorded step panicked.
    #[error("the recorded step did not return, and the replayed one does")]
    Returns,
}

/// Why [`Part::verify`](super::Part::verify) fails.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// A block cannot be decoded.
    #[error(transparent)]
    Undecodable(#[from] Undecodable),
    /// A call differs.
    #[error("call {call}: {difference}")]
    Differs {
        /// Its number, from 1.
        call: u64,
        /// How.
        difference: Difference,
    },
}
