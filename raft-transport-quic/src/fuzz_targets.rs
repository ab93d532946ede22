//! What the decoders of the peer protocol do with any bytes: they refuse them, or return a value that
//! survives another round of encoding and decoding.
//!
//! The tests of this crate call these functions with altered samples, and `raft-testkit/fuzz` with the
//! inputs of a coverage-guided fuzzer.

use bytes::Bytes;
use raft_core::ports::{SnapshotOffer, SnapshotRefusal};
use raft_core::{
    Body, ClusterId, GroupId, Incarnation, LogId, LogIndex, Message, NodeId, RequestVoteResponse,
    Rpc, Term,
};

use crate::cluster_members::{ClusterMember, ClusterMembers};
use crate::frame::{FRAME_HEADER_BYTES, FrameReader, FrameTooLarge, write_frame};
use crate::hello::{Claims, Hello, SUPPORTED};
use crate::snapshot_frames::{ResponseFrame, chunk_frame, read_chunk, read_offer, write_offer};

/// The name of a function, the function, and valid inputs.
pub type Target = (&'static str, fn(&[u8]), fn() -> Vec<Vec<u8>>);

/// All functions of this module.
pub const ALL: &[Target] = &[
    ("frames", frames, streams),
    ("hello", hello, hellos),
    ("cluster_members", members, member_lists),
    ("snapshot_offer", offer, offers),
    ("snapshot_chunk", chunk, chunks),
    ("snapshot_response", response, responses),
];

/// The largest frame that is accepted here.
const FRAME_BYTES_MAX: usize = 1 << 24;

/// The first byte is the size of the parts in which the rest arrives. The frames do not depend on it.
fn frames(bytes: &[u8]) {
    let Some((&size, stream)) = bytes.split_first() else { return };
    let whole = read_frames([stream].into_iter());
    assert_eq!(read_frames(stream.chunks(usize::from(size).max(1))), whole);
    let mut again = Vec::new();
    for frame in &whole.0 {
        let written = write_frame(&mut again, FRAME_BYTES_MAX, |to| {
            to.extend_from_slice(frame);
            Ok::<_, FrameTooLarge>(())
        });
        written.expect("a frame that was read is within the limit");
    }
    assert!(stream.starts_with(&again));
}

/// The frames of a stream, and whether it ends with an error.
fn read_frames<'a>(parts: impl Iterator<Item = &'a [u8]>) -> (Vec<Bytes>, bool) {
    let (mut reader, mut frames) = (FrameReader::new(FRAME_BYTES_MAX), Vec::new());
    for part in parts {
        reader.push(Bytes::copy_from_slice(part));
        loop {
            match reader.next_frame() {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(_) => return (frames, true),
            }
        }
    }
    (frames, false)
}

fn hello(bytes: &[u8]) {
    if let Some(hello) = Hello::decode(Bytes::copy_from_slice(bytes)) {
        assert_eq!(Hello::decode(encoded_hello(hello).into()), Some(hello));
    }
}

fn members(bytes: &[u8]) {
    if let Some(members) = ClusterMembers::decode(bytes) {
        assert_eq!(ClusterMembers::decode(&encoded_members(&members)), Some(members));
    }
}

fn offer(bytes: &[u8]) {
    if let Ok(offer) = read_offer(Bytes::copy_from_slice(bytes)) {
        assert_eq!(read_offer(encoded_offer(&offer).into()), Ok(offer));
    }
}

/// The checksum is right for one of the two inputs.
fn chunk(bytes: &[u8]) {
    let _ = read_chunk(Bytes::copy_from_slice(bytes));
    let Some((offset, data)) = bytes.split_first_chunk() else { return };
    let offset = u64::from_be_bytes(*offset);
    if !data.is_empty() {
        let chunk = read_chunk(encoded_chunk(offset, data).into()).expect("the checksum is right");
        assert_eq!((chunk.offset, &chunk.data[..]), (offset, data));
    }
}

fn response(bytes: &[u8]) {
    let Some(response) = ResponseFrame::read(Bytes::copy_from_slice(bytes)) else { return };
    let again = ResponseFrame::read(encoded_response(&response).into());
    let again = again.expect("a response that was written is read");
    // The text of a refusal is shortened.
    assert_eq!(std::mem::discriminant(&again), std::mem::discriminant(&response));
}

fn encoded_members(members: &ClusterMembers) -> Vec<u8> {
    let mut bytes = Vec::new();
    members.encode(&mut bytes);
    bytes
}

fn encoded_hello(hello: Hello) -> Vec<u8> {
    let mut bytes = Vec::new();
    hello.encode(&mut bytes);
    bytes
}

/// The content of the frame, without the tag before it.
fn encoded_offer(offer: &SnapshotOffer) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_offer(offer, &mut bytes).expect("shorter than the limit");
    bytes.split_off(1 + FRAME_HEADER_BYTES)
}

fn encoded_chunk(offset: u64, data: &[u8]) -> Vec<u8> {
    let length = u32::try_from(data.len()).expect("a short input");
    let frame = chunk_frame(offset, length, |to| {
        to.copy_from_slice(data);
        Ok::<_, std::convert::Infallible>(())
    });
    match frame {
        Ok(frame) => frame[FRAME_HEADER_BYTES..].to_vec(),
        Err(never) => match never {},
    }
}

fn encoded_response(response: &ResponseFrame) -> Vec<u8> {
    let mut bytes = Vec::new();
    response.write(&mut bytes);
    bytes.split_off(FRAME_HEADER_BYTES)
}

fn streams() -> Vec<Vec<u8>> {
    vec![vec![3, 0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 8, 9], vec![1, 0, 0, 1]]
}

fn hellos() -> Vec<Vec<u8>> {
    let claims = Claims {
        incarnation: Some(Incarnation(5)),
        admitted: None,
        bootstrap_fingerprint: Some(0xf00d),
        membership_version: Some(LogIndex(9)),
    };
    let hello = Hello {
        versions: SUPPORTED,
        instance: 7,
        sequence: 2,
        frame_bytes_max: 16 << 20,
        claims,
        has_host_messages: true,
    };
    vec![encoded_hello(hello)]
}

fn member_lists() -> Vec<Vec<u8>> {
    let peer_address = "node-2.example:7001".to_owned();
    let members =
        vec![ClusterMember { node: NodeId(2), peer_address, is_learner: true, has_started: false }];
    vec![encoded_members(&ClusterMembers {
        cluster: ClusterId(1),
        version: LogIndex(9),
        members,
        introduction: Bytes::new(),
    })]
}

fn offers() -> Vec<Vec<u8>> {
    let body = Body::RequestVoteResponse(RequestVoteResponse { granted: true });
    let message = Message {
        cluster: ClusterId(1),
        group: GroupId(2),
        from: NodeId(3),
        from_incarnation: Incarnation(4),
        to: NodeId(5),
        to_incarnation: None,
        rpc: Rpc::new(Term(6), body).expect("a consistent message"),
    };
    let last = LogId::new(Term(7), LogIndex(0x108));
    vec![encoded_offer(&SnapshotOffer { message, last, size_bytes: 1 << 32, checksum: 0xabcd })]
}

fn chunks() -> Vec<Vec<u8>> {
    vec![encoded_chunk(9, b"abc")]
}

fn responses() -> Vec<Vec<u8>> {
    let refused = ResponseFrame::Refused(SnapshotRefusal::NotWanted("old".to_owned()));
    let all = [ResponseFrame::Receive { offset: 10 }, ResponseFrame::Complete, refused];
    all.iter().map(encoded_response).collect()
}

#[cfg(test)]
mod tests {
    use raft_testkit::altered;

    use super::*;

    #[test]
    fn altered_frames_are_refused_or_survive_another_round() {
        altered::check(ALL, 20_000, |run| allocation_counter::measure(run).bytes_max);
    }
}
