//! A model of Raft that runs beside every simulated cluster. Each step of a node has to be one that the
//! model permits.
//!
//! The model is the algorithm as the Raft paper and Ongaro's thesis state it, without any optimization. It
//! has their names, and those of the formal specification in the thesis (appendix B). To compare it with
//! the paper, read `server` (the state, figure 2), `elections` and `replication`; then the additions of later
//! chapters.
//!
//! | action | in | source |
//! | --- | --- | --- |
//! | Timeout, UpdateTerm, RequestVote, HandleRequestVoteRequest and -Response, BecomeLeader | `elections` | Raft §5.2, §5.4.1 |
//! | ClientRequest, AppendEntries, HandleAppendEntriesRequest and -Response, AdvanceCommitIndex, Apply | `replication` | Raft §5.3, §5.4.2 |
//! | Write, Restart | `server` | Raft figure 2 |
//! | ChangeConfiguration, TransferLeadership | `membership` | thesis §4, §3.10 |
//! | InstallSnapshot, HandleInstallSnapshot, Restore, DiscardLog | `snapshots` | Raft §7 |
//! | PreVote, HandlePreVote | `pre_votes` | thesis §9.6 |
//! | Read | `reads` | thesis §6.4 |
//!
//! An action has preconditions ([`Action::requires`](action::Action::requires)) and an effect on one server.
//! `explanation` finds the actions that explain a step of raft-core: from the message that the node handled,
//! and from its state, its messages and its writes afterwards. What the paper leaves open, such as when a
//! leader commits or how many entries it sends, is what the node did. If a necessary action is not possible,
//! or the model is in another state than the node afterwards, the step violates
//! [`Rule::PermittedByModel`](crate::Rule::PermittedByModel).
//!
//! # How the optimizations of raft-core appear
//!
//! - One step of a node is several actions: a batch of commands is one ClientRequest for each.
//! - A pre-candidate is a follower, or still the candidate of its term.
//! - Pipelining, probes, windows and hints only choose what to send next, and every part of the log may be sent.
//!   So the model has no `nextIndex`.
//! - Several responses may be sent as one, and any message may be lost.
//! - A node that compacts its log keeps its entries here.
//! - A node knows after a restart what it has committed before, as far as it has written that.
//!
//! # What is not covered
//!
//! - *Time*: election timeouts, leases, withheld votes, check-quorum, and the age of local reads. A server may
//!   campaign or step down at any time, and a read that a lease may serve needs no confirmation.
//! - *Progress*: a node that does nothing is permitted, and so is a follower that rejects an append which
//!   matches.
//! - *Clients*: who proposed the command of an entry, what each client gets, and the responses to forwarded
//!   commands.
//! - *Snapshots*: their content, and how their data arrives.
//! - *Transfers of leadership*: whether the leader refuses commands meanwhile, and how a transfer fails.
//! - *Settings and priorities* in configurations, and a first election that needs every vote.
//!
//! Other rules and the tests of raft-core cover them ([`Rule`](crate::Rule)).

mod action;
mod elections;
mod explanation;
mod log;
mod membership;
mod pre_votes;
mod reads;
mod replication;
mod server;
mod servers;
mod snapshots;
#[cfg(test)]
mod tests;

pub(crate) use self::action::NotPossible;
pub(crate) use self::membership::{may_follow, pins_founders};
pub(crate) use self::servers::Model;
