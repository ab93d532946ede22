//! Gathers the short writes of a connection.
//!
//! HTTP/2 flushes after each response, and a write to a socket costs more than the rest of a short call. So its flushes
//! do nothing here. The task of the connection sends what was written when it has no more work. No timer is involved.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use hyper::Version;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

use super::estimate_ping::{Answers, HeldPing};

/// The most bytes that wait. A longer write is not copied.
const GATHERED_BYTES_MAX: usize = 128 << 10;
/// After so many bytes the calls read theirs. HTTP/2 closes a connection with too many short frames that wait.
const READ_BYTES_MAX: usize = 32 << 10;
/// The memory that the first write takes.
const FIRST_BYTES: usize = 4 << 10;

/// A connection that sends short writes together. It holds no memory once they are sent.
///
/// One task uses all clones, and calls [`Corked::poll_send`] before it waits.
pub(super) struct Corked<S>(Arc<Mutex<Socket<S>>>);

struct Socket<S> {
    stream: S,
    version: Version,
    gathered: BytesMut,
    /// Since the reader has last waited.
    read_bytes: usize,
    last_read: Instant,
    answers: Answers,
    /// The stream wakes only the last one that has tried to write, and that must be the writer.
    is_writer_waiting: bool,
}

impl<S: AsyncWrite + Unpin> Corked<S> {
    pub(super) fn new(stream: S, version: Version, ping: HeldPing) -> Self {
        let (gathered, read_bytes, is_writer_waiting) = Default::default();
        Self(Arc::new(Mutex::new(Socket {
            stream,
            version,
            gathered,
            read_bytes,
            last_read: Instant::now(),
            answers: Answers::new(ping),
            is_writer_waiting,
        })))
    }

    /// Sends all that was written. While a write waits for the stream, that is left to the writer.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut socket = self.socket();
        if socket.is_writer_waiting { Poll::Pending } else { socket.poll_send(cx) }
    }

    fn poll_as_writer<T>(&self, poll: impl FnOnce(&mut Socket<S>) -> Poll<T>) -> Poll<T> {
        let mut socket = self.socket();
        let polled = poll(&mut socket);
        socket.is_writer_waiting = polled.is_pending();
        polled
    }
}

impl<S> Corked<S> {
    /// When the last bytes of the client have arrived.
    pub(super) fn last_read(&self) -> Instant {
        self.socket().last_read
    }

    fn socket(&self) -> MutexGuard<'_, Socket<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S> Clone for Corked<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> Socket<S> {
    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        self.answers.on_write(length);
        if self.gathered.len() + length > GATHERED_BYTES_MAX {
            ready!(self.poll_write_gathered(cx))?;
        }
        if length > GATHERED_BYTES_MAX {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        }
        let needed = self.gathered.len() + length;
        if needed > self.gathered.capacity() {
            // It grows in few steps, since each one copies it.
            let capacity = (4 * needed).clamp(FIRST_BYTES, GATHERED_BYTES_MAX);
            self.gathered.reserve(capacity - self.gathered.len());
        }
        slices.iter().for_each(|slice| self.gathered.extend_from_slice(slice));
        Poll::Ready(Ok(length))
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_gathered(cx))?;
        self.gathered = BytesMut::new();
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_write_gathered(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.gathered.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.gathered))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => self.gathered.advance(length),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Corked<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_as_writer(|socket| socket.poll_write(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // HTTP/1.1 takes a connection for idle after a flush, and closes it in time.
        if let Socket { version: Version::HTTP_2, answers, gathered, .. } = &mut *self.socket() {
            gathered.extend_from_slice(answers.on_flush());
            return Poll::Ready(Ok(()));
        }
        self.poll_as_writer(|socket| socket.poll_send(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_as_writer(|socket| {
            ready!(socket.poll_send(cx))?;
            Pin::new(&mut socket.stream).poll_shutdown(cx)
        })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut socket = self.socket();
        let read_bytes = std::mem::take(&mut socket.read_bytes);
        if read_bytes >= READ_BYTES_MAX {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut socket.stream).poll_read(cx, buffer))?;
        socket.read_bytes = read_bytes + buffer.filled().len() - before;
        socket.last_read = Instant::now();
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::super::executor::Executor;
    use super::*;

    #[tokio::test]
    async fn short_writes_wait_until_they_are_sent() {
        let mut connection = Corked::new(Vec::new(), Version::HTTP_2, HeldPing::default());
        for bytes in [b"a", b"b"] {
            connection.write_all(bytes).await.unwrap();
            connection.flush().await.unwrap();
        }
        assert_eq!(connection.socket().stream, b"");
        poll_fn(|cx| connection.poll_send(cx)).await.unwrap();
        assert_eq!(connection.socket().stream, b"ab");
        assert_eq!(connection.socket().gathered.capacity(), 0);
    }

    /// The writer has another waker than the task that sends.
    #[tokio::test(start_paused = true)]
    async fn slow_reader_receives_short_and_long_writes_in_order() {
        const MAX: usize = GATHERED_BYTES_MAX;
        let lengths = [1, MAX + 1, 0, MAX - 1, 2, MAX, 3 * MAX, 5, 7];
        let writes: Vec<_> = (0..).zip(lengths).map(|(byte, length)| vec![byte; length]).collect();
        let (near, mut far) = duplex(1000);
        let (connection, executor) =
            (Corked::new(near, Version::HTTP_2, HeldPing::default()), Executor::default());
        let (mut writer, mut received) = (connection.clone(), Vec::new());
        let write = async {
            for bytes in &writes {
                writer.write_all(bytes).await.unwrap();
                assert!(writer.socket().gathered.len() <= MAX);
            }
            writer.shutdown().await.unwrap();
        };
        let run = executor.run(write, |cx| connection.poll_send(cx));
        let both = async { tokio::join!(run, far.read_to_end(&mut received)).1.unwrap() };
        tokio::time::timeout(Duration::from_secs(1), both).await.expect("the writer is woken");
        assert!(received == writes.concat());
    }
}
