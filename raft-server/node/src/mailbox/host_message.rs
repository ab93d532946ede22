//! What the hosts of two nodes exchange: requests for the leader, and their responses.
//!
//! The format is in docs/internals/peer-protocol.md. Variants keep their positions; new ones are appended.

use bytes::Bytes;
use raft_core::ports::StateDigest;
use raft_core::{Incarnation, LogIndex, MembershipChange, NodeId, Refusal, Term, TransferFailure};
use serde::{Deserialize, Serialize};

use crate::encoding::{decode, encode};
use crate::error::{ChangeMembershipError, QuorumAtRisk, TransferError};
use crate::observation::health::Health;
use crate::observation::stop_evidence::MemberEvidence;

/// Relates a response to its request.
pub(crate) type ForwardId = [u8; 8];

/// A request or a response.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum HostMessage {
    /// For the leader of `term` only: a request that is delayed beyond an election has no effect.
    Request {
        id: ForwardId,
        term: Term,
        incarnation: Incarnation,
        request: LeaderRequest,
    },
    Response {
        id: ForwardId,
        response: LeaderResponse,
    },
    /// For the services of the key-value server, which define its content.
    Service(Vec<u8>),
    Digests(Digests),
    Files(FilesMessage),
    Health(HealthMessage),
    /// The response to [`LeaderRequest::Evidence`].
    Evidence {
        id: ForwardId,
        evidence: Box<MemberEvidence>,
    },
    /// The response to [`LeaderRequest::Clocks`].
    Clocks {
        id: ForwardId,
        readings: ClockReadings,
    },
}

/// In nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ClockReadings {
    /// Since the Unix epoch.
    pub(crate) date: u64,
    /// From a leader whose state machine has a context: its term, and the time of that context.
    pub(crate) time: Option<(Term, u64)>,
}

/// A node that is not healthy sends one of the first two with the heartbeats. They hold for an election timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum HealthMessage {
    /// From a voter to its leader.
    Own(Health),
    /// From a leader to the voters: no voter that keeps up with the log is healthier than this.
    Best(Health),
    Search(Search),
}

/// A leader asks through a follower whether a silent voter works, and the answer takes the same way back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Search {
    pub(crate) leader: NodeId,
    pub(crate) voter: NodeId,
    /// In the answer: the incarnation and the health of the voter.
    pub(crate) found: Option<(Incarnation, Health)>,
}

/// Digests of the sender's state, ascending by index. A follower sends them, and its leader responds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Digests {
    /// In a response: an index that the leader has applied and computed. It has no other digests for the request up to there.
    pub(crate) leader_applied: Option<LogIndex>,
    pub(crate) digests: Vec<(LogIndex, StateDigest)>,
}

/// Whether a follower restores snapshots that are files.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum FilesMessage {
    /// With the [`files_format`](raft_core::ports::StateMachine::files_format) of the leader.
    Question {
        id: u64,
        format: String,
    },
    Answer {
        id: u64,
        accepts: bool,
    },
}

/// What only a leader can do, and the questions that every node answers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum LeaderRequest {
    Transfer {
        to: Option<NodeId>,
    },
    /// The only change that releases up to 0.1.2 know. Later ones guard it.
    ChangeMembership {
        change: MembershipChange,
        if_version: Option<LogIndex>,
    },
    /// A leader that serves it has a guard.
    GuardedChange {
        change: MembershipChange,
        if_version: Option<LogIndex>,
    },
    ForcedChange {
        change: MembershipChange,
        if_version: Option<LogIndex>,
    },
    /// Every node responds, in any term.
    Ping,
    /// Every node serves it, in any term. It passes the request on to `of`, which responds to `for_node`.
    Evidence {
        of: NodeId,
        for_node: NodeId,
        /// Has the member write to its log, if this is still its count of completed writes.
        write_after: Option<u64>,
    },
    /// Every node responds, in any term.
    Clocks,
}

/// How a [`LeaderRequest`] has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum LeaderResponse {
    Refused(Refusal),
    /// It may or may not take effect.
    Unknown,
    /// It cannot be sent to the leader, or the leader cannot decode it.
    Unsupported,
    MembershipChanged(LogIndex),
    Transferred(NodeId),
    TransferFailed(TransferFailure),
    QuorumAtRisk(QuorumAtRisk),
    /// The response to a ping.
    Present(Incarnation),
}

/// The beginning of a message, which every release can decode.
#[derive(Deserialize)]
enum Head {
    Request(ForwardId),
    Response(ForwardId),
}

impl HostMessage {
    pub(crate) fn encode(&self) -> Bytes {
        encode(self).expect("postcard supports these types")
    }

    /// A response of a later release is an unknown outcome. For a request of one, the error has its id.
    pub(crate) fn decode(payload: &[u8]) -> Result<Self, Option<ForwardId>> {
        decode(payload).or_else(|_| match postcard::from_bytes(payload) {
            Ok(Head::Request(id)) => Err(Some(id)),
            Ok(Head::Response(id)) => Ok(Self::Response { id, response: LeaderResponse::Unknown }),
            Err(_) => Err(None),
        })
    }
}

/// A leader that stops is, for the other nodes, a cluster without one.
const STOPPED: LeaderResponse = LeaderResponse::Refused(Refusal::NoLeader);

impl From<Result<NodeId, TransferError>> for LeaderResponse {
    fn from(outcome: Result<NodeId, TransferError>) -> Self {
        match outcome {
            Ok(leader) => Self::Transferred(leader),
            Err(TransferError::Stopped | TransferError::Refused(Refusal::Stopped)) => STOPPED,
            Err(TransferError::Refused(refusal)) => Self::Refused(refusal),
            Err(TransferError::Failed(failure)) => Self::TransferFailed(failure),
            Err(TransferError::Unknown) => Self::Unknown,
        }
    }
}

impl From<Result<LogIndex, ChangeMembershipError>> for LeaderResponse {
    fn from(outcome: Result<LogIndex, ChangeMembershipError>) -> Self {
        outcome.map_or_else(Self::from, Self::MembershipChanged)
    }
}

impl From<ChangeMembershipError> for LeaderResponse {
    fn from(error: ChangeMembershipError) -> Self {
        use ChangeMembershipError::{QuorumAtRisk, Refused, Stopped, Unknown};
        match error {
            Stopped | Refused(Refusal::Stopped) => STOPPED,
            Refused(refusal) => Self::Refused(refusal),
            Unknown { .. } => Self::Unknown,
            QuorumAtRisk(risk) => Self::QuorumAtRisk(risk),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ForwardId = [9; 8];

    /// Later releases must read these bytes.
    #[test]
    fn messages_have_the_documented_bytes() {
        let change = MembershipChange::Remove { node: NodeId(4) };
        let request = LeaderRequest::ChangeMembership { change, if_version: Some(LogIndex(6)) };
        let request =
            HostMessage::Request { id: ID, term: Term(2), incarnation: Incarnation(5), request };
        let response = HostMessage::Response {
            id: ID,
            response: LeaderResponse::MembershipChanged(LogIndex(7)),
        };
        let digests = vec![(LogIndex(8), StateDigest { version: 2, value: 7 })];
        let digests = Digests { leader_applied: Some(LogIndex(9)), digests };
        for (message, bytes) in [
            (request, [&[0][..], &ID, &[2, 5, 1, 3, 4, 1, 6]].concat()),
            (HostMessage::Digests(digests), vec![3, 1, 9, 1, 8, 2, 7]),
            (response, [&[1][..], &ID, &[3, 7]].concat()),
            (
                HostMessage::Files(FilesMessage::Question { id: 5, format: "a".to_owned() }),
                vec![4, 0, 5, 1, b'a'],
            ),
            (HostMessage::Files(FilesMessage::Answer { id: 5, accepts: true }), vec![4, 1, 5, 1]),
            (
                HostMessage::Clocks {
                    id: ID,
                    readings: ClockReadings { date: 3, time: Some((Term(2), 4)) },
                },
                [&[7][..], &ID, &[3, 1, 2, 4]].concat(),
            ),
            (HostMessage::Health(HealthMessage::Own(Health::Leaving)), vec![5, 0, 3]),
            (HostMessage::Health(HealthMessage::Own(Health::Impaired)), vec![5, 0, 4]),
            (HostMessage::Health(HealthMessage::Best(Health::LowOnSpace)), vec![5, 1, 1]),
            (
                HostMessage::Health(HealthMessage::Search(Search {
                    leader: NodeId(1),
                    voter: NodeId(4),
                    found: Some((Incarnation(9), Health::Stalled)),
                })),
                vec![5, 2, 1, 4, 1, 9, 2],
            ),
        ] {
            assert_eq!(message.encode(), bytes);
            assert_eq!(HostMessage::decode(&bytes), Ok(message));
        }
    }

    #[test]
    fn messages_of_the_quorum_guard_have_the_documented_bytes() {
        let (change, if_version) = (MembershipChange::Remove { node: NodeId(4) }, None);
        let guarded = LeaderRequest::GuardedChange { change: change.clone(), if_version };
        let forced = LeaderRequest::ForcedChange { change, if_version };
        let requests = encode(&(guarded, forced, LeaderRequest::Ping)).unwrap();
        assert_eq!(requests[..], [2, 3, 4, 0, 3, 3, 4, 0, 4]);
        let (leaving, silent) = (vec![NodeId(4)], vec![NodeId(3)]);
        let risk = QuorumAtRisk { checked_by: NodeId(1), leaving, voters: 2, silent };
        let responses =
            (LeaderResponse::QuorumAtRisk(risk), LeaderResponse::Present(Incarnation(5)));
        assert_eq!(encode(&responses).unwrap()[..], [6, 1, 1, 4, 2, 1, 3, 7, 5]);
    }

    #[test]
    fn messages_with_evidence_have_the_documented_bytes() {
        let request =
            LeaderRequest::Evidence { of: NodeId(2), for_node: NodeId(3), write_after: Some(4) };
        assert_eq!(encode(&request).unwrap()[..], [5, 2, 3, 1, 4]);
        let one = |node| std::collections::BTreeSet::from([NodeId(node)]);
        let leading = crate::observation::stop_evidence::LeaderEvidence {
            voter_sets: vec![one(2)],
            learners: one(3),
            witnesses: one(4),
            successors: one(5),
            up_to_date: one(6),
            missing: [(NodeId(7), "b".to_owned())].into(),
        };
        let evidence = Box::new(MemberEvidence {
            term: Term(8),
            leader: Some(NodeId(2)),
            unfitness: Some("a".to_owned()),
            unconnected: one(9),
            leading: Some(leading),
            writes: 10,
        });
        let (of_member, of_leader) =
            ([8, 1, 2, 1, 1, b'a', 1, 9, 1], [1, 1, 2, 1, 3, 1, 4, 1, 5, 1, 6, 1, 7, 1, b'b']);
        let bytes = [&[6][..], &ID, &of_member, &of_leader, &[10]].concat();
        assert_eq!(HostMessage::Evidence { id: ID, evidence }.encode(), bytes);
    }

    #[test]
    fn messages_of_later_releases_are_not_taken_for_known_ones() {
        let decode = |kind, rest: &[u8]| HostMessage::decode(&[&[kind][..], &ID, rest].concat());
        assert_eq!(decode(0, &[2, 5, 99]), Err(Some(ID)));
        assert_eq!(decode(0, &[2, 5, 1, 3, 4, 1, 6, 0]), Err(Some(ID)), "a further field");
        let unknown = HostMessage::Response { id: ID, response: LeaderResponse::Unknown };
        assert_eq!(decode(1, &[99]), Ok(unknown));
        assert_eq!(decode(99, &[]), Err(None));
    }
}
