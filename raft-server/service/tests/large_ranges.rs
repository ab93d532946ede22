//! Ranges that are too large for one command, or for one request.

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_server_client::{Client, Error, Retry};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::setup::{Setup, put, range_result, with_node, within};
use raft_server_protocol::commands::{
    Command, DeleteRange, KeyRange, Op, Outcome, Projection, QueryResult, QueryResultBody,
    RangeRequest, Revision, Rules, SessionId, SessionSerial, StoreRefusal, Txn, TxnOp,
};
use raft_server_protocol::wire::{Consistency, Request, RequestBody, ResponseBody};

use super::cluster::Cluster;
use super::single::SingleNode;

/// One more than a command may visit.
const KEYS: u64 = Rules::CURRENT.visited_keys_max + 1;
const KEYS_PER_TXN: usize = 128;

fn data() -> DeleteRange {
    DeleteRange { range: KeyRange::Prefix("data/".into()), prev_kv: false }
}

/// Writes `KEYS` keys that begin with `data/`.
async fn fill(client: &Client) {
    let puts: Vec<_> = (0..KEYS).map(|number| TxnOp::Put(put(&format!("data/{number}")))).collect();
    for puts in puts.chunks(32 * KEYS_PER_TXN) {
        let txns = puts.chunks(KEYS_PER_TXN).map(|puts| {
            client.txn(Txn { compare: vec![], then: puts.to_vec(), otherwise: vec![] })
        });
        for written in within(join_all(txns)).await {
            written.unwrap();
        }
    }
}

async fn entries(node: &SingleNode, client: &Client) -> u64 {
    let address = node.api.address().to_string();
    within(client.status_of(&address)).await.unwrap().last_log.index.get()
}

/// No other command is applied while a node finds that one visits too many keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_that_is_too_large_is_refused_outside_the_log_and_succeeds_in_steps() {
    let node = SingleNode::start().await;
    let client = node.client_with(|config| config.retry = Retry::WhenSafe);
    fill(&client).await;
    within(client.put(put("other"))).await.unwrap();

    let too_many = StoreRefusal::TooManyKeys { keys_max: KEYS - 1 };
    let before = entries(&node, &client).await;
    let refused = within(client.delete(data())).await;
    assert!(matches!(&refused, Err(Error::Refused(why)) if *why == too_many), "{refused:?}");
    assert_eq!(entries(&node, &client).await, before, "entries of the log");
    let refused = within(node.client().delete(data())).await;
    assert!(matches!(&refused, Err(Error::Refused(why)) if *why == too_many), "{refused:?}");

    let counting =
        RangeRequest { projection: Projection::CountOnly, ..RangeRequest::new(data().range) };
    let counted = client.long_range(counting.clone(), Consistency::Linearizable, |_| {});
    assert_eq!(within(counted).await.unwrap().value.count, Some(KEYS));

    let (mut count, mut largest) = (0, 0);
    let deleted = client.delete_in_steps(data(), |step| {
        count += step.value.count;
        largest = largest.max(step.value.count);
    });
    within(deleted).await.unwrap();
    assert_eq!((count, largest), (KEYS, 100));
    let counted = within(client.range(counting, Consistency::Linearizable)).await.unwrap();
    assert_eq!(counted.value.count, Some(0));
    assert!(within(client.get("other".into())).await.unwrap().value.is_some());
}

/// By its own state the follower would take the deletion for a small one, and forward it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_that_lags_keeps_a_large_deletion_out_of_the_log() {
    let cluster = Cluster::led().await;
    within(cluster.client(3).put(put("other"))).await.unwrap();
    cluster.hub.cut_one_way(NodeId(1), NodeId(3));
    fill(&cluster.client(1)).await;
    let mut raw = cluster.raw_client(NodeId(3)).await;
    cluster.hub.heal_all();
    let command = Command::without_session(Op::DeleteRange(data()));
    let body = raw.call(1, RequestBody::Command(command)).await;
    assert!(matches!(body, ResponseBody::Refused(_)), "{body:?}");
}

/// Another client may compact the revision of the read at any time.
#[tokio::test]
async fn long_read_begins_again_when_its_revision_is_compacted() {
    let Setup { node, client } = Setup::new(Retry::WhenSafe);
    let mut reported = Vec::new();
    let read = client.long_range(
        RangeRequest::new(KeyRange::all()),
        Consistency::Linearizable,
        |progress| reported.push(progress.to_owned()),
    );
    let compacted = StoreRefusal::Compacted { compact_revision: Revision(8) };
    let result = QueryResult { revision: Revision(9), body: QueryResultBody::Refused(compacted) };
    let refused = ResponseBody::Range { result, staleness_ms: Some(0) };
    let responses = async {
        let mut connection = node.accept().await;
        for (newest, response) in [(7, refused), (9, range_result(9))] {
            let request = connection.request().await;
            connection.respond(request.id, range_result(newest)).await;
            let request = connection.request().await;
            let RequestBody::Range { request: range, .. } = request.body else {
                panic!("{request:?}")
            };
            assert_eq!(range.revision, Some(Revision(newest)));
            connection.respond(request.id, response).await;
        }
        connection
    };
    let (read, _connection) = with_node(read, responses).await;
    assert_eq!(read.unwrap().revision, Revision(9));
    assert!(reported[0].contains("begins again"), "{reported:?}");
}

async fn apply(client: &mut RawClient, id: u64, command: Command) -> Outcome {
    client.send(&Request { id, body: RequestBody::Command(command) }).await;
    client.expect_output().await.outcome
}

/// A client whose response was lost must not learn that its deletion was refused, if it took effect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_deletion_has_its_first_output_although_its_range_is_too_large_now() {
    let node = SingleNode::start().await;
    let mut raw = node.raw_client().await;
    let opened = apply(&mut raw, 1, Command::without_session(Op::OpenSession)).await;
    let Outcome::SessionOpened { session } = opened else { panic!("{opened:?}") };
    let delete = |session: SessionId, serial| Command {
        session: Some(SessionSerial { session, serial }),
        op: Op::DeleteRange(data()),
    };
    apply(&mut raw, 2, Command::without_session(Op::Put(put("data/first")))).await;
    let first = apply(&mut raw, 3, delete(session, 1)).await;
    assert!(matches!(&first, Outcome::DeleteRange(deleted) if deleted.count == 1), "{first:?}");
    fill(&node.client()).await;
    assert_eq!(apply(&mut raw, 4, delete(session, 1)).await, first);
    let too_many = Outcome::Refused(StoreRefusal::TooManyKeys { keys_max: KEYS - 1 });
    for id in 5..=6 {
        assert_eq!(apply(&mut raw, id, delete(session, 2)).await, too_many);
    }
}
