//! One host. It writes to the busy groups all the time, and answers each line of its input with one line.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use futures_util::future::try_join_all;
use raft_core::ports::PeerAddress;
use raft_core::{GroupId, Membership, NodeId};
use raft_server_groups::{GroupHost, GroupHostBuilder, Start};
use raft_server_node::typed::{InMemory, TypedMachine, decode, encode};
use raft_server_node::{Consistency, NodeHandle};
use raft_server_protocol::certificates::node_files;
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

pub(crate) const NODES: [u16; 3] = [1, 2, 3];
/// It runs only in the trial of shards.
pub(crate) const SPARE: u16 = 4;
const GROUPS: u64 = 100;
/// The other groups sleep between the requests of the trial.
const BUSY_GROUPS: usize = 8;
const FIRST_PORT: u16 = 17_500;
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
pub(crate) const TIME_MAX: Duration = Duration::from_secs(60);

/// A line of the output, in JSON.
#[derive(Serialize, Deserialize)]
pub(crate) enum Line {
    Acknowledged(Write),
    /// After `read` it has the list of each group.
    Done(Vec<Vec<u64>>),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) group: usize,
    pub(crate) place: usize,
    pub(crate) number: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct List(Vec<u64>);

/// `mode` is `create`, `reversible` or `final`.
pub(crate) fn run(directory: &Path, ip: IpAddr, node: u16, mode: &str) -> anyhow::Result<()> {
    let runtime = Runtime::new()?;
    let host = runtime.block_on(start(directory, ip, node, mode))?;
    let members = (0..GROUPS).map(|it| host.group(GroupId(it)).context("a group does not run"));
    let members = members.collect::<anyhow::Result<Vec<_>>>()?;
    for member in &members[..BUSY_GROUPS] {
        let member = member.clone();
        runtime.spawn(async move {
            while write(&member).await.is_ok() {
                sleep(PAUSE).await;
            }
        });
    }
    for request in std::io::stdin().lines().map_while(Result::ok) {
        let lists = runtime
            .block_on(async { timeout(TIME_MAX, respond(&host, &members, &request)).await? });
        print(&Line::Done(lists.with_context(|| format!("{request}: {}", host.explain()))?))?;
    }
    Ok(())
}

pub(crate) fn id(node: u16) -> NodeId {
    NodeId(node.into())
}

pub(crate) fn builder(directory: &Path, ip: IpAddr, node: u16) -> anyhow::Result<GroupHostBuilder> {
    let address = |node| SocketAddr::new(ip, FIRST_PORT + node);
    let data = directory.join(format!("host-{node}"));
    std::fs::create_dir_all(&data)?;
    let mut settings = GroupHost::settings();
    settings.compaction.follower_bytes_max = 1;
    Ok(GroupHost::over_quic(&data, &node_files(directory, id(node)), address(node))
        .map_err(|error| anyhow!(error))?
        .peers((1..=SPARE).map(|it| PeerAddress::new(id(it), address(it).to_string())).collect())
        .settings(settings)
        .sleep_after(Duration::from_millis(500)))
}

async fn start(directory: &Path, ip: IpAddr, node: u16, mode: &str) -> anyhow::Result<GroupHost> {
    let host = builder(directory, ip, node)?.allow_rollback(mode != "final").start().await?;
    let failed = host.recover(|_| Ok(InMemory(List::default()))).await.failed;
    ensure!(failed.is_empty(), "host {node} does not recover {failed:?}");
    if mode == "create" {
        let start = || Start::empty(Membership::of_voters(NODES.map(id)));
        try_join_all(
            (0..GROUPS).map(|it| host.create(GroupId(it), start(), InMemory(List::default()))),
        )
        .await?;
    }
    Ok(host)
}

async fn respond(
    host: &GroupHost,
    members: &[NodeHandle],
    request: &str,
) -> anyhow::Result<Vec<Vec<u64>>> {
    match request {
        "read" => return try_join_all(members.iter().map(read)).await,
        "write" => drop(try_join_all(members.iter().step_by(2).map(write)).await?),
        "compact" => drop(try_join_all(members.iter().step_by(5).map(NodeHandle::compact)).await?),
        "sleep" => {
            while host.status().asleep < members.len() - BUSY_GROUPS
                || host.status().without_leader > 0
            {
                sleep(PAUSE).await;
            }
        }
        _ => bail!("there is no such request"),
    }
    Ok(Vec::new())
}

/// Proposes new numbers until one is acknowledged.
async fn write(member: &NodeHandle) -> anyhow::Result<()> {
    loop {
        let (group, number) = (member.identity().group.get().try_into()?, fastrand::u64(..));
        if let Ok(place) = member.propose_within(encode(&number)?, TIME_MAX).await {
            return print(&Line::Acknowledged(Write { group, place: decode(&place)?, number }));
        }
        sleep(PAUSE).await;
    }
}

async fn read(member: &NodeHandle) -> anyhow::Result<Vec<u64>> {
    Ok(decode(
        &member.read_within(encode(&())?, Consistency::Linearizable, TIME_MAX).await?.output,
    )?)
}

pub(crate) fn print(line: &Line) -> anyhow::Result<()> {
    println!("{}", serde_json::to_string(line)?);
    Ok(())
}

impl TypedMachine for List {
    type Command = u64;
    type Output = usize;
    type Query = ();
    type Answer = Vec<u64>;

    fn execute(&mut self, number: u64) -> usize {
        self.0.push(number);
        self.0.len() - 1
    }

    fn answer(&self, (): ()) -> Vec<u64> {
        self.0.clone()
    }
}
