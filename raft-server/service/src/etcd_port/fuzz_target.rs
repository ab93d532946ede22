//! Any bytes as the beginning of a connection, and as the body of a request.

use std::fmt::Debug;

use bytes::Bytes;
use futures_util::{FutureExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use raft_server_port::budgets::{RequestBudget, RequestSpace};
use raft_server_store::etcd_types::etcd::{
    AlarmRequest, MemberAddRequest, ProclaimRequest, RoleGrantPermissionRequest, TxnRequest,
    UserAddRequest, WatchRequest,
};
use raft_server_store::etcd_types::{Error, OPS_MAX, REQUEST_BYTES_MAX, check_nesting, check_txn};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::encoding::{Encoding, Message};
use super::estimate_ping::HeldPing;
use super::h2_authority_fix::{CONTINUATION, FRAME_HEAD_BYTES, HEADERS};
use super::input::Input;
use super::preface::{Begun, PREFACE};

/// The name of a function, the function, and valid inputs.
pub type Target = (&'static str, fn(&[u8]), fn() -> Vec<Vec<u8>>);

/// The decoders of this port.
pub const ALL: &[Target] = &[
    ("etcd_beginning", beginning, beginnings),
    ("etcd_grpc_body", grpc_body, grpc_bodies),
    ("etcd_json_body", json_body, json_bodies),
];

/// h2 gets the same bytes wherever the reads end. They differ from those of the client only in frames with headers,
/// and need no further repair.
fn beginning(frames: &[u8]) {
    let sent = [PREFACE, frames].concat();
    let (early, late) = sent.split_at(frames.last().map_or(0, |it| usize::from(*it) % sent.len()));
    let received = pass(&sent[..]);
    assert_eq!(pass(early.chain(late)), received);
    assert_eq!(without_headers(&received[PREFACE.len()..]), without_headers(frames));
    assert_eq!(pass(&received[..]), received);
}

fn pass(stream: impl AsyncRead + Unpin) -> Vec<u8> {
    let read = async {
        let mut bytes = Vec::new();
        // No further ping is taken out.
        let ping = HeldPing::default();
        ping.hold();
        Begun::read(stream, ping).await?.read_to_end(&mut bytes).await.ok().map(|_| bytes)
    };
    read.now_or_never().flatten().expect("a slice is always ready")
}

/// The bytes without the complete frames of header blocks.
fn without_headers(mut bytes: &[u8]) -> Vec<u8> {
    let mut others = Vec::new();
    while let Some(&[a, b, c, kind, ..]) = bytes.first_chunk::<FRAME_HEAD_BYTES>() {
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        let Some((frame, rest)) = bytes.split_at_checked(FRAME_HEAD_BYTES + length) else { break };
        if kind != HEADERS && kind != CONTINUATION {
            others.extend_from_slice(frame);
        }
        bytes = rest;
    }
    others.extend_from_slice(bytes);
    others
}

fn beginnings() -> Vec<Vec<u8>> {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        let length = u8::try_from(payload.len()).expect("short");
        [&[0, 0, length, kind, flags, 0, 0, 0, stream][..], payload].concat()
    };
    let long = [&b"\x41\x7f\x01https://"[..], &[b'a'; 120]].concat();
    let coded = b"\x41\x8a\x9d\x29\xae\xe3\x0c\x0e\xe0\x42\x10\xff";
    let list = b"\x40\x0a:authority\x07a:1,b:2";
    let beginning = |authority: &[u8]| {
        let block = [b"\x83\x86\x45\x02/a", authority, b"\x5f\x01b"].concat();
        let frames = [
            frame(4, 0, 0, b""),
            frame(HEADERS, 4, 1, &block),
            frame(0, 1, 1, b"\0\0\0\0\0"),
            // With padding and a priority. Its authority has the name of an entry of the dynamic table.
            frame(HEADERS, 0x29, 3, b"\x01\0\0\0\0\x0f\x83\x86\x84\x0f\x30\x07c:1\0"),
            frame(CONTINUATION, 4, 3, b",d:2"),
        ];
        frames.concat()
    };
    [&b"\x41\x0ahttp://a:1"[..], b"\x41\x03a:1", b"\x81", &long, coded, list]
        .map(beginning)
        .to_vec()
}

fn grpc_body(bytes: &[u8]) {
    body(Encoding::Grpc, bytes);
}

fn json_body(bytes: &[u8]) {
    body(Encoding::Json, bytes);
}

/// A body has the same messages wherever its chunks end. Each is decoded as requests with every kind of field.
fn body(encoding: Encoding, bytes: &[u8]) {
    let (messages, end) = split(encoding, bytes, usize::MAX);
    assert_eq!(split(encoding, bytes, 7), (messages.clone(), end));
    for message in &messages {
        if encoding == Encoding::Json || check_nesting(message, OPS_MAX).is_ok() {
            let _ = survives(encoding, message).map(|txn| check_txn(&txn, OPS_MAX));
        }
        survives::<WatchRequest>(encoding, message);
        survives::<AlarmRequest>(encoding, message);
        survives::<MemberAddRequest>(encoding, message);
        survives::<UserAddRequest>(encoding, message);
        survives::<RoleGrantPermissionRequest>(encoding, message);
        survives::<ProclaimRequest>(encoding, message);
    }
}

fn split(encoding: Encoding, bytes: &[u8], chunk_bytes: usize) -> (Vec<Bytes>, Result<(), Error>) {
    let frame = |chunk| Ok::<_, Error>(Frame::data(Bytes::copy_from_slice(chunk)));
    let body = StreamBody::new(stream::iter(bytes.chunks(chunk_bytes).map(frame)));
    let space = RequestSpace::new(RequestBudget::new(usize::MAX));
    let mut input = Input::new(body, encoding, space, REQUEST_BYTES_MAX);
    let mut messages = Vec::new();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let end = runtime.expect("needs no thread").block_on(async {
        while let Some(message) = input.next().await? {
            messages.push(message);
        }
        Ok(())
    });
    (messages, end)
}

/// A request enters the log in the binary form.
fn survives<M: Message + PartialEq + Debug>(encoding: Encoding, bytes: &Bytes) -> Option<M> {
    let message: M = encoding.decode(bytes.clone()).ok()?;
    assert_eq!(M::decode(&message.encode_to_vec()[..]).as_ref(), Ok(&message));
    Some(message)
}

fn txn() -> Value {
    let compare =
        json!({ "key": "YQ==", "range_end": "AA==", "target": "MOD", "mod_revision": "3" });
    let put = json!({ "request_put": { "key": "Yg==", "value": null, "lease": -7 } });
    let range = json!({ "request_range": { "key": "YQ==", "limit": 2, "sort_order": 2 } });
    let delete = json!({ "request_delete_range": { "key": "Yw==", "prev_kv": true } });
    let nested = json!({ "request_txn": { "compare": [compare], "failure": [delete] } });
    json!({ "compare": [compare], "success": [put, nested], "failure": [range] })
}

fn watch() -> Value {
    json!({ "create_request": { "key": "YQ==", "start_revision": 2, "filters": ["NOPUT", 1] } })
}

fn user() -> Value {
    json!({ "name": "}\"\\ä", "options": { "no_password": true }, "unknown": [1.5e3, {}] })
}

fn json_bodies() -> Vec<Vec<u8>> {
    let stream = format!("{} \n{{\"progress_request\":{{}}}}", watch());
    [txn().to_string(), stream, format!("{:#}", user())].map(String::into_bytes).to_vec()
}

fn grpc_bodies() -> Vec<Vec<u8>> {
    let stream = [framed::<WatchRequest>(&watch()), framed::<WatchRequest>(&json!({}))].concat();
    vec![framed::<TxnRequest>(&txn()), stream, framed::<UserAddRequest>(&user())]
}

fn framed<M: Message>(json: &Value) -> Vec<u8> {
    let message: M = Encoding::Json.decode(json.to_string().into()).expect("a valid sample");
    let mut bytes = Vec::new();
    Encoding::Grpc.encode(&message, &mut bytes).expect("shorter than the limit");
    bytes
}

#[cfg(test)]
mod tests {
    use raft_testkit::altered;

    use super::*;

    #[test]
    fn altered_requests_are_refused_or_survive_another_round() {
        altered::check(ALL, 10_000, |run| allocation_counter::measure(run).bytes_max);
    }
}
