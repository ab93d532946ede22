//! Splits the body of a request into messages, and bounds each before it is decoded.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use raft_server_port::budgets::{RequestSpace, SMALL_BYTES, Share, Unreserved};
use raft_server_store::etcd_types::{Code, Error};
use tokio::time::{Instant, timeout_at};

use super::encoding::{Encoding, PREFIX_BYTES};
use super::read_ahead::ReadAhead;
use super::received::Received;
use super::request_body::RequestBody;
use super::windows::USUAL_BYTES;

/// A message may be so much longer than the longest write, as with etcd.
const OVERHEAD_BYTES: usize = 512 << 10;
/// The depth of a message in JSON, and the number of its values.
const JSON_DEPTH_MAX: usize = 100;
const JSON_VALUES_MAX: usize = 100_000;
/// The time from the first byte of a message, or from its wait for space, to its last byte.
const MESSAGE_TIME_MAX: Duration = Duration::from_secs(60);
/// Unless a message has reserved its space, its buffer is at most so many times as long as what has arrived of it.
const GROWTH_MAX: usize = 2;

/// The messages of a request. The fuzz targets have another body.
pub(super) struct Input<B = RequestBody> {
    body: B,
    encoding: Encoding,
    space: RequestSpace,
    request_bytes_max: usize,
    /// Received, and not yet in `message`.
    chunk: Bytes,
    /// The bytes of the next message so far.
    message: BytesMut,
    /// For the last message while it is served, and for those bytes of a stream.
    share: Option<Share>,
    deadline: Option<Instant>,
    json: JsonScan,
}

impl Input {
    /// For a stream of requests, before the first one is read. The future must run whatever the call does.
    pub(super) fn read_ahead(self) -> (Input<ReadAhead>, impl Future<Output = ()> + Send) {
        let (body, reading) = ReadAhead::new(self.body, Arc::clone(self.space.budget()));
        (Input::new(body, self.encoding, self.space, self.request_bytes_max), reading)
    }

    /// The only message of a call. A large one waits for space. An empty body in JSON is an empty message.
    pub(super) async fn only(&mut self) -> Result<Bytes, Error> {
        loop {
            if let Some(message) = self.split()? {
                let bytes = message.space();
                if bytes > SMALL_BYTES {
                    self.cover(bytes, bytes).await?;
                    self.share = self.space.take(bytes);
                    self.body.set_wide(false);
                }
                return message.into_plain();
            }
            let arrived = self.message.len();
            if arrived >= SMALL_BYTES {
                let whole = self.message_bytes_max();
                self.cover(arrived, whole).await?;
                self.body.set_wide(whole > USUAL_BYTES as usize && self.space.is_ample());
            }
            let frame = self.frame_in_time().await?;
            if !self.take_frame(frame)? {
                return match self.encoding {
                    Encoding::Json => Ok(Bytes::from_static(b"{}")),
                    Encoding::Grpc => Err(invalid("the request has no message")),
                };
            }
        }
    }

    async fn cover(&mut self, arrived: usize, whole: usize) -> Result<(), Error> {
        if !self.space.try_cover(arrived, whole) {
            // The future is large, and most requests do not wait.
            let share = Box::pin(self.body.hold_until(self.space.reservation(whole))).await?;
            self.space.set_reserved(share);
            self.deadline = None;
        }
        Ok(())
    }

    /// The length that the message which has begun can reach.
    fn message_bytes_max(&self) -> usize {
        let arrived = self.message.len();
        match (self.encoding, self.message.first_chunk()) {
            (Encoding::Grpc, Some(&[0, a, b, c, d])) => {
                PREFIX_BYTES + u32::from_be_bytes([a, b, c, d]) as usize
            }
            // A compressed message has its length at its end.
            (Encoding::Grpc, Some(_)) => PREFIX_BYTES + self.grpc_bytes_max(),
            (Encoding::Grpc | Encoding::Json, _) => {
                let left = self.body.bytes_left().unwrap_or(usize::MAX);
                arrived.saturating_add(left).min(self.json_bytes_max())
            }
        }
    }
}

impl<B: Body<Data = Bytes, Error = Error> + Unpin> Input<B> {
    pub(super) fn new(
        body: B,
        encoding: Encoding,
        space: RequestSpace,
        request_bytes_max: usize,
    ) -> Self {
        let (chunk, message, share, deadline, json) = Default::default();
        Self { body, encoding, space, request_bytes_max, chunk, message, share, deadline, json }
    }

    /// The next message of a stream; `None` at the end of the body. The future may be dropped at any time.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.message.is_empty() {
            self.share = None;
        }
        loop {
            let message = self.split()?;
            let arrived = message.as_ref().map_or(self.message.len(), Received::space);
            if arrived > SMALL_BYTES {
                self.share = None;
                if !self.space.budget().has_room(0, Unreserved::OfStream) {
                    // With another code, clients would give their watches and leases up.
                    return Err(Error::unavailable(&Error::TOO_MANY_REQUESTS));
                }
                self.share = Some(self.space.budget().count(arrived));
            }
            if let Some(message) = message {
                self.deadline = None;
                return message.into_plain().map(Some);
            }
            let frame =
                if arrived == 0 { self.body.frame().await } else { self.frame_in_time().await? };
            if !self.take_frame(frame)? {
                return Ok(None);
            }
        }
    }

    /// Returns false at the end of the body.
    fn take_frame(&mut self, frame: Option<Result<Frame<Bytes>, Error>>) -> Result<bool, Error> {
        match frame.transpose()? {
            Some(frame) => self.chunk = frame.into_data().unwrap_or_default(),
            None if self.message.is_empty() => return Ok(false),
            None => return Err(invalid("the request ends within a message")),
        }
        Ok(true)
    }

    const fn grpc_bytes_max(&self) -> usize {
        self.request_bytes_max.saturating_add(OVERHEAD_BYTES)
    }

    /// Base64 makes bytes a third longer.
    const fn json_bytes_max(&self) -> usize {
        let bytes_max = self.grpc_bytes_max();
        bytes_max.saturating_add(bytes_max / 2)
    }

    /// Most frames have arrived with the headers, and need no timer.
    async fn frame_in_time(&mut self) -> Result<Option<Result<Frame<Bytes>, Error>>, Error> {
        if let Poll::Ready(frame) =
            poll_fn(|cx| Poll::Ready(self.body.frame().poll_unpin(cx))).await
        {
            return Ok(frame);
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + MESSAGE_TIME_MAX);
        Box::pin(async {
            tokio::select! {
                biased;
                frame = timeout_at(deadline, self.body.frame()) => frame.map_err(|_| Error::TIMED_OUT),
                () = self.space.until_in_the_way(self.message.len()) => Err(Error::TIMED_OUT),
            }
        })
        .await
    }

    /// Moves the bytes of the next message out of the chunk. Returns it if it is complete.
    fn split(&mut self) -> Result<Option<Received>, Error> {
        let bytes_max = self.grpc_bytes_max();
        if self.encoding == Encoding::Json {
            if self.message.is_empty() {
                self.chunk.advance(self.chunk.len() - self.chunk.trim_ascii_start().len());
            }
            let end = self.json.end_in(&self.chunk)?;
            self.append(end.unwrap_or(self.chunk.len()));
            if self.message.len() > self.json_bytes_max() {
                return Err(Error::TOO_LARGE);
            }
            return Ok(end.map(|_| Received::plain(std::mem::take(&mut self.message).freeze())));
        }
        if !self.message.is_empty() || self.chunk.len() < PREFIX_BYTES {
            self.append(PREFIX_BYTES.saturating_sub(self.message.len()));
        }
        let begun = if self.message.is_empty() { &self.chunk[..] } else { &self.message[..] };
        let Some(&[is_compressed, a, b, c, d]) = begun.first_chunk() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        if length > bytes_max {
            let text = format!("grpc: received message larger than max ({length} vs. {bytes_max})");
            return Err(Error::new(Code::ResourceExhausted, text));
        }
        let (whole, arrived) = (PREFIX_BYTES + length, self.message.len() + self.chunk.len());
        if self.message.capacity() < whole.min(arrived) {
            let bytes = if self.space.is_ample() { whole } else { whole.min(GROWTH_MAX * arrived) };
            self.message.reserve(bytes - self.message.len());
        }
        self.append(whole - self.message.len());
        if self.message.len() < whole {
            return Ok(None);
        }
        let mut message = std::mem::take(&mut self.message).freeze();
        message.advance(PREFIX_BYTES);
        if is_compressed == 0 {
            Ok(Some(Received::plain(message)))
        } else {
            Received::compressed(message, bytes_max).map(Some)
        }
    }

    fn append(&mut self, bytes_max: usize) {
        let bytes = bytes_max.min(self.chunk.len());
        self.message.extend_from_slice(&self.chunk[..bytes]);
        self.chunk.advance(bytes);
        if self.chunk.is_empty() {
            // An empty slice would keep the buffer of the connection in memory.
            self.chunk = Bytes::new();
        }
    }
}

/// Finds the end of an object in JSON.
#[derive(Default, Debug)]
struct JsonScan {
    depth: usize,
    values: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl JsonScan {
    /// Continues with the next bytes. Returns how many of them belong to the object, if it ends in them.
    fn end_in(&mut self, bytes: &[u8]) -> Result<Option<usize>, Error> {
        for (place, byte) in bytes.iter().enumerate() {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' if self.depth > 0 => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                _ if self.depth == 0 => {
                    return Err(invalid("the request is not an object in JSON"));
                }
                b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                b',' => self.values += 1,
                _ => {}
            }
            self.values += usize::from(!self.is_in_string && matches!(byte, b'{' | b'['));
            if self.depth > JSON_DEPTH_MAX || self.values > JSON_VALUES_MAX {
                return Err(invalid("the request is nested too deeply, or has too many values"));
            }
            if self.depth == 0 {
                *self = Self::default();
                return Ok(Some(place + 1));
            }
        }
        Ok(None)
    }
}

fn invalid(text: &'static str) -> Error {
    Error::new(Code::InvalidArgument, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_ends_at_its_last_brace_wherever_the_chunks_end() {
        let object = br#"{"a":"}\"{\\","b":[{},[]]}"#;
        let text = [&object[..], b"{}"].concat();
        for cut in 0..object.len() {
            let mut scan = JsonScan::default();
            assert_eq!(scan.end_in(&text[..cut]), Ok(None));
            assert_eq!(scan.end_in(&text[cut..]), Ok(Some(object.len() - cut)));
        }
    }

    #[test]
    fn deep_and_wide_objects_are_refused_before_they_are_decoded() {
        let (deep, wide) = ("[".repeat(JSON_DEPTH_MAX), "0,".repeat(JSON_VALUES_MAX));
        for text in
            [format!(r#"{{"a":{deep}"#), format!(r#"{{"a":[{wide}"#), "]".into(), "\"".into()]
        {
            assert!(JsonScan::default().end_in(text.as_bytes()).is_err());
        }
    }
}
