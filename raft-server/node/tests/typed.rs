//! State machines with typed commands and queries.

use std::path::Path;

use raft_core::ports::{ApplyError, StateMachine};
use raft_core::{ClusterId, LogId, LogIndex, Membership, NodeId};
use raft_server_node::typed::{InMemory, TypedError, TypedHandle, TypedMachine, decode};
use raft_server_node::{BoxError, SnapshotOptions};
use raft_storage::{FileLogOptions, FileLogStore, FileSnapshotStore};
use raft_transport_mem::Hub;
use serde::{Deserialize, Serialize};

use super::cluster::{WAIT_MAX, led, nodes_with};
use super::threaded::patient;

/// Without a number it is encoded, and cannot be decoded.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
struct Item {
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u8>,
}

const UNREADABLE: Item = Item { number: None };

const fn item(number: u8) -> Item {
    Item { number: Some(number) }
}

/// A list. Its migration reverses it.
#[derive(Default, Serialize, Deserialize)]
struct List<const VERSION: u32>(Vec<Item>);

impl<const VERSION: u32> TypedMachine for List<VERSION> {
    type Command = Item;
    type Output = usize;
    type Query = ();
    type Answer = Vec<Item>;

    const STATE_VERSION: u32 = VERSION;

    fn execute(&mut self, item: Item) -> usize {
        self.0.push(item);
        self.0.len()
    }

    fn answer(&self, (): ()) -> Vec<Item> {
        self.0.clone()
    }

    fn migrate(_version: u32, state: &[u8]) -> Option<Self> {
        Some(Self(decode::<Vec<Item>>(state).ok()?.into_iter().rev().collect()))
    }
}

async fn start<const VERSION: u32>(
    directory: &Path,
) -> Result<TypedHandle<List<VERSION>>, BoxError> {
    let (store, identity) = FileLogStore::open_node(
        directory.join("log"),
        ClusterId(1),
        NodeId(1),
        FileLogOptions::default(),
    )?;
    let snapshots = FileSnapshotStore::open(directory.join("snapshots"), identity)?;
    let node = patient(identity)
        .bootstrap(Membership::of_voters([identity.node]))
        .state_machine(InMemory(List::<VERSION>::default()))
        .store(store)
        .snapshots(SnapshotOptions::new(snapshots))
        .connect(move |inbox| Ok(Hub::new().join(identity, inbox)));
    Ok(TypedHandle::new(node.start().await?).time_max(WAIT_MAX))
}

/// The handle of the first node still exists, and must keep no store locked.
#[tokio::test]
async fn state_returns_after_a_restart_in_the_same_process() {
    let directory = tempfile::tempdir().unwrap();
    let list = start::<1>(directory.path()).await.unwrap();
    assert_eq!(list.propose_all(&[item(1), item(2)]).await, [Ok(1), Ok(2)]);
    assert!(list.node().compact().await.unwrap() > LogIndex(2));
    assert_eq!(list.propose(&item(3)).await, Ok(3));
    list.node().shutdown().await;

    let list = start::<1>(directory.path()).await.unwrap();
    assert_eq!(list.read(&()).await.unwrap(), [1, 2, 3].map(item));
    list.node().shutdown().await;
}

#[test]
fn snapshot_is_restored_and_one_of_an_earlier_version_is_migrated() {
    let mut captured = InMemory(List::<1>(vec![item(1), item(2)]));
    let (mut same, mut later) = (InMemory(List::<1>::default()), InMemory(List::<2>::default()));
    same.restore(LogId::ORIGIN, &mut *captured.capture().unwrap()).unwrap();
    assert_eq!(same.0.answer(()), [1, 2].map(item));
    later.restore(LogId::ORIGIN, &mut *captured.capture().unwrap()).unwrap();
    assert_eq!(later.0.answer(()), [2, 1].map(item));
}

/// In the log it would stop every node, at every start.
#[test]
fn command_that_cannot_be_decoded_is_not_proposed() {
    let (mut c, node) = led(nodes_with(1, |_| InMemory(List::<1>::default())));
    let list = TypedHandle::<List<1>>::new(node);
    // Requests are made on other tasks as well.
    let requests = c.spawn(async move {
        assert!(matches!(list.propose(&UNREADABLE).await, Err(TypedError::Request(_))));
        assert!(list.propose_all(&[item(1), UNREADABLE]).await.iter().all(Result::is_err));
        assert_eq!(list.read(&()).await, Ok(Vec::new()));
    });
    c.block_on(requests);
}

/// The log would be compacted, and the state lost at the next start.
#[test]
fn state_that_cannot_be_decoded_is_not_captured() {
    assert!(InMemory(List::<1>(vec![UNREADABLE])).capture().is_err());
}

#[test]
fn commands_and_snapshots_of_a_later_program_are_refused() {
    let mut earlier = InMemory(List::<1>::default());
    let with_a_further_field = earlier.apply(LogId::ORIGIN, &vec![1, 5, 0].into());
    assert!(matches!(with_a_further_field, Err(ApplyError::Unsupported { .. })));
    let captured = InMemory(List::<2>::default()).capture().unwrap().read_to_end(16).unwrap();
    let refused = earlier.state_check().unwrap()(LogId::ORIGIN, &captured).unwrap_err();
    assert!(refused.reason.contains("version 2"), "{refused}");
}
