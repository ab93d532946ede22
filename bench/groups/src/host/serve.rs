//! Starts a host, and serves the requests of the benchmark.

use std::time::Duration;
use std::{fs, io, process, thread};

use anyhow::{Context, anyhow};
use raft_core::NodeId;
use raft_server_groups::{GroupHost, HostLimits};
use raft_server_protocol::certificates::node_files;
use serde_json::to_string as json;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::clients::Clients;
use super::floor::Floor;
use super::groups::Groups;
use super::writers::Writers;
use crate::control::{Ready, Request};
use crate::options::HostOptions;

const SLEEP_AFTER: Duration = Duration::from_secs(1);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

struct Server {
    groups: Groups,
    clients: Option<Clients>,
    writers: Option<Writers>,
}

pub(crate) fn run(options: &HostOptions) -> anyhow::Result<()> {
    let (sender, lines) = mpsc::unbounded_channel();
    // On a thread of its own, so that the process ends with its input also if the runtime hangs.
    thread::spawn(move || {
        let _ = io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line));
        process::exit(0);
    });
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(options.workers.get()).enable_all().build()?;
    runtime.block_on(serve(options, lines)).with_context(|| format!("host {}", options.node))
}

#[expect(clippy::print_stdout, reason = "the benchmark reads the responses there")]
async fn serve(
    options: &HostOptions,
    mut lines: mpsc::UnboundedReceiver<String>,
) -> anyhow::Result<()> {
    fs::create_dir_all(&options.data)?;
    if options.floor {
        let mut floor = Floor::start(options)?;
        println!("{}", json(&Ready { description: "bare cores".into() })?);
        while let Some(line) = lines.recv().await {
            println!(
                "{}",
                timeout(REQUEST_TIME_MAX, floor.respond(serde_json::from_str(&line)?)).await??
            );
        }
        return Ok(());
    }
    let host = start(options).await?;
    let nodes = (1..).map(NodeId).take(options.addresses.len()).collect();
    let groups = Groups { host: host.clone(), node: NodeId(options.node), nodes };
    let mut server = Server { groups, clients: None, writers: None };
    println!("{}", json(&Ready { description: "GroupHost".into() })?);
    while let Some(line) = lines.recv().await {
        let request = serde_json::from_str(&line)?;
        let response = timeout(REQUEST_TIME_MAX, server.respond(request)).await;
        let response = response.map_err(anyhow::Error::from).flatten();
        println!("{}", response.with_context(|| format!("{request:?}: {}", host.explain()))?);
    }
    Ok(())
}

async fn start(options: &HostOptions) -> anyhow::Result<GroupHost> {
    let tls = node_files(&options.certificates, NodeId(options.node));
    let mut limits = HostLimits::default();
    limits.apply_threads = options.workers.get();
    let mut builder = GroupHost::over_quic(&options.data, &tls, options.listen()?)
        .map_err(|error| anyhow!(error))?
        .peers(options.peers())
        .limits(limits)
        .spread_leaders(!options.keep_leaders);
    if options.sleep {
        builder = builder.sleep_after(SLEEP_AFTER);
    }
    Ok(builder.start().await?)
}

impl Server {
    async fn respond(&mut self, request: Request) -> anyhow::Result<String> {
        let Self { groups: own, clients: running, writers: writing } = self;
        let response = match request {
            Request::Create { groups } => json(&own.create(groups).await?),
            Request::Status => json(&own.status()),
            Request::StartClients { clients } => {
                *running =
                    Some(Clients::start(own.led(), clients, |led, at, command| async move {
                        Ok(led[at].propose(command).await.map(drop)?)
                    })?);
                json(&())
            }
            Request::Measure => {
                running.as_mut().context("no clients")?.measure(own.host.status().log_syncs);
                json(&())
            }
            Request::StopClients => {
                json(&running.take().context("no clients")?.stop(Some(own.host.status().log_syncs)))
            }
            Request::Recover { groups } => json(&own.recover(groups).await?),
            Request::Transfer { to } => {
                own.transfer(NodeId(to)).await;
                json(&())
            }
            Request::StartWriters { groups, writers, old_leader } => {
                let groups = own.sample(groups, writers)?;
                *writing = Some(Writers::start(groups, NodeId(old_leader)).await?);
                json(&())
            }
            Request::AwaitLeaders { groups, old_leader } => {
                json(&own.wait_for_leaders(groups, Some(NodeId(old_leader))).await)
            }
            Request::AwaitWriters => json(&writing.take().context("no writers")?.finish().await),
        };
        Ok(response?)
    }
}
