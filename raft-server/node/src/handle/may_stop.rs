//! Collects the evidence on whether a member may be stopped now.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::ports::NotSent;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::node_handle::NodeHandle;
use crate::diagnosis;
use crate::mailbox::{HostMessage, LeaderRequest};
use crate::observation::stop_evidence::{MemberEvidence, StopEvidence};
use crate::observation::stop_verdict::{StopAnswer, StopVerdict};

/// The time in which a member must respond.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);

const EARLIER_RELEASE: &str =
    "it runs release 0.1.3 or an earlier one, or its transport carries no host messages";

impl NodeHandle {
    /// Whether the cluster keeps serving if this member is stopped now. Any member can be asked about any member.
    ///
    /// The answer is yes only if a quorum remains whose voters have responded since this call began, are healthy and up to
    /// date, and reach a full voter that can lead them. It changes nothing and wakes no group. It waits a second for a
    /// member that is silent. To wait for a yes, use [`StopVerdict::until_yes`].
    ///
    /// # Panics
    /// Outside of a Tokio runtime with timers.
    pub async fn may_stop(&self, node: NodeId) -> StopVerdict {
        let (shared, own) = (self.shared(), self.identity().node);
        if node == own && self.history_now().removal.is_some() {
            return StopVerdict::new(node, StopAnswer::Yes, StopVerdict::REMOVED);
        }
        let asked = std::time::Instant::now();
        let status = self.status().await;
        let published = shared.status(Clone::clone);
        if status.stopped.is_some() || published.at < asked {
            let reason = format!("node {own}, which was asked, has stopped or does not respond");
            return StopVerdict::new(node, StopAnswer::CannotTell, reason);
        }
        let voters = [&published.raft.membership, &published.committed]
            .into_iter()
            .flat_map(|it| it.voters.iter().chain(&it.outgoing).copied());
        let others: BTreeSet<_> =
            voters.chain(published.raft.leader).filter(|&it| it != own).collect();
        let mut evidence = self.inquire(&others, RESPONSE_TIME_MAX).await;
        evidence.members.insert(own, diagnosis::evidence(shared, &published));
        let mut verdict = self.judge_with_links(&mut evidence, node).await;
        verdict.has_earlier_release =
            verdict.answer == StopAnswer::CannotTell && !evidence.unknown.is_empty();
        verdict
    }

    /// Asks these members for their evidence.
    pub(super) async fn inquire(
        &self,
        members: &BTreeSet<NodeId>,
        time_max: Duration,
    ) -> StopEvidence {
        let (mut evidence, mut responses) = (StopEvidence::default(), Vec::new());
        for &member in members {
            match self.send_inquiry(member, member) {
                Ok(response) => responses.push((member, response)),
                Err(NotSent::Unsupported) => {
                    evidence.unknown.insert(member, EARLIER_RELEASE.to_owned());
                }
                Err(NotSent::Unreachable) => {}
            }
        }
        let deadline = Instant::now() + time_max;
        for (member, response) in responses {
            let Ok(Ok(response)) = timeout_at(deadline, response).await else { continue };
            if let Some(said) = response {
                evidence.members.insert(member, said);
            } else {
                evidence.unknown.insert(member, EARLIER_RELEASE.to_owned());
            }
        }
        evidence
    }

    /// Followers exchange nothing, so a transport notices late or never that the link between two has failed. A yes
    /// therefore needs requests that have passed each link of the member that would lead.
    async fn judge_with_links(&self, evidence: &mut StopEvidence, node: NodeId) -> StopVerdict {
        let own = self.identity().node;
        let mut checked = BTreeSet::from([own]);
        loop {
            let (verdict, next) = evidence.judge(node);
            let Some(next) = next.filter(|&next| checked.insert(next)) else { return verdict };
            // The response of `next` has shown its link to this node.
            let is_open = |it: &NodeId| ![own, next, node].contains(it);
            let open: BTreeSet<_> = evidence.members.keys().copied().filter(is_open).collect();
            let failed = self.failed_links(next, &open).await;
            if let Some(said) = evidence.members.get_mut(&next) {
                said.unconnected.extend(failed);
            }
        }
    }

    /// The members whose link with `next` loses a request. A relayed request is answered directly, so each direction needs one.
    async fn failed_links(&self, next: NodeId, members: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let both_ways =
            |&it: &NodeId| [(it, self.send_inquiry(it, next)), (it, self.send_inquiry(next, it))];
        let responses = Vec::from_iter(members.iter().flat_map(both_ways));
        let (deadline, mut failed) = (Instant::now() + RESPONSE_TIME_MAX, BTreeSet::new());
        for (member, response) in responses {
            let has_passed = match response {
                Ok(response) => matches!(timeout_at(deadline, response).await, Ok(Ok(Some(_)))),
                Err(_) => false,
            };
            failed.extend((!has_passed).then_some(member));
        }
        failed
    }

    /// Sends `to` a request for the evidence of `of`. It relays one that is about another member.
    fn send_inquiry(
        &self,
        of: NodeId,
        to: NodeId,
    ) -> Result<oneshot::Receiver<Option<MemberEvidence>>, NotSent> {
        let (services, identity) = (&self.shared().service_messages, self.identity());
        let (id, response) = services.inquiries.begin(of).ok_or(NotSent::Unreachable)?;
        let (term, incarnation) = (self.leadership().term, identity.incarnation);
        let request = LeaderRequest::Evidence { of, for_node: identity.node };
        services.send_message(to, &HostMessage::Request { id, term, incarnation, request })?;
        Ok(response)
    }
}
