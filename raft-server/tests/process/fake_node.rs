//! Commands of the program, against a fake node.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use raft_core::LogIndex;
use raft_server::kv::protocol::{Refusal, RequestBody, ResponseBody, SnapshotRequest};
use raft_server_fixtures::fake_node::FakeNode;
use raft_server_fixtures::setup::{status, with_node, within};
use raft_server_fixtures::tls::Issuer;
use tokio::process::Command;

use super::program::program;

/// What a command prints that fails at this node.
async fn failure(issuer: &Issuer, node: &FakeNode, arguments: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let [ca, certificate, key] = issuer.client_files(directory.path());
    let mut command = Command::from(program(arguments));
    command.args(["--endpoints", &node.address()]);
    command.arg("--cacert").arg(ca).arg("--cert").arg(certificate).arg("--key").arg(key);
    let output = command.kill_on_drop(true).output().await.unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// What a command prints while a node runs without an end.
async fn beside(command: impl Future<Output = String>, node: impl Future<Output = ()>) -> String {
    let first = async {
        tokio::select! {
            printed = command => printed,
            () = node => unreachable!("the node runs on"),
        }
    };
    within(first).await
}

/// The limit also applies to the handshake and to the status, which may exceed the short one on a busy machine.
#[tokio::test]
async fn time_limit_of_a_command_holds_while_the_disk_of_the_node_hangs() {
    for seconds in ["3", "12"] {
        let Some(printed) = compaction_that_hangs(seconds).await else { continue };
        assert!(
            printed.contains(&format!("does not respond within {seconds} seconds")),
            "{printed}"
        );
        return;
    }
    panic!("the command does not request the compaction");
}

/// What `compact-log` prints with this time limit; `None` if it has given up before its request.
async fn compaction_that_hangs(seconds: &str) -> Option<String> {
    let issuer = Issuer::new();
    let node = FakeNode::new(&issuer, 1);
    let until_request = async {
        let mut connection = node.accept().await;
        let request = connection.request().await;
        assert_eq!(request.body, RequestBody::Status);
        connection.respond(request.id, ResponseBody::Status(Box::new(status()))).await;
        // The members are not needed.
        connection.refuse_next(Refusal::MembershipNotChanged { reason: String::new() }).await;
        (connection.request().await, connection)
    };
    let hanging = async {
        // A fake node panics if its client closes the connection early.
        let (request, mut connection) =
            AssertUnwindSafe(until_request).catch_unwind().await.ok()?;
        assert_eq!(request.body, RequestBody::Snapshot(SnapshotRequest::CompactLog));
        // Pings get their responses.
        assert!(connection.next_request().await.is_none(), "a second request");
        Some(())
    };
    let arguments = ["compact-log", "--timeout", seconds];
    let (printed, requested) = with_node(failure(&issuer, &node, &arguments), hanging).await;
    requested.map(|()| printed)
}

/// It would try again without a pause for as long as it may wait for the learner.
#[tokio::test]
async fn promotion_ends_once_no_node_can_be_reached_any_more() {
    let issuer = Issuer::new();
    let node = FakeNode::new(&issuer, 1);
    let lagging = async {
        let mut connection = node.accept().await;
        let (match_index, last_index) = (LogIndex(1), LogIndex(9));
        let reason = "node 4 lags".to_owned();
        connection.refuse_next(Refusal::Lagging { reason, match_index, last_index }).await;
        connection.finish().await;
        node.fail_handshakes(&Issuer::new()).await;
    };
    let printed = beside(failure(&issuer, &node, &["members", "promote", "4"]), lagging).await;
    assert!(printed.contains("node 4 has entry 1 of 9"), "{printed}");
    assert!(printed.contains("TLS") && !printed.contains("still waiting"), "{printed}");
}

#[tokio::test]
async fn promotion_of_a_learner_with_every_entry_does_not_blame_its_lag() {
    let issuer = Issuer::new();
    let node = FakeNode::new(&issuer, 1);
    let lagging = async {
        let mut connection = node.accept().await;
        let (match_index, last_index, reason) = (LogIndex(9), LogIndex(9), "it lags".to_owned());
        connection.refuse_next(Refusal::Lagging { reason, match_index, last_index }).await;
        std::future::pending().await
    };
    let printed =
        beside(failure(&issuer, &node, &["members", "promote", "4", "--wait", "0"]), lagging).await;
    assert!(printed.contains("node 4 has every entry: it does not respond"), "{printed}");
}
