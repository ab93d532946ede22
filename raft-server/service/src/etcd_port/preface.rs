//! The bytes of a connection before hyper or h2 gets them: the first ones name the version, and HTTP/2 is repaired.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::Version;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::estimate_ping::HeldPing;
use super::h2_authority_fix::AuthorityFix;

/// The first bytes of HTTP/2.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection whose version of HTTP is known.
pub(super) struct Begun<S> {
    stream: S,
    pub(super) version: Version,
    /// What the reader gets before anything further is read.
    buffered: Vec<u8>,
    /// `None` in HTTP/1.1, and at the end of the stream.
    fix: Option<AuthorityFix>,
}

impl<S: AsyncRead + Unpin> Begun<S> {
    /// Waits for the bytes that tell the versions apart, so that the caller can limit that time. `None` if the
    /// connection ends before.
    pub(super) async fn read(mut stream: S, ping: HeldPing) -> Option<Self> {
        let mut buffered = Vec::with_capacity(PREFACE.len());
        while buffered.len() < PREFACE.len() && PREFACE.starts_with(&buffered) {
            stream.read_buf(&mut buffered).await.ok().filter(|length| *length > 0)?;
        }
        if !buffered.starts_with(PREFACE) {
            return Some(Self { stream, version: Version::HTTP_11, buffered, fix: None });
        }
        let mut fix = AuthorityFix::new(PREFACE.len(), ping);
        let (unchanged, following) = fix.filter(&buffered);
        buffered.truncate(unchanged);
        buffered.extend(following);
        Some(Self { stream, version: Version::HTTP_2, buffered, fix: Some(fix) })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Begun<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, buffered, fix, .. } = self.get_mut();
        // A read without bytes would mean the end of the stream.
        while buffered.is_empty() && buffer.remaining() > 0 {
            let start = buffer.filled().len();
            ready!(Pin::new(&mut *stream).poll_read(cx, buffer))?;
            let Some(active) = fix.as_mut() else { return Poll::Ready(Ok(())) };
            if buffer.filled().len() == start {
                *buffered = fix.take().map(AuthorityFix::into_incomplete).unwrap_or_default();
                break;
            }
            let (unchanged, following) = active.filter(&buffer.filled()[start..]);
            buffer.set_filled(start + unchanged);
            *buffered = following;
            if unchanged > 0 {
                break;
            }
        }
        let length = buffered.len().min(buffer.remaining());
        if length > 0 {
            buffer.put_slice(&buffered[..length]);
            *buffered = buffered.split_off(length);
        }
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
