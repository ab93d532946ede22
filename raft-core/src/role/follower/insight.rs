//! What a follower explains.

use alloc::vec::Vec;

use super::Follower;
use crate::explain::{CommitFinding, Finding, LeaderFinding, ReadFinding};
use crate::state::{NodeState, insight};
use crate::types::Timestamp;

/// An append of the leader is due with each heartbeat; a follower mentions the leader's silence
/// after this many.
const SILENT_HEARTBEATS: u32 = 2;

impl Follower {
    pub(in crate::role) fn explain(
        &self,
        state: &NodeState,
        now: Timestamp,
        findings: &mut Vec<Finding>,
    ) {
        let remaining = self.election_deadline.since(now);
        // A late append names the leader, and is no contact. A learner may then never get one.
        let since_message = || state.observations.since_contact(state.leader()?, now);
        let since_contact =
            self.last_contact.map(|contact| now.since(contact)).or_else(since_message);
        let silent_after = state.config().heartbeat_interval.saturating_mul(SILENT_HEARTBEATS);
        match (state.leader(), since_contact) {
            (Some(leader), Some(since_contact)) => {
                insight::explain_participation(state, findings);
                if since_contact > silent_after {
                    findings.push(LeaderFinding::LeaderSilent { leader, since_contact }.into());
                    insight::explain_refused_candidate(state, now, findings);
                }
            }
            (Some(_), None) => insight::explain_participation(state, findings),
            (None, _) => {
                insight::explain_missing_leader(state, now, findings);
                if state.candidacy.campaigns(state.voting(), state.now()) {
                    findings.push(LeaderFinding::ElectionDue { remaining }.into());
                } else if state.voting().may_campaign() {
                    findings.push(LeaderFinding::CampaignsOnRequest.into());
                }
            }
        }
        insight::explain_missing_entries(state, findings);
        let proposals = self.proposals.count();
        if proposals > 0 {
            findings.push(CommitFinding::AtLeader { proposals }.into());
        }
        let (linearizable, local) = self.reads.counts();
        if linearizable > 0 {
            findings.push(ReadFinding::AtLeader { reads: linearizable }.into());
        }
        if local > 0 {
            let staleness = state.freshness.staleness(now);
            findings.push(ReadFinding::MayBeStale { reads: local, staleness }.into());
        }
    }
}
