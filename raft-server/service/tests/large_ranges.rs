//! Ranges that are too large for one command, or for one request.

use futures_util::future::join_all;
use raft_core::NodeId;
use raft_server_client::{Client, Error, Retry};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::setup::{Setup, put, range_result, with_node, within};
use raft_server_protocol::commands::{
    Command, DeleteRange, KeyRange, KeyValue, Op, Outcome, Projection, QueryResult,
    QueryResultBody, RangeRequest, RangeResult, Revision, Rules, SessionId, SessionSerial,
    StoreRefusal, Txn, TxnOp, TxnOpResult,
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
    fill_with(client, KEYS).await;
}

async fn fill_with(client: &Client, count: u64) {
    let puts: Vec<_> =
        (0..count).map(|number| TxnOp::Put(put(&format!("data/{number}")))).collect();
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

/// More than two pages.
const PAGED_KEYS: u64 = 2 * Rules::CURRENT.range.keys_default + 500;

fn assert_whole(read: &RangeResult, count: u64) {
    assert_eq!((read.kvs.len() as u64, read.count, read.more), (count, Some(count), false));
    assert!(read.kvs.is_sorted_by(|one, next| one.key < next.key));
}

/// A program that copies a prefix does not look at `more`.
#[tokio::test]
async fn range_without_a_limit_returns_all_keys() {
    let node = SingleNode::start().await;
    let (client, all) = (node.client(), RangeRequest::new(data().range));
    fill_with(&client, PAGED_KEYS).await;
    let read = within(client.range(all.clone(), Consistency::Linearizable)).await.unwrap();
    assert_whole(&read.value, PAGED_KEYS);
    let long = client.long_range(all.clone(), Consistency::Linearizable, |_| {});
    assert_eq!(within(long).await.unwrap(), read);
    let page = RangeRequest { limit: Some(7), ..all };
    let page = within(client.range(page, Consistency::Linearizable)).await.unwrap().value;
    assert_eq!((page.kvs.len(), page.more), (7, true));
}

#[tokio::test]
async fn range_of_a_transaction_has_all_keys_that_it_has_seen_or_fails() {
    let node = SingleNode::start().await;
    let client = node.client();
    fill_with(&client, PAGED_KEYS).await;
    let (get, add) = (TxnOp::Range(RangeRequest::new(data().range)), |key| TxnOp::Put(put(key)));
    let run =
        async |then| within(client.txn(Txn { compare: vec![], then, otherwise: vec![] })).await;
    for (operations, added) in [
        (vec![add("before"), get.clone(), add("later")], 0),
        (vec![add("data/a"), get.clone(), add("later")], 1),
        (vec![add("before"), get.clone(), add("data/b")], 1),
    ] {
        let results = run(operations).await.unwrap().value.results;
        let TxnOpResult::Range(read) = &results[1] else { panic!("{results:?}") };
        assert_whole(read, PAGED_KEYS + added);
    }
    let between = run(vec![add("data/c"), get, add("data/d")]).await;
    assert!(matches!(between, Err(Error::OutputNotKept)));
}

/// Other clients write and compact between two pages.
#[tokio::test]
async fn pages_are_read_at_the_revision_of_the_first_one() {
    let Setup { node, client } = Setup::new(Retry::WhenSafe);
    let response = |revision, body| ResponseBody::Range {
        result: QueryResult { revision: Revision(revision), body },
        staleness_ms: Some(0),
    };
    let page = |key: &'static str, more| {
        let (create_revision, mod_revision) = (Revision(2), Revision(2));
        let (key, value) = (key.into(), key.into());
        let kvs = vec![KeyValue { key, value, create_revision, mod_revision, version: 1 }];
        QueryResultBody::Range(RangeResult { kvs, more, count: None })
    };
    let compacted = StoreRefusal::Compacted { compact_revision: Revision(8) };
    let responses = async {
        let mut connection = node.accept().await;
        for (requested, response) in [
            (None, response(7, page("old", true))),
            (Some(Revision(7)), response(8, QueryResultBody::Refused(compacted))),
            (None, response(9, page("a", true))),
            (Some(Revision(9)), response(10, page("b", false))),
        ] {
            let Request { id, body } = connection.request().await;
            let RequestBody::Range { request, .. } = body else { panic!("{body:?}") };
            assert_eq!(request.revision, requested);
            connection.respond(id, response).await;
        }
        connection
    };
    let read = client.range(RangeRequest::new(KeyRange::all()), Consistency::Linearizable);
    let read = with_node(read, responses).await.0.unwrap();
    assert_eq!(read.revision, Revision(9));
    assert_whole(&read.value, 2);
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
