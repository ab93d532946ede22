//! What the decoders of this crate do with any bytes: they refuse them, or return a value that
//! survives another round of encoding and decoding.
//!
//! The tests of this crate call these functions with altered samples, and `raft-testkit/fuzz` with the
//! inputs of a coverage-guided fuzzer.

use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{ClusterId, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::commands::{Command, KeyRange, Limits, Output, Query, QueryResult};
use crate::wire::samples::{requests, responses};
use crate::wire::{
    AnyRequest, Call, ClientHello, FrameReader, LeaseId, Reply, RequestBody, Response,
    ResponseBody, SUPPORTED_VERSIONS, ServerHello, WatchRequest, negotiate, read_extensible,
    read_shared_message, write_frame,
};

/// The name of a function, the function, and valid inputs.
pub type Target = (&'static str, fn(&[u8]), fn() -> Vec<Vec<u8>>);

/// The decoders of the native protocol and of commands.
pub const ALL: &[Target] = &[
    ("client_hello", hello, hellos),
    ("client_request", request, || contents(&requests())),
    ("client_response", response, || contents(&responses())),
    ("client_call", call, calls),
    ("client_stream", stream, streams),
    ("command", command, commands),
];

/// The contents of the frames of messages.
fn contents<M: Serialize>(messages: &[M]) -> Vec<Vec<u8>> {
    messages.iter().map(content).collect()
}

fn content<M: Serialize>(message: &M) -> Vec<u8> {
    let mut frame = Vec::new();
    write_frame(&mut frame, message).expect("shorter than the limit");
    frame.split_off(raft_transport_quic::FRAME_HEADER_BYTES)
}

fn survives<M: Serialize + DeserializeOwned + PartialEq + Debug>(message: M) {
    let again = read_shared_message(&Bytes::from(content(&message)));
    assert_eq!(again, Ok(message));
}

/// The messages on the stream of a call, in both directions.
fn call(bytes: &[u8]) {
    let content = Bytes::copy_from_slice(bytes);
    let _ = read_shared_message::<Call>(&content).map(survives);
    let _ = read_shared_message::<Reply>(&content).map(survives);
}

fn calls() -> Vec<Vec<u8>> {
    let watch = Call::Watch(WatchRequest::new(KeyRange::Prefix("a".into())));
    let replies = [Reply::Leases(vec![LeaseId(-1)]), Reply::Events { events: vec![], up_to: None }];
    [contents(&[watch, Call::Renew(LeaseId(7))]), contents(&replies)].concat()
}

/// A node checks the limits of each command and read.
fn request(bytes: &[u8]) {
    let request = match AnyRequest::read(&Bytes::copy_from_slice(bytes)) {
        Ok(AnyRequest::Native(request)) => request,
        Ok(AnyRequest::Typed(_, request)) => return survives(request),
        Err(_) => return,
    };
    if let RequestBody::Command(command) = &request.body {
        let _ = Limits::default().check(command, bytes.len());
    } else if let RequestBody::Range { request, .. } = &request.body {
        let _ = Limits::default().check_range(request);
    }
    survives(request);
}

fn response(bytes: &[u8]) {
    if let Ok(response) = read_shared_message::<Response>(&Bytes::copy_from_slice(bytes)) {
        survives(response);
    }
}

/// Either side computes the version from both hellos.
fn hello(bytes: &[u8]) {
    let server = server_hello();
    if let Ok(client) = read_extensible::<ClientHello>(bytes) {
        let _ = negotiate(&client, &server);
        survives(client);
    }
    if let Ok(server) = read_extensible::<ServerHello>(bytes) {
        let _ = negotiate(&client_hello(), &server);
        survives(server);
    }
}

const fn client_hello() -> ClientHello {
    ClientHello { versions: SUPPORTED_VERSIONS, cluster: Some(ClusterId(5)) }
}

fn server_hello() -> ServerHello {
    ServerHello {
        versions: SUPPORTED_VERSIONS,
        cluster: ClusterId(5),
        node: NodeId(1),
        in_flight_max: 1024,
        members: vec![(NodeId(1), "host:1".to_owned()), (NodeId(2), String::new())],
    }
}

fn hellos() -> Vec<Vec<u8>> {
    vec![content(&client_hello()), content(&server_hello())]
}

/// Requests as they arrive: frames in chunks.
fn stream(bytes: &[u8]) {
    let mut reader = FrameReader::default();
    for chunk in bytes.chunks(7) {
        reader.extend(chunk);
        loop {
            match reader.next_frame() {
                Ok(Some(frame)) => request(&frame),
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
}

fn streams() -> Vec<Vec<u8>> {
    let mut stream = Vec::new();
    for request in requests() {
        write_frame(&mut stream, &request).expect("shorter than the limit");
    }
    vec![stream]
}

/// What the log, queries and responses of the state machine contain.
fn command(bytes: &[u8]) {
    if let Ok((_, command)) = Command::decode(bytes) {
        let again = Command::decode(&command.encode()).map(|(_, command)| command);
        assert_eq!(again, Ok(command));
    }
    if let Ok(query) = Query::decode(bytes) {
        assert_eq!(Query::decode(&query.encode()), Ok(query));
    }
    if let Ok(output) = Output::decode(bytes) {
        assert_eq!(Output::decode(&output.encode()), Ok(output));
    }
    if let Ok(result) = QueryResult::decode(bytes) {
        assert_eq!(QueryResult::decode(&result.encode()), Ok(result));
    }
}

fn commands() -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for request in requests() {
        if let RequestBody::Command(command) = request.body {
            all.push(command.encode().to_vec());
        } else if let RequestBody::Range { request, .. } = request.body {
            all.push(Query::Range(request).encode().to_vec());
        }
    }
    for response in responses() {
        if let ResponseBody::Output(output) = response.body {
            all.push(output.encode().to_vec());
        } else if let ResponseBody::Range { result, .. } = response.body {
            all.push(result.encode().to_vec());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use raft_testkit::altered;

    use super::*;
    use crate::commands::{Op, Put, Txn, TxnOp};
    use crate::wire::REQUEST_BYTES_MAX;
    use crate::wire::Request;

    #[test]
    fn altered_messages_are_refused_or_survive_another_round() {
        altered::check(ALL, 10_000, |run| allocation_counter::measure(run).bytes_max);
    }

    /// An operation without a key takes four bytes in a request, and many more in memory.
    #[test]
    fn list_that_is_too_long_is_refused_before_it_is_in_memory() {
        const ALLOCATED_BYTES_MAX: u64 = 32 << 20;
        let put = Put { key: Bytes::new(), value: Bytes::new(), prev_kv: false };
        let then = vec![TxnOp::Put(put); 1_000_000];
        let txn = Txn { compare: Vec::new(), then, otherwise: Vec::new() };
        let body = RequestBody::Command(Command::without_session(Op::Txn(txn)));
        let request = Bytes::from(content(&Request { id: 1, body }));
        assert!(request.len() <= REQUEST_BYTES_MAX, "the node reads the request");
        let allocated = allocation_counter::measure(|| {
            assert!(read_shared_message::<Request>(&request).is_err());
        });
        assert!(allocated.bytes_max <= ALLOCATED_BYTES_MAX, "{} bytes", allocated.bytes_max);
    }
}
