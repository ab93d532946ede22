//! Frames: every message survives the encoding, and malformed bytes are errors.

use raft_transport_quic::FrameTooLarge;
use serde::Serialize;

use super::samples::{requests, responses};
use super::{
    FRAME_BYTES_MAX, FrameError, FrameReader, Refusal, Request, Response, read_message, write_frame,
};

fn frame<M: Serialize>(message: &M) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_frame(&mut bytes, message).unwrap();
    bytes
}

/// A read may end anywhere in a frame.
#[test]
fn messages_survive_the_encoding_however_the_stream_is_split() {
    let stream: Vec<u8> = requests().iter().flat_map(frame).collect();
    for step in [1, 2, 3, 7, 64, stream.len()] {
        let mut reader = FrameReader::default();
        let mut found = Vec::new();
        for chunk in stream.chunks(step) {
            reader.extend(chunk);
            while let Some(frame) = reader.next_frame().unwrap() {
                found.push(read_message::<Request>(&frame).unwrap());
            }
        }
        assert_eq!(found, requests(), "in steps of {step}");
    }
    for response in responses() {
        let frame = frame(&response);
        assert_eq!(read_message::<Response>(&frame[4..]).unwrap(), response);
    }
}

#[test]
fn length_beyond_the_limit_is_refused_before_memory_is_allocated() {
    let mut reader = FrameReader::default();
    reader.extend(&u32::MAX.to_be_bytes());
    let bytes = u32::MAX as usize;
    let expected = FrameError::TooLarge(FrameTooLarge { bytes, bytes_max: FRAME_BYTES_MAX });
    assert_eq!(reader.next_frame(), Err(expected));
}

#[test]
fn message_beyond_the_limit_is_not_written() {
    let mut out = b"before".to_vec();
    let error = write_frame(&mut out, &vec![0_u8; FRAME_BYTES_MAX + 1]).unwrap_err();
    assert!(matches!(error, FrameError::TooLarge { .. }), "{error:?}");
    assert_eq!(out, b"before");
}

#[test]
fn bytes_after_a_message_are_an_error() {
    let mut bytes = frame(&requests()[0]);
    bytes.push(0);
    assert_eq!(read_message::<Request>(&bytes[4..]), Err(FrameError::TrailingBytes(1)));
}

#[test]
fn refusal_of_an_old_state_names_its_age() {
    for (staleness_ms, age) in
        [(Some(70), "its age is up to 70 ms"), (None, "its age is not known")]
    {
        let refusal = Refusal::TooStale { staleness_ms }.to_string();
        assert!(refusal.ends_with(age), "{refusal}");
    }
}
