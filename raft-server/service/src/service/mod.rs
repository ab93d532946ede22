//! What is behind both ports: the gate, the budgets, the proposer, the threads that read, and the methods of etcd's API.
//!
//! Each method checks the request and the rights of its [`Caller`], and reads the store or proposes a command of
//! version 3. Every member serves every call. What only the leader knows, the time of leases, is requested from the leader in a
//! host message. The ports call the parts below, to which the functions of [`Services`] only delegate.
//!
//! Every node runs the tasks of the services, with or without a port for etcd's API: any of them may lead.
//!
//! Each part is a type with its own state, and holds only parts that were built before it. So no calls form a cycle.
//! Most parts hold a whole layer, which includes the layers below, and read its fields as their own: `self.auth`.
//!
//! | layer | parts |
//! | --- | --- |
//! | `Local`: the node and its store | `replica`, `peers`, `readiness`, `versions`, `auth` |
//! | `WritePath`: the path to the log | `proposer`, `upgrade` |
//! | `Base`: the path of every call | `freshness`, `gate` |
//! | the state of the cluster | `members`, `corruption`, `compaction`, `health` |
//! | the calls of clients | `keys`, `leases`, `watches`, `locks`, `accounts`, `backups`, `maintenance`, `following` |

mod accounts;
mod auth;
mod backups;
mod base;
mod compaction;
mod corruption;
mod floor;
mod following;
mod freshness;
mod gate;
mod handle;
mod health;
mod keys;
mod layers;
mod leases;
mod local;
mod locks;
mod maintenance;
mod members;
mod methods;
mod monitor;
mod options;
mod parts;
mod peers;
mod proposer;
mod read_threads;
mod readiness;
mod replica;
mod room;
mod tasks;
mod turns;
mod upgrade;
mod versions;
mod watches;
mod when_woken;
mod write_path;

pub use auth::caller::Caller;
pub(crate) use backups::copies::recording_parts;
pub(crate) use compaction::Compaction;
pub(crate) use gate::Refused;
pub(crate) use gate::candidate::Candidate;
pub use handle::Services;
pub use keys::RangeParts;
#[doc(hidden)]
pub use members::WITNESS_MARK;
pub use monitor::{ServicesMonitor, ServicesStatus};
pub(crate) use options::ServicesConfig;
pub(crate) use parts::Parts;
pub(crate) use proposer::{NoOutput, Proposal, Retry};
pub use raft_server_store::etcd_types::ETCD_VERSION;
pub(crate) use read_threads::{ReadKind, ReadThreads, Turn};
pub use replica::call_counts::MethodStatus;
pub(crate) use replica::call_counts::{CountedCall, MethodCounters};
pub(crate) use room::UNCHARGED_BYTES;
pub(crate) use tasks::ServiceTasks;
pub(crate) use watches::response::SharedResponse;
pub(crate) use when_woken::{WhenWoken, when_woken};

pub use raft_server_port::options::{
    ServiceLimits, ServiceOptions, SignMethod, SignedTokens, TokenKeyError, TokenKeys,
};
pub use raft_server_port::probes::{Check, Probe};
