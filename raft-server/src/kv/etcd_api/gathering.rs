//! Gathers the short writes of a connection.
//!
//! HTTP/2 flushes after each response, and a write to a socket costs more than the rest of a short call. The responses
//! to a batch of commands, or the events of a revision, are ready at nearly the same time. So a flush first lets the
//! other tasks of the thread run, for as long as they add bytes. No timer is involved.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes that wait. A longer write is not copied.
const GATHERED_BYTES_MAX: usize = 16 << 10;
/// How often a flush lets other tasks run at most.
const TURNS_MAX: usize = 32;

/// A connection that sends short writes together. It holds no memory once it is flushed.
pub(super) struct Gathering<S> {
    stream: S,
    gathered: BytesMut,
    /// Whether bytes were added since the last attempt to flush.
    has_grown: bool,
    /// How often the gathered bytes have waited.
    turns: usize,
}

impl<S: AsyncWrite + Unpin> Gathering<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, gathered: BytesMut::new(), has_grown: false, turns: 0 }
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.gathered.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.gathered))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => self.gathered.advance(length),
            }
        }
        (self.gathered, self.has_grown, self.turns) = (BytesMut::new(), false, 0);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathering<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        if self.gathered.len() + length > GATHERED_BYTES_MAX {
            ready!(self.poll_send(cx))?;
        }
        if length > GATHERED_BYTES_MAX {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        }
        self.gathered.reserve(length);
        slices.iter().for_each(|slice| self.gathered.extend_from_slice(slice));
        self.has_grown |= length > 0;
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.has_grown) && self.turns < TURNS_MAX {
            self.turns += 1;
            // A task that wakes itself runs after the others that are ready.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Gathering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// A stream that always has another event must not hold back the earlier ones.
    #[test]
    fn flush_waits_while_bytes_are_added_but_not_without_end() {
        for writes in [1, 3, TURNS_MAX] {
            let mut connection = Gathering::new(Vec::new());
            for _ in 0..writes {
                connection.write_all(b"a").now_or_never().unwrap().unwrap();
                assert!(connection.flush().now_or_never().is_none());
                assert!(connection.stream.is_empty());
            }
            let last = &b"b"[..usize::from(writes == TURNS_MAX)];
            connection.write_all(last).now_or_never().unwrap().unwrap();
            connection.flush().now_or_never().unwrap().unwrap();
            assert_eq!(connection.stream.len(), writes + last.len());
        }
    }

    /// Long writes bypass the gathered bytes, and a full socket takes a part of them.
    #[tokio::test]
    async fn slow_reader_receives_short_and_long_writes_in_order() {
        const MAX: usize = GATHERED_BYTES_MAX;
        let lengths = [1, MAX + 1, 0, MAX - 1, 2, MAX, 3 * MAX, 5, 7];
        let writes: Vec<_> = (0..).zip(lengths).map(|(byte, length)| vec![byte; length]).collect();
        let (near, mut far) = duplex(1000);
        let (mut connection, mut received) = (Gathering::new(near), Vec::new());
        let write = async {
            for (place, bytes) in writes.iter().enumerate() {
                connection.write_all(bytes).await?;
                assert!(connection.gathered.len() <= MAX);
                if place == 4 {
                    connection.flush().await?;
                }
            }
            connection.shutdown().await
        };
        tokio::try_join!(write, far.read_to_end(&mut received)).unwrap();
        assert!(received == writes.concat());
    }
}
