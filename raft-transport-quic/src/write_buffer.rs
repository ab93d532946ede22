//! The frames of one write to a stream.

use std::mem::take;

use bytes::Bytes;
use quinn::{SendStream, WriteError};

use crate::frame::{FrameTooLarge, write_frame_around};
use crate::outgoing::Outgoing;

/// Encoded messages. Their large commands stay in the memory of the log: fresh memory for a copy costs more than the
/// encryption and the system calls together.
#[derive(Default, Debug)]
pub(crate) struct WriteBuffer {
    encoded: Vec<u8>,
    /// Each with the position in `encoded` at which it belongs, ascending.
    commands: Vec<(usize, Bytes)>,
    commands_bytes: usize,
}

impl WriteBuffer {
    /// The bytes of all frames.
    pub(crate) const fn len(&self) -> usize {
        self.encoded.len() + self.commands_bytes
    }

    /// Adds the frame of a message, unless it has more than `bytes_max` bytes.
    pub(crate) fn push(
        &mut self,
        outgoing: &Outgoing,
        bytes_max: usize,
    ) -> Result<(), FrameTooLarge> {
        let (commands_before, mut left_out_bytes) = (self.commands.len(), 0);
        let written = write_frame_around(&mut self.encoded, bytes_max, |to| {
            outgoing.encode(to, |position, command| {
                left_out_bytes += command.len();
                self.commands.push((position, command.clone()));
            });
            Ok(left_out_bytes)
        });
        match written {
            Ok(()) => self.commands_bytes += left_out_bytes,
            Err(_) => self.commands.truncate(commands_before),
        }
        written
    }

    /// Writes and empties the buffer. QUIC copies a short content and takes the memory of a long one.
    pub(crate) async fn write_to(&mut self, stream: &mut SendStream) -> Result<(), WriteError> {
        if self.len() > COPIED_BYTES_MAX || !self.commands.is_empty() {
            return stream.write_all_chunks(&mut take(self).into_chunks()).await;
        }
        stream.write_all(&self.encoded).await?;
        self.encoded.clear();
        Ok(())
    }

    fn into_chunks(self) -> Vec<Bytes> {
        let (mut rest, mut passed) = (Bytes::from(self.encoded), 0);
        let mut chunks = Vec::with_capacity(2 * self.commands.len() + 1);
        for (position, command) in self.commands {
            chunks.extend([rest.split_to(position - passed), command]);
            passed = position;
        }
        chunks.extend((!rest.is_empty()).then_some(rest));
        chunks
    }
}

/// Up to this many bytes, a copy costs less than memory of its own.
const COPIED_BYTES_MAX: usize = 4 * 1024;

#[cfg(test)]
mod tests {
    use raft_core::{Entry, LogId, LogIndex, Term, wire};

    use super::*;
    use crate::frame::write_frame;
    use crate::outgoing::LastEntries;
    use crate::outgoing::tests::append;

    #[test]
    fn large_commands_are_written_from_their_own_memory_in_the_same_frames() {
        const FRAME_BYTES_MAX: usize = 100_000;
        let [small, large, other, huge] = [(1, 10), (2, 20_000), (3, 30_000), (4, FRAME_BYTES_MAX)]
            .map(|(byte, bytes)| Bytes::from(vec![byte; bytes]));
        let (mut buffer, mut expected) = (WriteBuffer::default(), Vec::new());
        let messages: [&[&Bytes]; 4] =
            [&[&small, &large, &large, &small, &other], &[&other, &huge], &[&small], &[&large]];
        for commands in messages {
            let id = |index| LogId::new(Term(1), LogIndex(index));
            let entries = (1..).zip(commands).map(|(at, &it)| Entry::command(id(at), it.clone()));
            let message = append(2, entries.collect());
            let fits = write_frame(&mut expected, FRAME_BYTES_MAX, |to| {
                wire::encode(&message, to);
                Ok::<_, FrameTooLarge>(())
            });
            assert_eq!(
                buffer.push(&LastEntries::default().outgoing(message), FRAME_BYTES_MAX),
                fits
            );
        }
        assert_eq!(buffer.len(), expected.len());
        assert!(buffer.encoded.len() < 200, "{} bytes were copied", buffer.encoded.len());
        assert!(buffer.into_chunks().concat() == expected);
    }
}
