//! Responds to pings on a stream of their own.
//!
//! The stream of requests is not read while too many requests are in flight. A ping on that stream
//! would wait for the disk, and the client would treat a slow node as unreachable.

use quinn::{RecvStream, SendStream};
use raft_server_protocol::wire::{
    FrameReader, Request, RequestBody, Response, ResponseBody, read_message, write_frame,
};

use super::error::ConnectionError;

/// The largest frame on this stream.
const PING_BYTES_MAX: usize = 16;
/// How much one read takes from the stream.
const READ_BYTES: usize = 1 << 10;

/// Responds to the pings of a stream, whose `first` bytes were read.
pub(super) async fn respond(
    mut send: SendStream,
    mut receive: RecvStream,
    first: &[u8],
) -> Result<(), ConnectionError> {
    let mut reader = FrameReader::default();
    reader.limit(PING_BYTES_MAX);
    reader.extend(first);
    let mut out = Vec::new();
    loop {
        while let Some(frame) = reader.next_frame()? {
            write_response(&mut out, &frame)?;
        }
        if !out.is_empty() {
            send.write_all(&out).await?;
            out.clear();
        }
        let Some(chunk) = receive.read_chunk(READ_BYTES, true).await? else { return Ok(()) };
        reader.extend(&chunk.bytes);
    }
}

fn write_response(out: &mut Vec<u8>, frame: &[u8]) -> Result<(), ConnectionError> {
    let Request { id, body } = read_message(frame)?;
    if body != RequestBody::Ping {
        return Err(ConnectionError::NotAPing);
    }
    Ok(write_frame(out, &Response { id, body: ResponseBody::Pong, leader: None })?)
}
