//! What a write to one of many groups costs, and that nobody waits for an arrival which wakes no driver.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::time::Duration;

use bytes::Bytes;
use raft_server_node::Consistency;
use tokio::time::{sleep, timeout};

use crate::linked_hosts::{Hosts, Links, NODES};

const COMMAND: Bytes = Bytes::from_static(b"1");
const WRITES: u64 = 200;
/// Far less than a heartbeat interval.
const PROMPT: Duration = Duration::from_millis(20);

async fn one_group(links: Links) -> Hosts {
    let hosts = Hosts::start(links).await;
    hosts.create(1).await;
    hosts.let_first_lead().await;
    hosts
}

/// At the leader: the proposal, a response and the output. At each follower: the append and its sync. A disk that
/// ends out of this order adds a turn.
#[tokio::test(start_paused = true)]
async fn write_takes_fewer_than_9_turns_on_three_hosts() {
    let hosts = one_group(Links::QUICK).await;
    let turns = || hosts.all.iter().map(|host| host.status().turns).sum::<u64>();
    let before = turns();
    for _ in 0..WRITES {
        hosts.member(0, 0).propose(COMMAND).await.unwrap();
    }
    let turns = turns() - before;
    assert!((5 * WRITES..9 * WRITES).contains(&turns), "{turns} turns");
}

#[tokio::test(start_paused = true)]
async fn no_request_after_a_write_waits_for_a_timer() {
    // Without a delay, the disks of leader and followers end in any order.
    let hosts = one_group(Links { delay: Duration::ZERO, bytes_per_second: u64::MAX }).await;
    for is_third_cut in [false, true] {
        hosts.network.without_messages.lock().unwrap().extend(is_third_cut.then_some(NODES[2]));
        for member in [0, 1].map(|host| hosts.member(host, 0)) {
            for pause in [0, 1, 5, 50].map(Duration::from_millis) {
                for _ in 0..WRITES {
                    timeout(PROMPT, hosts.member(0, 0).propose(COMMAND)).await.unwrap().unwrap();
                }
                sleep(pause).await;
                let read = member.read(Bytes::new(), Consistency::Linearizable);
                timeout(PROMPT, read).await.unwrap().unwrap();
                timeout(PROMPT, member.propose(COMMAND)).await.unwrap().unwrap();
            }
        }
    }
}
