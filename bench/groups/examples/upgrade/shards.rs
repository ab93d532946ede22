//! One host of shards. It writes to a key on each side of their boundary all the time, and answers each line of its input.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, ensure};
use futures_util::future::join_all;
use raft_core::{GroupId, Membership};
use raft_server_groups::shards::{KeyRange, MemoryEngine, MemoryShard, ShardError, Shards};
use raft_server_node::Consistency;
use raft_server_node::typed::{TypedMachine, decode, encode};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

use crate::host::{Line, NODES, PAUSE, SPARE, TIME_MAX, Write, builder, id, print};

const KEYS: [u8; 2] = [0, 1];
const BOUNDARY: &[u8] = &[1];
const FIRST: GroupId = GroupId(1);

#[derive(Default, Serialize, Deserialize)]
struct Lists(BTreeMap<u8, Vec<u64>>);

/// `mode` is `create-shards` or `shards`. The request `begin NODE` starts a round of [`reshape`], and `end` waits for it.
pub(crate) fn run(directory: &Path, ip: IpAddr, node: u16, mode: &str) -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    let host = runtime.block_on(builder(directory, ip, node)?.start())?;
    let shards = runtime.block_on(Shards::open(&host, MemoryEngine::<Lists>::new(&host)))?;
    let failed = runtime.block_on(shards.recover()).failed;
    ensure!(failed.is_empty(), "host {node} does not recover {failed:?}");
    let upper = KeyRange { start: BOUNDARY.into(), end: None };
    for (group, keys) in [(FIRST, KeyRange::new(&[], BOUNDARY)), (GroupId(2), upper)] {
        if mode == "create-shards" && node != SPARE {
            runtime.block_on(shards.create(group, keys, Membership::of_voters(NODES.map(id))))?;
        }
    }
    KEYS.iter().for_each(|&key| drop(runtime.spawn(keep_writing(shards.clone(), key))));
    let mut round = None;
    for request in std::io::stdin().lines().map_while(Result::ok) {
        let respond = async {
            if let Some(from) = request.strip_prefix("begin ") {
                round = Some(tokio::spawn(reshape(shards.clone(), from.parse()?)));
            } else if let Some(round) = round.take() {
                round.await?;
            } else if request == "read" && node != SPARE {
                let lists = join_all(KEYS.map(|key| read(&shards, key))).await;
                return lists.into_iter().collect();
            }
            anyhow::Ok(Vec::new())
        };
        let lists = runtime.block_on(async { timeout(TIME_MAX, respond).await? });
        print(&Line::Done(lists.with_context(|| format!("{request}: {}", host.explain()))?))?;
    }
    Ok(())
}

/// Merges the two shards, splits them again, and moves one member of the child to the spare host and back.
async fn reshape(shards: Shards, from: u16) {
    let shards = &shards;
    repeat(shards, 0, |group| shards.merge(group, BOUNDARY, TIME_MAX)).await;
    repeat(shards, 0, |group| shards.split(group, BOUNDARY, None, TIME_MAX)).await;
    for (from, to) in [(from, SPARE), (SPARE, from)] {
        repeat(shards, 1, |group| shards.move_member(group, id(from), id(to), TIME_MAX)).await;
    }
}

/// Makes a call at the shard of a key until it succeeds.
async fn repeat<T, F: Future<Output = Result<T, ShardError>>>(
    shards: &Shards,
    key: u8,
    call: impl Fn(GroupId) -> F,
) -> T {
    loop {
        if let Some(shard) = shards.find(&[key])
            && let Ok(result) = call(shard.group).await
        {
            return result;
        }
        sleep(PAUSE).await;
    }
}

/// Each attempt has a new number.
async fn keep_writing(shards: Shards, key: u8) -> anyhow::Result<()> {
    let shards = &shards;
    let append = |group| async move {
        let number = fastrand::u64(..);
        let command = encode(&(key, number)).expect("numbers are encoded");
        Ok((number, shards.propose(group, KeyRange::single(&[key]), &command, TIME_MAX).await?))
    };
    loop {
        let (number, place) = repeat(shards, key, append).await;
        print(&Line::Acknowledged(Write { group: key.into(), place: decode(&place)?, number }))?;
        sleep(PAUSE).await;
    }
}

async fn read(shards: &Shards, key: u8) -> anyhow::Result<Vec<u64>> {
    let query = &[key];
    let read = |group| {
        shards.read(group, KeyRange::single(query), query, Consistency::Linearizable, TIME_MAX)
    };
    Ok(decode(&repeat(shards, key, read).await)?)
}

impl TypedMachine for Lists {
    type Command = (u8, u64);
    type Output = usize;
    type Query = u8;
    type Answer = Vec<u64>;

    fn execute(&mut self, (key, number): (u8, u64)) -> usize {
        let list = self.0.entry(key).or_default();
        list.push(number);
        list.len() - 1
    }

    fn answer(&self, key: u8) -> Vec<u64> {
        self.0.get(&key).cloned().unwrap_or_default()
    }
}

impl MemoryShard for Lists {
    fn split_off(&mut self, at: &[u8]) -> Self {
        Self(self.0.split_off(&at[0]))
    }

    fn append(&mut self, next: Self) {
        self.0.extend(next.0);
    }
}
