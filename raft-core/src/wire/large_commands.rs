//! Encodes a message without a copy of its large commands.

use alloc::vec::Vec;
use core::iter::Peekable;
use core::ptr;

use bytes::Bytes;
use postcard::ser_flavors::Flavor;

use super::format::FORMAT_VERSION;
use super::message::WireMessage;
use crate::entry::{Entry, Payload};
use crate::message::{Body, Message};

/// As [`encode`](super::encode), but leaves out each command of at least `command_bytes_min` bytes, for a transport that
/// sends those from their own memory. `left_out` is called with the position in the buffer at which the command belongs.
pub fn encode_without_large(
    message: &Message,
    command_bytes_min: usize,
    buffer: &mut Vec<u8>,
    left_out: impl FnMut(usize, &Bytes),
) {
    let (entries, proposed): (&[Entry], &[Bytes]) = match message.body() {
        Body::AppendEntries(append) => (append.entries(), &[]),
        Body::Propose(propose) => (&[], &propose.commands),
        Body::PreVote(_)
        | Body::PreVoteResponse(_)
        | Body::RequestVote(_)
        | Body::RequestVoteResponse(_)
        | Body::AppendEntriesResponse(_)
        | Body::TimeoutNow(_)
        | Body::TimeoutNowResponse(_)
        | Body::ReadIndex(_)
        | Body::ReadIndexResponse(_)
        | Body::InstallSnapshot(_)
        | Body::ProposeResponse(_) => (&[], &[]),
    };
    let appended = entries.iter().filter_map(|entry| match &entry.payload {
        Payload::Command(command) => Some(command),
        Payload::Empty | Payload::Membership(_) => None,
    });
    let large = appended.chain(proposed).filter(|it| it.len() >= command_bytes_min).peekable();
    buffer.push(FORMAT_VERSION);
    postcard::serialize_with_flavor(
        &WireMessage::from(message),
        Output { buffer, large, left_out },
    )
    .expect("a message always serializes into a growing buffer");
}

/// Takes what postcard writes. It passes each command in one piece, which is recognized by its address.
struct Output<'a, I: Iterator, F> {
    buffer: &'a mut Vec<u8>,
    /// The large commands that are not written yet, in their order.
    large: Peekable<I>,
    left_out: F,
}

impl<'c, I: Iterator<Item = &'c Bytes>, F: FnMut(usize, &Bytes)> Flavor for Output<'_, I, F> {
    type Output = ();

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        match self.large.next_if(|command| ptr::eq::<[u8]>(&command[..], bytes)) {
            Some(command) => (self.left_out)(self.buffer.len(), command),
            None => self.buffer.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.buffer.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}
