//! What the service, the store and the command line agree on about a cluster that follows a source.

use prost::Message;
use raft_server_protocol::space::SpaceUse;
use ring::digest::{SHA256, digest};

use super::error::{Code, Error};
use super::generated::follow::step::Action;
use super::generated::follow::{Part, Step};

/// The longest part of a step. The etcd port takes it whatever its limit for requests is.
#[doc(hidden)]
pub const PART_BYTES_MAX: usize = 448 << 10;
/// The longest step, and so the most that one revision of the source may change. A part of the rules of version 4.
#[doc(hidden)]
pub const STEP_BYTES_MAX: u64 = 256 << 20;

impl Step {
    /// The parts in which it is sent.
    #[doc(hidden)]
    pub fn parts(&self) -> Vec<Part> {
        let bytes = bytes::Bytes::from(self.encode_to_vec());
        let digest = bytes::Bytes::copy_from_slice(digest(&SHA256, &bytes).as_ref());
        let part = |offset: usize| Part {
            digest: digest.clone(),
            step_bytes: bytes.len() as u64,
            offset: offset as u64,
            bytes: bytes.slice(offset..bytes.len().min(offset + PART_BYTES_MAX)),
        };
        (0..bytes.len()).step_by(PART_BYTES_MAX).map(part).collect()
    }
}

impl Part {
    /// Where the next part begins.
    pub(crate) fn end(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }

    /// What it does to the disk, for a node that is short of space.
    #[doc(hidden)]
    pub fn space_use(&self) -> SpaceUse {
        const SHORT_BYTES: u64 = 32;
        let is_short = self.offset == 0 && self.end() == self.step_bytes.min(SHORT_BYTES);
        let step = is_short.then(|| Step::decode(self.bytes.clone()).ok()).flatten();
        match step.and_then(|step| step.action) {
            Some(Action::Compact(_) | Action::Compared(_) | Action::Differs(_)) => {
                SpaceUse::Compacts
            }
            Some(_) | None => SpaceUse::Writes,
        }
    }
}

impl Error {
    /// The refusal of a client's write before the cut-over.
    #[doc(hidden)]
    pub fn following() -> Self {
        const TEXT: &str = "this cluster follows another one, and takes no writes until `raft-server import \
                            --finish`";
        Self::new(Code::FailedPrecondition, TEXT)
    }

    /// The refusal of a step after it.
    #[doc(hidden)]
    pub fn not_following() -> Self {
        const TEXT: &str = "this cluster follows no other one: its cut-over is finished, or its members were not \
                            imported with --follow";
        Self::new(Code::FailedPrecondition, TEXT)
    }
}
