//! The whole nodes of a cluster, and what is between them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use raft_core::ports::{OutgoingSnapshot, SnapshotOffer, SnapshotOutcome};
use raft_core::{LogId, Message, NodeId};

use super::executor::Executor;
use super::process::{WholeNode, WholeOptions};
use crate::simulation::{Endpoints, Reception};

/// What a cluster has in addition if its nodes are whole nodes.
pub(crate) struct WholeNodes<M, S> {
    pub(crate) options: WholeOptions,
    /// Empty until the cluster starts.
    pub(crate) nodes: Vec<WholeNode<M, S>>,
    pub(crate) endpoints: Endpoints,
    /// The host messages that have not arrived: sender, receiver and payload.
    pub(crate) host_messages: VecDeque<(NodeId, NodeId, Bytes)>,
    /// Likewise the introductions, which no core sees.
    pub(crate) introductions: VecDeque<Message>,
    /// The latest offer of each snapshot by each node. It may arrive after its transfer has ended.
    pub(crate) offers: BTreeMap<(NodeId, LogId), SnapshotOffer>,
    /// The lock keeps the cluster `Sync`.
    transfers: Mutex<BTreeMap<u64, OpenTransfer>>,
    pub(crate) executor: Executor,
}

/// A transfer of a snapshot whose sender waits for its end.
pub(crate) struct OpenTransfer {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) data: Box<dyn OutgoingSnapshot>,
    /// `None` until the receiver has accepted the offer, and after the last chunk.
    pub(crate) reception: Option<Reception>,
    /// Set if the receiver has refused the data, or the sender cannot read it.
    pub(crate) outcome: Option<SnapshotOutcome>,
}

impl<M, S> WholeNodes<M, S> {
    pub(crate) fn new() -> Self {
        Self {
            options: WholeOptions::default(),
            nodes: Vec::new(),
            endpoints: Endpoints::default(),
            host_messages: VecDeque::new(),
            introductions: VecDeque::new(),
            offers: BTreeMap::new(),
            transfers: Mutex::default(),
            executor: Executor::new(),
        }
    }

    /// The transfers, by the numbers of their messages.
    pub(crate) fn transfers(&self) -> MutexGuard<'_, BTreeMap<u64, OpenTransfer>> {
        self.transfers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
