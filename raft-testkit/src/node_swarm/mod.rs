//! Random runs of whole nodes in virtual time.
//!
//! [`Swarm`](crate::swarm::Swarm) tests the algorithm with a host that the kit controls step by step. A
//! [`NodeSwarm`] tests the host as well: the nodes are those of `raft-server`, with their loop, their
//! queues, their log writer and their state machine, as they run in production. Only what is below them
//! is simulated: threads, clocks, disks and the network. A seed determines everything, and an hour passes
//! in seconds.
//!
//! ```
//! use raft_testkit::node_swarm::NodeSwarm;
//!
//! let statistics = NodeSwarm::of_seeds(0..4).run();
//! assert_eq!(statistics.runs, 4);
//! ```
//!
//! For a typed state machine, [`ServiceTest`](crate::service::ServiceTest) needs less code and checks every result.
//!
//! # What a run does
//!
//! Clients write and read while faults happen: processes crash, also in the middle of a write to their
//! disk, pause, and restart with other settings; disks are slow, hang, fail, or are lost, and their nodes
//! replaced; state machines fail at a command, or do not return from it for long; clocks run at different rates and jump; messages are delayed,
//! lost, duplicated and reordered; links have a low bandwidth, hold messages back, or are cut in one or both directions. Leaders are transferred, voters
//! are demoted, also two at once, or removed and added again, and logs are compacted all the time, so that
//! followers need snapshots. Operators request every kind of change of the membership, also for one that was
//! never committed, and stop after a part of their steps. A leader that is cut off appends a membership that another
//! leader replaces. Then the faults end. At last fewer than half of the nodes fail for good, or lose some
//! of their links. When they are back, a voter is removed and another change follows at once.
//!
//! In one run in four calls of the ports fail, disks are full, and snapshots are altered on their way.
//! Another one focuses on snapshots: they are damaged or deleted, their offers arrive late and repeatedly, and
//! state machines and snapshot stores stay slow. Half of these runs begin with a sequence of faults on a good
//! network, so that writes are steady meanwhile.
//!
//! The state machine is a list of numbers, or one of your own ([`NodeSwarm::workload`]). In one run in four the list is
//! captured as a set of files, in `/dev/shm` or the temporary directory; in half of these one node does not accept them.
//! In another one it is a typed state machine on a disk, which loses its unsynced commits at half of the restarts.
//!
//! # What is checked
//!
//! - After each step of a core, the rules that a [`Cluster`](crate::Cluster) checks as well ([`Rule`](crate::Rule)),
//!   the model among them, without those about leases, settings and what clients see of reads.
//! - No two nodes apply different entries at one index (state machine safety, Raft §5.4.3), or return different outputs.
//! - A state machine that is opened again has what it reported as durable, and gets no command that it has.
//! - The numbers of writes that the clients see are linearizable, also with [reads beside the state machine](Workload::reader). What was
//!   acknowledged took effect once; what was refused did not; what has an unknown outcome took effect at most once.
//! - After the faults a write succeeds and all nodes agree within a bounded time.
//! - A majority that is connected accepts writes soon, whatever the others do.
//! - Every request has an outcome in time, also while a disk or a state machine hangs.
//! - A node installs only snapshots that its state machine has checked, and refuses commands at once while it restores one.
//! - A restore succeeds: no file of its snapshot is missing or altered, or in a format that the node has not accepted.
//! - A leader with free space keeps the log after a snapshot that it sends. Any other ends the transfer when it compacts that log.
//! - One captured state at a time waits for the snapshot store. A node that has shut down has freed that store.
//! - A restore ends once its rounds get no shorter.
//! - A waiting promotion holds up other changes for a bounded time, and never the removal of its learner.
//! - After the faults a removed voter learns of its removal, unless the leader changes.
//! - A fenced command takes effect only in its term. Work of a leader begins after all earlier entries, and ends with its
//!   leadership. A wait for an entry ends when that is applied.
//! - Streams of commands have every command in order, and keep their entries from compaction.
//! - If the state machine has digests, those of equal states are equal. In one run in 16 those of node 1 differ, and that
//!   is noticed.
//! - If the workload has a [first state](Workload::first_state), one run in 16 begins with it, and every node gets it. These
//!   runs lack the rules about steps of the core, which assume empty logs.
//! - No node stops by itself, unless its disk has failed.
//! - A change of the membership that requires a version is made to the membership that was read.
//!
//! In four runs in five the nodes have a [history](raft_server_node::HistoryStatus), as in production.
//!
//! The network accepts and refuses connections as the transports do. [`NodeInputs`] is the table of what is
//! generated, by classes. `missing` names those that no run had.
//!
//! # When a run fails
//!
//! A seed determines a [`NodePlan`]: the faults and their times. [`NodeSwarm::run`] removes faults from the plan of a
//! run that fails, for as long as a run still violates the same rule. It writes the short plan and its trace into files.
//! `raft-testkit repeat FILE.plan` repeats the run, and renders it in every format of [`trace`](crate::trace).
//!
//! [`GroupSwarm`] does the same for hosts of many groups. [`OperatorSwarm`] runs both with an operator who makes mistakes.
//! [`WorldSwarm`] draws the deployment too, has faults that never end, and checks progress and reports meanwhile.
//! Each of the others is a [`Runner`] that it can choose.
//!
//! # Runs of your own
//!
//! The parts of a run are public: [`Shared`] with the random numbers, the events and the first violation, and the
//! [`Machine`] that a node runs on. [`history`](crate::history) checks what clients saw. With the feature `quic`
//! there is a `LossyUdp` network for endpoints of QUIC, too. The tests of `raft-server` run the key-value server,
//! its client port and its client library in this way.

mod captured_files;
mod clients;
mod conditions;
mod counts;
mod disk;
mod disk_journal;
mod embedder;
mod faults;
mod groups;
mod handle_records;
mod inputs;
mod journal;
mod life_cycle;
mod log_faults;
#[cfg(feature = "quic")]
mod lossy_udp;
mod machine_faults;
mod machines;
mod members;
mod membership_records;
mod minority;
mod network;
mod nodes;
mod observed;
mod observer;
mod observers;
mod open_snapshots;
mod operator;
mod plan;
mod planned_change;
mod process;
mod program;
mod promotion_records;
mod removal;
mod replayed;
mod requests;
mod restore_records;
mod rival_memberships;
mod run;
mod runner;
mod scheduler;
pub(crate) mod service;
mod settings;
mod shared;
mod shrink;
mod snapshot_plans;
mod snapshot_records;
mod statistics;
mod wire_records;
mod workload;
mod world;

pub use self::conditions::Conditions;
pub use self::groups::{GroupFailure, GroupStatistics, GroupSwarm};
pub use self::inputs::NodeInputs;
pub use self::life_cycle::{OperatorFailure, OperatorStatistics, OperatorSwarm};
#[cfg(feature = "quic")]
pub use self::lossy_udp::LossyUdp;
pub use self::plan::{Admission, Fault, NodePlan, PlannedFault};
pub use self::planned_change::{PlannedChange, RequiredVersion};
pub use self::runner::{NodeFailure, NodeSwarm};
pub use self::shared::Shared;
pub use self::statistics::NodeStatistics;
pub use self::workload::{Reader, Workload};
pub use self::world::{
    Deployment, Runner, ShardSwarm, WorldFailure, WorldPlan, WorldStatistics, WorldSwarm,
};
pub use crate::simulation::Machine;
