//! A key-value store of many shards: one host of it, a demo that runs four, or a command of their operator.

mod demo;
mod host;
mod layout;
mod output;
mod protocol;
mod shard;

use std::process::ExitCode;

use raft_core::NodeId;
use raft_server_node::BoxError;
use raft_server_program::HostOperations;

use crate::layout::Layout;

const USAGE: &str =
    "usage: sharded-example [SEED | host DIRECTORY IP_ADDRESS NODE [create] | help]";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let is_own = |it: &String| it == "host" || it.parse::<u64>().is_ok();
    if !arguments.first().is_none_or(is_own) {
        return HostOperations::main("sharded-example");
    }
    let Err(error) = run(&arguments) else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        eprintln!("  because {cause}");
    }
    ExitCode::FAILURE
}

#[tokio::main]
async fn run(arguments: &[String]) -> Result<(), BoxError> {
    match arguments {
        [] => demo::run(fastrand::u64(..1_000_000)).await,
        [seed] => demo::run(seed.parse().map_err(|_| USAGE)?).await,
        [command, directory, ip, node, rest @ ..] if command == "host" => {
            let layout = Layout { directory: directory.into(), ip: ip.parse().map_err(|_| USAGE)? };
            let creates = rest == ["create"];
            if !creates && !rest.is_empty() {
                return Err(USAGE.into());
            }
            host::run(&layout, NodeId(node.parse().map_err(|_| USAGE)?), creates).await
        }
        _ => Err(USAGE.into()),
    }
}
