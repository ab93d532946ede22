//! The committed commands as a stream.

use raft_core::{LogIndex, NodeId};
use raft_server_node::{CommandStream, StreamError};

use super::cluster::{Nodes, begin, led, nodes, shut_down, write, write_all};

fn next(c: &mut Nodes, stream: &mut CommandStream) -> Result<(u64, String), StreamError> {
    let (id, command) = c.block_on(stream.next())?;
    Ok((id.index.get(), String::from_utf8_lossy(&command).into()))
}

/// Proposes commands and compacts the log. Returns its first entry.
fn write_and_compact(c: &mut Nodes, commands: &[&str]) -> u64 {
    write_all(c, commands);
    let node = c.node_handle(1);
    c.block_on(node.compact()).expect("it is compacted").get()
}

#[test]
fn every_member_returns_the_commands_in_order_across_leaders() {
    let (mut c, leader) = led(nodes(3));
    write_all(&mut c, ["one"]);
    let mut streams = [1, 2, 3].map(|node| c.node_handle(node).commands(LogIndex(node - 1)));
    c.block_on(leader.transfer_leadership(Some(NodeId(2)))).unwrap();
    write(&mut c, 2, "two").unwrap();
    for stream in &mut streams {
        assert_eq!(next(&mut c, stream), Ok((2, "one".into())));
        assert_eq!(next(&mut c, stream), Ok((4, "two".into())));
    }
    let last = begin(&mut c, streams[1].next());
    shut_down(&mut c, 2);
    assert_eq!(c.block_on(last), Err(StreamError::Stopped));
}

#[test]
fn stream_keeps_the_log_until_it_is_dropped_or_exceeds_its_budget() {
    let (mut c, node) = led(nodes(1).keep(0));
    let mut stream = node.commands(LogIndex(2));
    assert_eq!(write_and_compact(&mut c, &["one", "two"]), 2);
    let explanation = c.block_on(node.explain()).to_string();
    assert!(explanation.contains("a stream of commands needs those after 1"), "{explanation}");
    assert_eq!(next(&mut c, &mut stream), Ok((2, "one".into())));
    drop(stream);
    assert_eq!(write_and_compact(&mut c, &["three"]), 5);

    let mut slow = node.commands(LogIndex(5)).kept_bytes_max(1_000);
    assert_eq!(write_and_compact(&mut c, &["small"]), 5);
    assert_eq!(write_and_compact(&mut c, &[&"large".repeat(200)]), 7);
    let lost = StreamError::Compacted { next: LogIndex(5), first: LogIndex(7) };
    assert_eq!(next(&mut c, &mut slow), Err(lost));
    assert_eq!(write_and_compact(&mut c, &["last"]), 8, "a stream with a gap keeps nothing");
}

#[test]
fn node_keeps_the_log_after_a_restart_until_its_consumer_is_back() {
    let keeping = nodes(1).keep(0).node_builder(|_, it| it.keep_commands(LogIndex(2), u64::MAX));
    let (mut c, node) = led(keeping);
    let stream = node.commands(LogIndex(2));
    write_and_compact(&mut c, &["one"]);
    shut_down(&mut c, 1);
    drop(stream);

    c.restart(1);
    c.elect(1);
    assert_eq!(write_and_compact(&mut c, &["two"]), 2);
    let mut stream = c.node_handle(1).commands(LogIndex(2));
    assert_eq!(next(&mut c, &mut stream), Ok((2, "one".into())));
    assert_eq!(next(&mut c, &mut stream), Ok((4, "two".into())));
    write_all(&mut c, ["three"]);
    assert_eq!(next(&mut c, &mut stream), Ok((5, "three".into())));
    drop(stream);
    assert_eq!(write_and_compact(&mut c, &[]), 6);
}
