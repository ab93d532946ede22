//! The first bytes of a connection, which are read before hyper gets them.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::Version;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::h2_authority_fix;
use super::h2_authority_fix::Frame;

/// The first bytes of HTTP/2.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection whose version of HTTP is known.
pub(super) struct Begun<S> {
    stream: S,
    pub(super) version: Version,
    /// Read from the stream, and not returned yet.
    buffered: Vec<u8>,
    /// So many of them need no repair. `None` after the first request, and in HTTP/1.1.
    checked: Option<usize>,
}

impl<S: AsyncRead + Unpin> Begun<S> {
    /// Waits for the bytes that tell the versions apart, so that the caller can limit that time. `None` if the
    /// connection ends before.
    pub(super) async fn read(mut stream: S) -> Option<Self> {
        let mut buffered = Vec::with_capacity(PREFACE.len());
        while buffered.len() < PREFACE.len() && PREFACE.starts_with(&buffered) {
            stream.read_buf(&mut buffered).await.ok().filter(|length| *length > 0)?;
        }
        let checked = buffered.starts_with(PREFACE).then_some(PREFACE.len());
        let version = if checked.is_some() { Version::HTTP_2 } else { Version::HTTP_11 };
        Some(Self { stream, version, buffered, checked })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Begun<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, buffered, checked, .. } = self.get_mut();
        while *checked == Some(0) {
            match h2_authority_fix::repair(buffered) {
                Frame::Other(length) => *checked = Some(length),
                Frame::Last => *checked = None,
                Frame::Incomplete => {
                    let mut bytes = [0; 1024];
                    let mut more = ReadBuf::new(&mut bytes);
                    ready!(Pin::new(&mut *stream).poll_read(cx, &mut more))?;
                    buffered.extend_from_slice(more.filled());
                    checked.take_if(|_| more.filled().is_empty());
                }
            }
        }
        if buffered.is_empty() && checked.is_none() {
            return Pin::new(stream).poll_read(cx, buffer);
        }
        let length = checked.unwrap_or(buffered.len()).min(buffer.remaining());
        buffer.put_slice(&buffered[..length]);
        *buffered = buffered.split_off(length);
        *checked = checked.map(|checked| checked - length);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Begun<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
