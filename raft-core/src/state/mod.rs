//! The state that a node has in every role (Raft figure 2, "state on all servers").
//!
//! Each concern has one owner: a type with private fields and with the rules about them. [`NodeState`]
//! holds the owners, and no owner refers to it. A role calls an owner directly. A change that other owners
//! have to follow is private to this module, and is made by a method of [`NodeState`].
//!
//! | subject | owners |
//! | --- | --- |
//! | what is in force | `term`, `memberships`, `incarnations`, `settings`, `agreement` |
//! | elections | `candidacy`, `vote_withholding`, `failed_leaderships`, `transfer`, `random` |
//! | the log store | `persists`, `fetches` |
//! | the state machine | `apply_queue`, `undecided`, `unanswered`, `freshness`, `snapshots`, `restore` |
//! | outputs | `effects`, `outbox`, `observations` |
//!
//! `voting`, `compaction` and `insight` have no state: they read several owners and change none. `requests` has the
//! methods that end requests.

mod agreement;
mod apply_queue;
mod candidacy;
mod compaction;
mod effects;
mod failed_leaderships;
mod fetches;
pub(crate) mod first_state;
mod freshness;
mod incarnations;
pub(crate) mod insight;
mod memberships;
mod messages;
mod node_state;
mod observations;
mod outbox;
mod persists;
mod random;
mod requests;
mod restore;
mod settings;
mod snapshots;
mod term;
mod transfer;
mod unanswered;
mod undecided;
mod vote_withholding;
mod voting;
mod witness;

pub(crate) use compaction::CompactionCause;
pub use compaction::Retention;
pub(crate) use incarnations::IncarnationChange;
pub(crate) use node_state::NodeState;
pub(crate) use outbox::DependsOn;
pub(crate) use transfer::TransferRequest;
pub(crate) use unanswered::SentProposals;
