//! Outputs of state machines: as bytes, and when they differ between nodes.

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex};
use raft_testkit::{Cluster, MemLogStore, RequestHandle};

/// Returns each command. For `who` it returns its node, which is not deterministic.
struct Echo(u64);

impl StateMachine for Echo {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex::ZERO)
    }

    fn apply(&mut self, _id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        Ok(if command == "who" { format!("node {}", self.0).into() } else { command.clone() })
    }

    fn flush(&mut self, _applied: LogId) -> Result<(), StorageFailure> {
        Ok(())
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        Ok(query.clone())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(Bytes::new()))
    }

    fn restore(&mut self, _: LogId, _: &mut dyn SnapshotSource) -> Result<(), StorageFailure> {
        Ok(())
    }
}

/// Leader 1 has applied the command, and its followers have not.
fn applied(command: &[u8]) -> (Cluster<Echo, MemLogStore>, RequestHandle) {
    let mut c = Cluster::with(3, Echo, |_| MemLogStore::new());
    c.elect(1);
    let write = c.propose(1, command);
    c.deliver_all();
    (c, write)
}

#[test]
fn output_has_the_bytes_that_the_state_machine_returned() {
    let (mut c, write) = applied(&[0xff, 0]);
    assert_eq!(c.expect(write).output(), [0xff, 0][..]);
    c.expect(write).is_applied_with_bytes([0xff, 0]);
    c.expect(write).is_applied_with("ff00");
}

/// Both have the same text in a trace.
#[test]
#[should_panic(expected = r"`ff00` and `\xff\x00` differ at byte 0")]
fn bytes_differ_from_their_hexadecimal_text() {
    let (mut c, write) = applied(&[0xff, 0]);
    c.expect(write).is_applied_with_bytes("ff00");
}

#[test]
#[should_panic(expected = "request 2 should be applied, but is Redirect")]
fn refused_command_has_no_output() {
    let (mut c, _) = applied(b"first");
    let refused = c.propose(2, "");
    c.expect(refused).is_applied_with_bytes("");
}

#[test]
fn outputs_that_differ_between_nodes_are_both_reported() {
    let failure = std::panic::catch_unwind(|| {
        let (mut c, _) = applied(b"who");
        c.heartbeat(1);
        c.deliver_all();
    });
    let report = failure.unwrap_err().downcast::<String>().unwrap();
    assert!(report.contains("n1 returned `node 1` for entry 2"), "{report}");
    assert!(report.contains("n2 returned `node 2`, which differs at byte 5"), "{report}");
}
