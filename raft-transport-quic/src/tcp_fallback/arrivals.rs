//! Passes the datagrams of all streams to the endpoint.

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use quinn::udp::RecvMeta;
use tokio::sync::mpsc;

/// The size of the length that precedes each datagram in a stream.
pub(super) const LENGTH_BYTES: usize = 2;
/// The largest datagram in a stream.
pub(super) const DATAGRAM_BYTES_MAX: usize = 8192;
/// The batches that wait for the endpoint. Beyond that no stream is read.
const BATCHES_MAX: usize = 64;

/// Whole frames that were read from a stream at once.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) frames: Bytes,
    pub(super) remote: SocketAddr,
    pub(super) local: IpAddr,
}

/// The datagrams that the endpoint has not taken yet.
#[derive(Debug)]
pub(super) struct Arrivals {
    batches: mpsc::Receiver<Batch>,
    begun: Option<Batch>,
}

impl Arrivals {
    pub(super) fn new() -> (mpsc::Sender<Batch>, Self) {
        let (sender, batches) = mpsc::channel(BATCHES_MAX);
        (sender, Self { batches, begun: None })
    }

    /// Puts one datagram into each buffer, and returns their number. If it is below that of the buffers, the task is
    /// woken when more arrive.
    pub(super) fn take(
        &mut self,
        context: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> usize {
        let mut taken = 0;
        while let (Some(buffer), Some(meta)) = (buffers.get_mut(taken), meta.get_mut(taken)) {
            let Some(batch) = self.begun.as_mut().filter(|batch| !batch.frames.is_empty()) else {
                self.begun = None;
                let Poll::Ready(Some(next)) = self.batches.poll_recv(context) else { break };
                self.begun = Some(next);
                continue;
            };
            let len = usize::from(batch.frames.get_u16());
            // As with UDP, a datagram that exceeds the limit of the endpoint is lost.
            if let Some(buffer) = buffer.get_mut(..len).filter(|_| len > 0) {
                buffer.copy_from_slice(&batch.frames[..len]);
                let (addr, dst_ip) = (batch.remote, Some(batch.local));
                *meta = RecvMeta { addr, len, stride: len, ecn: None, dst_ip };
                taken += 1;
            }
            batch.frames.advance(len);
        }
        taken
    }
}

/// The whole frames at the beginning of some bytes.
#[derive(PartialEq, Eq, Default, Debug)]
pub(super) struct WholeFrames {
    pub(super) bytes: usize,
    /// Whether one of them is empty.
    pub(super) has_ping: bool,
}

impl WholeFrames {
    pub(super) fn of(bytes: &[u8]) -> io::Result<Self> {
        let mut whole = Self::default();
        while let Some((length, rest)) = bytes[whole.bytes..].split_first_chunk() {
            let length = usize::from(u16::from_be_bytes(*length));
            if length > DATAGRAM_BYTES_MAX {
                return Err(io::Error::new(ErrorKind::InvalidData, "a datagram is too large"));
            }
            if length > rest.len() {
                break;
            }
            whole.bytes += LENGTH_BYTES + length;
            whole.has_ping |= length == 0;
        }
        Ok(whole)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    const FRAMES: &[u8] = b"\0\x02ab\0\0\0\x05large\0\x01c";

    #[test]
    fn frames_are_found_wherever_a_read_ends() {
        for end in 0..=FRAMES.len() {
            let bytes = [0, 4, 6, 13, 16].into_iter().rfind(|whole| *whole <= end).unwrap();
            let expected = WholeFrames { bytes, has_ping: end >= 6 };
            assert_eq!(WholeFrames::of(&FRAMES[..end]).unwrap(), expected);
        }
        assert!(WholeFrames::of(&[0x20, 1]).is_err());
    }

    #[test]
    fn pings_and_datagrams_that_exceed_the_buffer_are_skipped() {
        let (sender, mut arrivals) = Arrivals::new();
        let remote = SocketAddr::from(([10, 0, 0, 1], 7));
        sender.try_send(Batch { frames: FRAMES.into(), remote, local: remote.ip() }).unwrap();
        let mut next = || {
            let (mut buffer, mut meta) = ([0; 4], [RecvMeta::default()]);
            let context = &mut Context::from_waker(Waker::noop());
            let taken = arrivals.take(context, &mut [IoSliceMut::new(&mut buffer)], &mut meta);
            (taken == 1).then(|| (buffer[..meta[0].len].to_vec(), meta[0].addr))
        };
        assert_eq!(next(), Some((b"ab".to_vec(), remote)));
        assert_eq!(next(), Some((b"c".to_vec(), remote)));
        assert_eq!(next(), None);
    }
}
