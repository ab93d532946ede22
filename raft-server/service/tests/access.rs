//! What clients may do if roles are configured.

use raft_core::NodeId;
use raft_server_client::Error;
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::setup::{put, within};
use raft_server_protocol::commands::{
    Command, Compare, DeleteRange, Expected, KeyRange, Op, Outcome, Output, Put, RangeRequest,
    Relation, Revision, SessionSerial, StoreRefusal, Txn, TxnOp,
};
use raft_server_protocol::wire::{
    Consistency, MemberChange, Refusal, RequestBody, ResponseBody, WatchRequest,
};
use raft_server_store::access::{Access, Role};

use super::single::SingleNode;

/// Permits a client to read and write the keys with a prefix.
fn role(client: &str, prefix: &str) -> Role {
    let mut role = Role::default();
    role.clients = vec![client.to_owned()];
    role.read = vec![prefix.to_owned()];
    role.write = vec![prefix.to_owned()];
    role
}

async fn node_with(roles: Vec<Role>) -> SingleNode {
    let access = Access::of_roles(roles);
    SingleNode::with(|config| config.access = access).await
}

/// The error arrives with the first response: the call is neither repeated nor sent to another node.
#[track_caller]
fn assert_denied<T>(result: Result<T, Error>, right: &str) {
    let Err(Error::Invalid { reason }) = result else { panic!("{:?}", result.err()) };
    for expected in ["permission denied: client `admin`", right, "[[roles]]"] {
        assert!(reason.contains(expected), "{expected:?} is not in {reason:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_has_the_rights_of_its_role_only() {
    let node = node_with(vec![role("admin", "a/")]).await;
    let client = node.client();
    let all = || KeyRange::Prefix("a/".into());
    within(async {
        client.put(put("a/1")).await.unwrap();
        client.range(RangeRequest::new(all()), Consistency::Linearizable).await.unwrap();
        client
            .long_range(RangeRequest::new(all()), Consistency::Linearizable, |_| {})
            .await
            .unwrap();
        let delete = DeleteRange { range: all(), prev_kv: false };
        let mut count = 0;
        client.delete_in_steps(delete, |step| count += step.value.count).await.unwrap();
        assert_eq!(count, 1);

        assert_denied(client.put(put("b/1")).await, "`write` for the key `b/1`");
        let everything = RangeRequest::new(KeyRange::all());
        let read = client.range(everything, Consistency::Linearizable).await;
        assert_denied(read, "`read` for all keys");
        assert_denied(client.compact(Revision(1)).await, "`administer`");
        let remove = MemberChange::Remove { node: NodeId(1) };
        assert_denied(client.change_membership(remove, None).await, "change the members");
        assert_denied(client.transfer(None).await, "transfer the leadership");
        let address = node.api.address().to_string();
        assert_denied(client.save_snapshot(&address).await, "`read` for all keys");
        assert_denied(client.compact_log(&address).await, "compact the log");
        client.status_of(&address).await.unwrap();
    })
    .await;
}

/// A session needs the right to write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_that_may_only_read_makes_transactions_without_a_write() {
    let mut reader = role("admin", "a/");
    reader.write.clear();
    let node = node_with(vec![reader]).await;
    let client = node.client();
    let expected = Expected::Version(0);
    let compare = vec![Compare { key: "a/1".into(), relation: Relation::Equal, expected }];
    let then = vec![TxnOp::Range(RangeRequest::new(KeyRange::Prefix("a/".into())))];
    let txn = Txn { compare, then, otherwise: Vec::new() };
    assert!(within(client.txn(txn.clone())).await.unwrap().value.succeeded);
    let delete = DeleteRange { range: KeyRange::Key("a/1".into()), prev_kv: false };
    let otherwise = vec![TxnOp::DeleteRange(delete)];
    assert_denied(within(client.txn(Txn { otherwise, ..txn })).await, "`write`");
}

async fn respond_to(client: &mut RawClient, command: Command) -> ResponseBody {
    client.call(1, RequestBody::Command(command)).await
}

/// A node returns the output of the last command of a session again, and the numbers of sessions are no
/// secret.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_does_not_receive_the_output_of_another_one() {
    let node = node_with(vec![role("admin", "a/"), role("node/1", "b/")]).await;
    within(node.client().put(put("a/1"))).await.unwrap();
    let mut owner = node.raw_client().await;
    let opened = respond_to(&mut owner, Command::without_session(Op::OpenSession)).await;
    let ResponseBody::Output(Output { outcome: Outcome::SessionOpened { session }, .. }) = opened
    else {
        panic!("{opened:?}")
    };
    let last = Some(SessionSerial { session, serial: 1 });
    let write =
        |key: &'static str| Op::Put(Put { key: key.into(), value: "v".into(), prev_kv: true });
    let written = respond_to(&mut owner, Command { session: last, op: write("a/1") }).await;
    let ResponseBody::Output(Output { outcome: Outcome::Put { prev_kv: Some(_) }, .. }) = written
    else {
        panic!("{written:?}")
    };

    let (mut other, _) = RawClient::open(node.api.address(), &node.issuer.node(1)).await;
    let refused = respond_to(&mut other, Command { session: last, op: write("b/1") }).await;
    // A session that is opened after the members' agreement has an owner, and does not exist for other clients.
    let has_owner = matches!(
        refused,
        ResponseBody::Output(Output {
            outcome: Outcome::Refused(StoreRefusal::SessionExpired),
            ..
        })
    );
    let denial = "client `node/1` lacks the right `read` for the key `a/1`";
    let is_denied = matches!(&refused, ResponseBody::Refused(Refusal::Invalid { reason }) if reason.contains(denial));
    assert!(has_owner || is_denied, "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_and_leases_need_the_rights_for_their_keys() {
    let node = node_with(vec![role("admin", "a/")]).await;
    let client = node.client();
    let is_denied = |error| matches!(error, Error::Invalid { reason } if reason.contains("denied"));
    within(async {
        client.watch(WatchRequest::new(KeyRange::Prefix("a/".into()))).await.unwrap();
        assert!(is_denied(client.watch(WatchRequest::new(KeyRange::all())).await.unwrap_err()));
        let time = std::time::Duration::from_secs(60);
        let lease = client.grant(time).await.unwrap();
        client.put_with_lease(put("a/1"), lease.id).await.unwrap();
        assert!(is_denied(client.put_with_lease(put("b/1"), lease.id).await.unwrap_err()));
        client.lock(b"a/job", time).await.unwrap().release().await.unwrap();
        assert!(is_denied(client.lock(b"job", time).await.unwrap_err()));
        assert_eq!(client.leases().await.unwrap(), [lease.id]);
    })
    .await;
}
