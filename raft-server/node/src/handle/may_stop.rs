//! Collects the evidence on whether a member may be stopped now.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::ports::NotSent;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::node_handle::NodeHandle;
use crate::diagnosis;
use crate::mailbox::{HostMessage, Inquiry, LeaderRequest};
use crate::observation::stop_evidence::{MemberEvidence, StopEvidence};
use crate::observation::stop_verdict::{StopAnswer, StopVerdict};

/// The time in which a member must respond.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);
/// The time in which it must complete a write. That takes two requests at least.
const WRITE_TIME_MAX: Duration = Duration::from_secs(2);
/// A yes that has waited longer for the disks needs a second write from each: the first to complete may hang by now.
const WRITE_AGE_MAX: Duration = Duration::from_millis(100);
/// The pause before a member is asked again about its write doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(32);

const EARLIER_RELEASE: &str =
    "it runs release 0.1.3 or an earlier one, or its transport carries no host messages";

impl NodeHandle {
    /// Whether the cluster keeps serving if this member is stopped now. Any member can be asked about any member.
    ///
    /// The answer is yes only if a quorum remains whose voters have responded since this call began, are healthy and up to
    /// date, have completed a write, and reach the leader, or else each other. It appends no entry and wakes no group. It
    /// waits a second for a member that is silent, and two for each of at most two writes to a disk. To wait for a yes, use [`StopVerdict::until_yes`].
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
        let others = Vec::from_iter(others.into_iter().map(|it| (it, None)));
        let mut evidence = self.inquire(&others, RESPONSE_TIME_MAX).await;
        evidence.members.insert(own, diagnosis::evidence(shared, &published));
        let (mut verdict, leaders) = evidence.judge(node);
        if !leaders.is_empty() {
            let began = Instant::now();
            verdict = self.judge_with_disks(&mut evidence, node).await;
            if verdict.is_yes() && began.elapsed() > WRITE_AGE_MAX {
                verdict = self.judge_with_disks(&mut evidence, node).await;
            }
        }
        verdict.has_earlier_release =
            verdict.answer == StopAnswer::CannotTell && !evidence.unknown.is_empty();
        verdict
    }

    /// Asks these members for their evidence. A member that has completed just so many writes begins another.
    pub(super) async fn inquire(
        &self,
        members: &[(NodeId, Option<u64>)],
        time_max: Duration,
    ) -> StopEvidence {
        let (mut evidence, mut responses) = (StopEvidence::default(), Vec::new());
        for &(member, write_after) in members {
            match self.send_inquiry(member, member, write_after) {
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

    /// A disk that hangs shows only in a write, and an idle cluster makes none. So a member that is to remain counts only
    /// once it has completed one. A yes does not wait for the disks that it does not need.
    async fn judge_with_disks(&self, evidence: &mut StopEvidence, node: NodeId) -> StopVerdict {
        let may_remain = |member, said: &MemberEvidence| member != node && said.unfitness.is_none();
        // What a leader says of the others must be as recent, also if it is unfit or the one to stop.
        let matters =
            |member, said: &MemberEvidence| may_remain(member, said) || said.leading.is_some();
        // Each with its writes, until it has completed another. It is still asked then, for it may fail during the wait.
        let asked = evidence.members.iter().filter(|&(&it, said)| matters(it, said));
        let mut asked =
            Vec::from_iter(asked.map(|(&it, said)| (it, (it != node).then_some(said.writes))));
        let (deadline, mut pause) = (Instant::now() + WRITE_TIME_MAX, Duration::from_millis(1));
        loop {
            let mut later = self.inquire(&asked, RESPONSE_TIME_MAX).await.members;
            asked.retain_mut(|(member, writes)| {
                let Some(said) = later.remove(member) else {
                    evidence.members.remove(member);
                    return false;
                };
                // The count is lower after a restart.
                *writes = Some(said.writes).filter(|&it| Some(it) <= *writes);
                let is_asked_again = matters(*member, &said);
                evidence.members.insert(*member, said);
                is_asked_again
            });
            let (mut proven, mut is_last) = (evidence.clone(), true);
            for (member, _) in asked.iter().filter(|it| it.1.is_some()) {
                if let Some(said) =
                    proven.members.get_mut(member).filter(|it| it.unfitness.is_none())
                {
                    said.unfitness = Some("its disk completes no write".to_owned());
                    is_last = Instant::now() >= deadline;
                }
            }
            let verdict = self.judge_with_links(proven, node).await;
            if verdict.is_yes() || is_last {
                return verdict;
            }
            sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// Followers exchange nothing, so a transport notices late or never that the link between two has failed. A yes
    /// therefore needs requests that have passed each link of the members that may have to lead.
    async fn judge_with_links(&self, mut evidence: StopEvidence, node: NodeId) -> StopVerdict {
        let own = self.identity().node;
        let mut checked = BTreeSet::from([own]);
        loop {
            let (verdict, leaders) = evidence.judge(node);
            let Some(next) = leaders.into_iter().find(|&it| checked.insert(it)) else {
                return verdict;
            };
            // The response of `next` has shown its link to this node.
            let is_open = |it: &NodeId| *it != node && !checked.contains(it);
            let open: BTreeSet<_> = evidence.members.keys().copied().filter(is_open).collect();
            let failed = self.failed_links(next, &open).await;
            if let Some(said) = evidence.members.get_mut(&next) {
                said.unconnected.extend(failed);
            }
        }
    }

    /// The members whose link with `next` loses a request. A relayed request is answered directly, so each direction needs one.
    async fn failed_links(&self, next: NodeId, members: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let both_ways = |&it: &NodeId| {
            [(it, self.send_inquiry(it, next, None)), (it, self.send_inquiry(next, it, None))]
        };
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
        write_after: Option<u64>,
    ) -> Result<oneshot::Receiver<Option<MemberEvidence>>, NotSent> {
        let (services, identity) = (&self.shared().service_messages, self.identity());
        let (id, response) = services.inquiries.begin(of).ok_or(NotSent::Unreachable)?;
        let for_node = identity.node;
        if to == for_node {
            self.shared()
                .mailbox
                .post(|it| it.inquiries.push(Inquiry { id, for_node, write_after }));
            return Ok(response);
        }
        let (term, incarnation) = (self.leadership().term, identity.incarnation);
        let request = LeaderRequest::Evidence { of, for_node, write_after };
        services.send_message(to, &HostMessage::Request { id, term, incarnation, request })?;
        Ok(response)
    }
}
