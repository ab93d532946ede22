//! Tests of the public interface.

mod compaction;
mod control;
#[cfg(feature = "nodes")]
mod diagnosis;
mod explore;
#[cfg(feature = "nodes")]
mod group_liveness;
mod group_passes;
#[cfg(feature = "nodes")]
mod group_swarm;
#[cfg(feature = "nodes")]
mod idle_groups;
#[cfg(feature = "nodes")]
mod linked_hosts;
mod machine_disks;
#[cfg(feature = "nodes")]
mod node_swarm;
#[cfg(feature = "nodes")]
mod operator_swarm;
mod outputs;
mod pauses;
mod program;
mod readme;
#[cfg(target_os = "linux")]
mod real_process;
mod records;
mod replay;
mod scenario_files;
mod scenario_grammar;
mod scenario_registry;
mod seeds;
mod service;
mod service_time;
#[cfg(feature = "nodes")]
mod shard_swarm;
mod swarm;
mod trace;
#[cfg(feature = "nodes")]
mod whole_nodes;
#[cfg(feature = "nodes")]
mod world;
