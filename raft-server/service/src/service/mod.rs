//! What is behind both ports: the gate, the budgets, the proposer, the threads that read, and the methods of etcd's API.
//!
//! [`Services`] has one function for each method: it checks the request and the rights of its [`Caller`], and reads the
//! store or proposes a command of version 3. Every member serves every call. What only the leader knows, the time of
//! leases, is requested from it in a host message.
//!
//! Every node runs the tasks of the services, with or without a port for etcd's API: any of them may lead.

mod access_log;
mod alarms;
mod auth;
mod auto_compaction;
mod barriers;
mod budgets;
mod call_counts;
mod caller;
mod cluster;
mod compaction_schedule;
pub(crate) mod console;
mod contact;
mod contention;
mod copies;
mod corruption;
mod counters;
mod disk_space;
mod election;
mod entry_times;
mod following;
mod full_responses;
mod gate;
mod identity_budgets;
mod keys;
mod large_commands;
mod leader_calls;
mod lease;
mod lease_time;
mod maintenance;
mod member_changes;
mod member_versions;
mod message_budgets;
mod monitor;
mod options;
mod overviews;
mod passwords;
mod patience;
mod peer_calls;
mod peer_urls;
mod probes;
mod proposal_batches;
mod proposals;
mod proposer;
mod quota;
mod read_threads;
mod readiness;
mod request_space;
mod room;
mod saves;
mod signed_tokens;
mod snapshots;
mod state;
mod successors;
mod tasks;
mod token_keys;
mod turns;
mod upgrade;
mod usage;
mod watch;
mod watchers;
mod when_woken;

pub(crate) use budgets::{Budget, ByIdentity, Fit, Share};
pub use call_counts::MethodStatus;
pub(crate) use call_counts::{CountedCall, MethodCounters};
pub use caller::Caller;
pub(crate) use copies::{RECORDING_PART_BYTES, recording_parts};
pub(crate) use corruption::state_problem;
pub(crate) use gate::{Candidate, Refused};
pub use keys::RangeParts;
pub(crate) use large_commands::LARGE_BYTES;
pub(crate) use message_budgets::{Charge, Class, ConnectionBudget, MessageBudgets};
pub use monitor::{ServicesMonitor, ServicesStatus};
pub(crate) use options::ServicesConfig;
pub use options::{ServiceLimits, ServiceOptions};
pub(crate) use patience::within_callers_time;
pub use probes::{Check, Probe};
pub(crate) use proposer::{NoOutput, Proposal, Retry};
pub(crate) use quota::quota_problem;
pub use raft_server_store::etcd_types::ETCD_VERSION;
pub(crate) use read_threads::{ReadKind, ReadThreads, Turn};
pub(crate) use request_space::{RequestBudget, RequestSpace, SMALL_BYTES, Unreserved};
pub(crate) use room::UNCHARGED_BYTES;
pub(crate) use saves::{SAVE_PART_BYTES, Saves};
pub use signed_tokens::SignedTokens;
pub use state::Services;
pub(crate) use tasks::ServiceTasks;
pub use token_keys::{SignMethod, TokenKeyError, TokenKeys};
pub(crate) use usage::Usage;
pub(crate) use watchers::response::SharedResponse;
pub(crate) use when_woken::{WhenWoken, when_woken};
