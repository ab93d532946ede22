//! The typed requests of a client, and the introduction of a node that has an identity.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use raft_core::{ClusterId, Membership, NodeId};
use raft_server::typed::InMemory;
use raft_server::{NewCluster, Node, has_other_token};
use raft_server_protocol::commands::{SessionId, SessionSerial};
use raft_server_protocol::wire::{
    AnyRequest, Consistency, TYPED_VARIANT, TypedRequest, write_message,
};
use raft_storage::{MemLogStore, new_identity};
use raft_transport_mem::Hub;

use super::files::{read_hex, write_hex};
use super::machines::Words;
use crate::process::poll::until;
use crate::runtime::block_on;

const TOKEN: &str = "recorded";

fn typed_requests() -> [TypedRequest; 4] {
    [
        TypedRequest::Command(None, "bare".into()),
        TypedRequest::Command(
            Some(SessionSerial { session: SessionId(300), serial: 2 }),
            "in a session".into(),
        ),
        TypedRequest::Query(Consistency::Bounded { staleness_ms_max: 500 }, "query".into()),
        TypedRequest::Upgrade,
    ]
}

pub(super) fn record_in(directory: &Path) {
    fs::create_dir(directory).unwrap();
    let frame = |(id, request): (u64, _)| write_message(&(id, TYPED_VARIANT, request)).unwrap();
    let frames = Vec::from_iter((1..).zip(typed_requests()).map(frame));
    write_hex(&directory.join("typed.hex"), &frames);
    write_hex(&directory.join("introduction.hex"), &[block_on(introduction())]);
}

async fn introduction() -> Vec<u8> {
    let identity = new_identity(ClusterId(7), NodeId(1));
    let (connected, inboxes) = std::sync::mpsc::channel();
    let builder = Node::builder()
        .identity(identity, Node::settings())
        .store(MemLogStore::new())
        .state_machine(InMemory(Words::default()))
        .create_cluster(NewCluster::empty(Membership::of_voters([NodeId(1)])))
        .token(TOKEN)
        .connect(move |inbox| {
            connected.send(Arc::clone(&inbox)).unwrap();
            Ok(Hub::new().join(identity, inbox))
        });
    let node = builder.start().await.unwrap();
    until(async || node.history_now().id, || "the node has no identity".into()).await;
    let introduction = inboxes.recv().unwrap().introduction(NodeId(2)).unwrap();
    node.shutdown().await;
    introduction.to_vec()
}

#[test]
fn typed_requests_are_decoded() {
    for recorded in super::recordings_of("requests") {
        let frames = read_hex(&recorded.join("typed.hex"));
        let decoded = frames.iter().map(|frame| AnyRequest::read(frame).unwrap());
        let expected = (1..).zip(typed_requests()).map(|(id, it)| AnyRequest::Typed(id, it));
        assert_eq!(Vec::from_iter(decoded), Vec::from_iter(expected));
    }
}

/// An introduction that cannot be read to its end has no token.
#[test]
fn introduction_is_decoded() {
    for recorded in super::recordings_of("requests") {
        let introduction = &read_hex(&recorded.join("introduction.hex"))[0];
        assert!(has_other_token(introduction, "other") && !has_other_token(introduction, TOKEN));
    }
}
