//! Collects the evidence for `may-stop` at the client ports, while a member runs release 0.1.3 or an earlier one.
//!
//! Such a member tells its peers too little. The verdict is the same function as at a node.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use raft_core::{LogIndex, NodeId};
use raft_server_client::Error;
use raft_server_node::hosted::{LeaderEvidence, MemberEvidence, StopEvidence};
use raft_server_node::{Problem, StopAnswer, StopVerdict};
use raft_server_protocol::wire::{
    ExplanationReport, MemberRole, MembershipMember, MembershipReport, Role, StatusReport,
};

use super::admin::Admin;
use super::each_node::at_each_node;
use super::outcome::failure_at;

/// A follower is up to date if it gets, within this time, what the leader had committed.
const CATCH_UP_TIME: Duration = Duration::from_millis(200);
/// The transport notices a failed link within this time: its idle timeout of 5 s, which a keep-alive packet restarts
/// after up to 1.5 s.
const NOTICE_TIME: Duration = Duration::from_secs(7);

/// These releases report in words only. Such a finding begins so, and the id follows.
const UNCONNECTED: &str = "no connection to node ";
/// The same for a member that is stalled, low on space or about to stop.
const UNHEALTHY: &str = "this node leaves the leadership to healthier voters: ";
/// The same for a member whose status is an old one.
const DRIVER_SILENT: &str = "the driver does not respond";
/// How the problems begin that leave a member fit. Every other problem counts against it.
const HARMLESS: [&str; 7] = [
    Problem::ONE_FULL_COPY,
    "no connection to ",
    "nothing is exchanged with node ",
    "this witness has no room",
    "the alarm NOSPACE",
    "the last snapshot has failed",
    "task ",
];

/// What one member reports.
struct Reports {
    status: StatusReport,
    explanation: ExplanationReport,
    membership: MembershipReport,
}

/// Whether a node of this release lacks the call. A suffix may follow the number.
pub(super) fn is_earlier(release: &str) -> bool {
    matches!(release.split('+').next(), Some("0.1.0" | "0.1.1" | "0.1.2" | "0.1.3"))
}

/// The verdict of a node that cannot be asked.
pub(super) fn unanswered(node: NodeId) -> StopVerdict {
    let mut verdict = StopVerdict::new(node, StopAnswer::CannotTell, "it runs an earlier release");
    verdict.has_earlier_release = true;
    verdict
}

/// In an idle cluster the reports outlast a cut. A yes therefore counts only if it still holds when the members have
/// noticed every link that had failed before the question.
pub(super) async fn confirmed<F: Future<Output = StopVerdict>>(ask: impl Fn() -> F) -> StopVerdict {
    let first = ask().await;
    if !first.is_yes() {
        return first;
    }
    tokio::time::sleep(NOTICE_TIME).await;
    ask().await
}

/// The verdict on what the members have noticed so far. A yes must be [`confirmed`].
pub(super) async fn verdict(admin: &Admin, node: NodeId) -> StopVerdict {
    let first = at_each_node(admin, async |address| admin.status_of(address).await).await;
    tokio::time::sleep(CATCH_UP_TIME).await;
    let responding = first.iter().filter_map(|(address, it)| Some((address, it.as_ref().ok()?)));
    let asked = responding.map(async |(address, before)| {
        let reports = reports_of(admin, address).await;
        (before, reports.map_err(|error| failure_at(address, &error)))
    });
    let (mut evidence, mut unasked) = (StopEvidence::default(), BTreeSet::new());
    for (before, reports) in join_all(asked).await {
        match reports {
            Ok(it) if it.status.role == Role::Leader && !it.membership.is_final => {
                // The report does not say which voters are also outgoing.
                evidence.unknown.insert(before.node, "it is changing the members".to_owned());
            }
            Ok(it) => {
                let is_asked = |member: &&MembershipMember| {
                    first.iter().any(|(address, _)| Some(address) == member.client_address.as_ref())
                };
                unasked.extend(
                    it.membership.members.iter().filter(|it| !is_asked(it)).map(|it| it.node),
                );
                evidence.members.insert(it.status.node, member_evidence(before, &it));
            }
            Err(reason) => drop(evidence.unknown.insert(before.node, reason)),
        }
    }
    for member in unasked.into_iter().filter(|it| !evidence.members.contains_key(it)) {
        let reason =
            "it cannot be asked at these ports, and a member runs release 0.1.3 or an earlier one";
        evidence.unknown.entry(member).or_insert_with(|| reason.to_owned());
    }
    evidence.verdict(node)
}

async fn reports_of(admin: &Admin, address: &str) -> Result<Reports, Error> {
    let (status, explanation, membership) = tokio::try_join!(
        admin.status_of(address),
        admin.explain(address),
        admin.membership_of(address)
    )?;
    Ok(Reports { status, explanation, membership })
}

fn member_evidence(before: &StatusReport, reports: &Reports) -> MemberEvidence {
    let Reports { status, explanation, membership } = reports;
    let after =
        |start| explanation.findings.iter().filter_map(move |it| it.text.strip_prefix(start));
    let is_harmless = |problem: &String| {
        HARMLESS.iter().any(|start| problem.starts_with(start))
            || problem.starts_with("node ") && problem.contains(" refuses the snapshot")
            || missing_voter(problem).is_some_and(|it| it != status.node)
    };
    let lags = !status.is_witness() && status.applied_index < before.commit_index;
    let problem = status.problem.clone().filter(|it| !is_harmless(it));
    let id = |rest: &str| rest.split(':').next()?.parse().ok().map(NodeId);
    let mut evidence = MemberEvidence::default();
    (evidence.term, evidence.leader) = (status.term, status.leader);
    evidence.unfitness = problem
        .or_else(|| after(UNHEALTHY).next().map(str::to_owned))
        .or_else(|| after(DRIVER_SILENT).next().map(|_| DRIVER_SILENT.to_owned()))
        .or_else(|| lags.then(|| "it has not applied what is committed".to_owned()));
    evidence.unconnected = after(UNCONNECTED).filter_map(id).collect();
    if status.role == Role::Leader {
        let committed = if before.term == status.term && before.role == Role::Leader {
            before.commit_index
        } else {
            status.last_log.index
        };
        let mut leading = leader_evidence(status, membership, committed);
        let texts = explanation.findings.iter().map(|it| &it.text).chain(&status.problem);
        leading.missing = texts.filter_map(|it| Some((missing_voter(it)?, it.clone()))).collect();
        evidence.leading = Some(leading);
    }
    evidence
}

/// The voter of which a text says that it is silent or has lost data.
fn missing_voter(text: &str) -> Option<NodeId> {
    let (id, rest) = text.strip_prefix("node ")?.split_once(' ')?;
    let is_missing = rest.starts_with("has lost ") || rest == "does not respond to the leader";
    id.parse().ok().filter(|_| is_missing).map(NodeId)
}

fn leader_evidence(
    status: &StatusReport,
    membership: &MembershipReport,
    committed: LogIndex,
) -> LeaderEvidence {
    let those = |holds: fn(&MembershipMember) -> bool| {
        BTreeSet::from_iter(membership.members.iter().filter(|it| holds(it)).map(|it| it.node))
    };
    let mut evidence = LeaderEvidence::default();
    evidence.voter_sets = vec![those(|it| it.role == MemberRole::Voter)];
    evidence.learners = those(|it| it.role == MemberRole::Learner);
    evidence.witnesses = those(MembershipMember::is_witness);
    evidence.successors = those(|it| it.role == MemberRole::Voter && it.priority > 0);
    let followers = status.followers.iter().filter(|it| it.match_index >= committed);
    evidence.up_to_date = followers.map(|it| it.node).collect();
    evidence
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use raft_core::{ClusterId, LogId, Term};
    use raft_server_protocol::wire::{FindingReport, FollowerReport};

    use super::*;

    /// What a member of release 0.1.3 reports while node 1 leads, and all three are well.
    fn reports(id: u64) -> Reports {
        let (node, term, leader, last) = (NodeId(id), Term(2), Some(NodeId(1)), LogIndex(9));
        let role = if id == 1 { Role::Leader } else { Role::Follower };
        let member = |id| MembershipMember {
            node: NodeId(id),
            role: MemberRole::Voter,
            leader: id == 1,
            incarnation: None,
            peer_address: None,
            client_address: None,
            match_index: None,
            priority: 100,
        };
        let status = StatusReport {
            release: "0.1.3".to_owned(),
            cluster: ClusterId(1),
            node,
            role,
            term,
            leader,
            first_index: LogIndex(1),
            last_log: LogId::new(term, last),
            commit_index: last,
            applied_index: last,
            revision: None,
            followers: [2, 3]
                .map(|id| FollowerReport { node: NodeId(id), match_index: last })
                .into(),
            problem: None,
            space: None,
            transfers: Vec::new(),
        };
        let members = (1..=3).map(member).collect();
        Reports {
            status,
            explanation: ExplanationReport { node, role, term, leader, findings: Vec::new() },
            membership: MembershipReport {
                version: last,
                is_final: true,
                last_index: last,
                members,
            },
        }
    }

    /// The verdict on the leader after a change of the reports of one member.
    fn verdict_after(changed: u64, change: impl Fn(&mut Reports)) -> String {
        let mut evidence = StopEvidence::default();
        for id in 1..=3 {
            let mut reports = reports(id);
            if id == changed {
                change(&mut reports);
            }
            evidence.members.insert(NodeId(id), member_evidence(&reports.status, &reports));
        }
        evidence.verdict(NodeId(1)).to_string()
    }

    #[test]
    fn words_of_an_earlier_release_count_as_evidence() {
        let finding = |text: &'static str| {
            move |it: &mut Reports| {
                it.explanation.findings =
                    vec![FindingReport { topic: String::new(), text: text.into() }];
            }
        };
        let problem =
            |text: &'static str| move |it: &mut Reports| it.status.problem = Some(text.into());
        let leaving = "this node leaves the leadership to healthier voters: it is about to stop";
        for (verdict, expected) in [
            (verdict_after(2, |_| ()), "yes, "),
            (verdict_after(2, problem("this witness has no room for it")), "yes, "),
            (
                verdict_after(2, problem("this member has lost its data")),
                "node 2: this member has lost",
            ),
            (verdict_after(2, finding(leaving)), "node 2: it is about to stop"),
            (
                verdict_after(2, finding("the driver does not respond; this state is 9 s old")),
                "node 2: the driver does not respond",
            ),
            (
                verdict_after(3, finding("no connection to node 2: timed out")),
                "does not reach node 3",
            ),
            (verdict_after(3, |it| it.status.leader = None), "node 3 has no contact"),
            (verdict_after(3, |it| it.status.term = Term(3)), "cannot tell"),
            (
                verdict_after(1, |it| it.status.followers[0].match_index = LogIndex(8)),
                "node 2 has not caught up",
            ),
        ] {
            assert!(verdict.contains(expected), "{verdict}");
        }
    }

    #[test]
    fn voter_that_does_not_apply_does_not_count() {
        let verdict = verdict_after(2, |it| it.status.applied_index = LogIndex(8));
        assert!(verdict.contains("node 2: it has not applied"), "{verdict}");
    }

    #[test]
    fn problem_counts_against_the_voter_that_it_names() {
        for (reporter, text, expected) in [
            (2, "node 1 has lost its data, and does not vote: replace it", "yes, "),
            (2, "nothing is exchanged with node 1: it has another history", "yes, "),
            (2, "node 1 refuses the snapshot up to entry 7", "yes, "),
            (2, "task 1 of the program has failed", "yes, "),
            (2, "node 2 does not respond to the leader", "no, "),
            (1, "node 3 has lost entries that it had acknowledged: replace it", "no, "),
        ] {
            let verdict = verdict_after(reporter, |it| it.status.problem = Some(text.to_owned()));
            assert!(verdict.starts_with(expected), "{text}: {verdict}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn yes_must_outlast_the_time_in_which_a_cut_is_noticed() {
        let noticed = tokio::time::Instant::now() + Duration::from_millis(6500);
        let after_a_cut = || {
            let is_noticed = tokio::time::Instant::now() >= noticed;
            let answer = if is_noticed { StopAnswer::No } else { StopAnswer::Yes };
            ready(StopVerdict::new(NodeId(2), answer, ""))
        };
        assert_eq!(confirmed(after_a_cut).await.answer, StopAnswer::No);
        let well = || ready(StopVerdict::new(NodeId(2), StopAnswer::Yes, ""));
        assert!(confirmed(well).await.is_yes());
    }

    #[test]
    fn release_is_recognised_with_its_suffixes() {
        assert_eq!(
            ["0.1.3+v2+witness", "0.1.0", "0.1.4", "0.1.30"].map(is_earlier),
            [true, true, false, false]
        );
    }
}
