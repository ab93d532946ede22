//! The requests of this node for the evidence or the clocks of other members.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::NodeId;
use tokio::sync::oneshot;

use super::host_message::ForwardId;
use crate::observation::stop_evidence::MemberEvidence;

/// The requests that may wait for a response.
const WAITING_MAX: usize = 1024;

/// `None` from a member of release 0.1.3 or an earlier one.
pub(crate) type InquiryResponse = Option<MemberEvidence>;

/// A request for the evidence of this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inquiry {
    pub(crate) id: ForwardId,
    /// The member that asks, which may be this node.
    pub(crate) for_node: NodeId,
    /// As in the [request](super::LeaderRequest::Evidence).
    pub(crate) write_after: Option<u64>,
}

/// The requests that wait for a response.
#[derive(Debug, Default)]
pub(crate) struct Inquiries<R = InquiryResponse>(Mutex<Option<Box<Waiting<R>>>>);

#[derive(Debug)]
struct Waiting<R> {
    /// Begins at random: a response for an earlier process must not complete a request of this one.
    last_id: u64,
    requests: BTreeMap<ForwardId, (NodeId, oneshot::Sender<R>)>,
}

impl<R> Inquiries<R> {
    /// The id of a new request to this member, and its response. `None` while too many wait.
    pub(crate) fn begin(&self, member: NodeId) -> Option<(ForwardId, oneshot::Receiver<R>)> {
        let mut waiting = self.waiting();
        let waiting = waiting.get_or_insert_with(|| {
            let last_id = RandomState::new().hash_one(member);
            Box::new(Waiting { last_id, requests: BTreeMap::new() })
        });
        waiting.requests.retain(|_, (_, response)| !response.is_closed());
        if waiting.requests.len() >= WAITING_MAX {
            return None;
        }
        waiting.last_id = waiting.last_id.wrapping_add(1);
        let (id, (sender, receiver)) = (waiting.last_id.to_be_bytes(), oneshot::channel());
        waiting.requests.insert(id, (member, sender));
        Some((id, receiver))
    }

    /// Passes a response on, if a request to its sender has this id.
    pub(crate) fn complete(&self, from: NodeId, id: ForwardId, response: R) {
        if let Some(waiting) = &mut *self.waiting()
            && waiting.requests.get(&id).is_some_and(|(member, _)| *member == from)
            && let Some((_, sender)) = waiting.requests.remove(&id)
        {
            // The caller may have given up.
            let _ = sender.send(response);
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Option<Box<Waiting<R>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
