//! Why a node serves its history no more, and how its log keeps that. The format is in docs/internals/disk-format.md.

use raft_core::{BrokenMark, LogIndex, NodeId, Recovered};

use super::record::HistoryId;

const YIELDED: &str = "yielded";
const LEFT_BEHIND: &str = "left-behind";

/// A node has stopped, because its young history was begun by accident: a peer of another history knows an earlier
/// incarnation of it. Its data is unchanged, and it starts again only with a confirmation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "this node began history {history} after it had lost its data, and has yielded to the cluster that it was a member of, \
     to which node {peer} belongs. Keep its data directory: that may hold acknowledged writes. To return to that cluster, start \
     the node with an empty directory, and replace the member. To go on with this history instead, confirm it at the next start"
)]
#[non_exhaustive]
pub struct Yielded {
    /// The history that has yielded. [`NodeBuilder::confirm_history`](crate::NodeBuilder::confirm_history) takes it.
    pub history: HistoryId,
    /// The peer.
    pub peer: NodeId,
}

/// A node has stopped, because a recovery has begun a later history without it. Its data is unchanged, and it starts again
/// only after `mark_fixed` of its log store or of its host.
// Not etcd's words for a removal, after which Bitnami's start script deletes the data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "node {peer} has begun a new cluster without this one, by a recovery of history {history}. This node serves no more, so \
     that only one cluster accepts writes. Keep its data directory: that may hold writes which the new cluster lacks. To join \
     the new cluster, add this node to it, and start it with an empty directory. If the recovery was a mistake, stop every \
     node of the new cluster, and mark the log of each earlier member as fixed"
)]
#[non_exhaustive]
pub struct LeftBehind {
    /// The history of this node.
    pub history: HistoryId,
    /// The member that belongs to the later history.
    pub peer: NodeId,
}

/// Why a node serves its history no more. The [broken mark](BrokenMark) of its log keeps that, so that a restart changes
/// nothing: every log store has that mark, and release 0.1.4 does not start on it either.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Retirement {
    /// It was begun by accident.
    #[error(transparent)]
    Yielded(Yielded),
    /// A recovery has replaced it.
    #[error(transparent)]
    LeftBehind(LeftBehind),
}

impl Retirement {
    /// The one that a mark states; `None` for the mark of a command that has failed.
    #[must_use]
    pub fn read(mark: &BrokenMark) -> Option<Self> {
        // No command has index zero.
        let words: Vec<_> = mark.reason.split(' ').collect();
        let (LogIndex::ZERO, &[kind, history, peer]) = (mark.index, words.as_slice()) else {
            return None;
        };
        let (history, peer) = (history.parse().ok()?, NodeId(peer.parse().ok()?));
        match kind {
            YIELDED => Some(Self::Yielded(Yielded { history, peer })),
            LEFT_BEHIND => Some(Self::LeftBehind(LeftBehind { history, peer })),
            _ => None,
        }
    }

    /// Takes its mark out of the contents of a log, so that a core accepts them.
    pub(crate) fn take_from(log: &mut Recovered) -> Option<Self> {
        let found = Self::read(log.broken.as_ref()?)?;
        log.broken = None;
        Some(found)
    }

    pub(crate) fn mark(self) -> BrokenMark {
        let (kind, history, peer) = match self {
            Self::Yielded(Yielded { history, peer }) => (YIELDED, history, peer),
            Self::LeftBehind(LeftBehind { history, peer }) => (LEFT_BEHIND, history, peer),
        };
        BrokenMark { index: LogIndex::ZERO, reason: format!("{kind} {history} {}", peer.get()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Later releases read these marks. The error of a state machine may have any text.
    #[test]
    fn marks_keep_their_form_and_differ_from_those_of_commands() {
        let (history, peer) = (HistoryId(0xab), NodeId(3));
        for (retirement, reason) in [
            (Retirement::Yielded(Yielded { history, peer }), "yielded 00000000000000ab 3"),
            (
                Retirement::LeftBehind(LeftBehind { history, peer }),
                "left-behind 00000000000000ab 3",
            ),
        ] {
            let mark = BrokenMark { index: LogIndex::ZERO, reason: reason.to_owned() };
            assert_eq!(retirement.mark(), mark);
            assert_eq!(Retirement::read(&mark), Some(retirement));
            assert_eq!(Retirement::read(&BrokenMark { index: LogIndex(1), ..mark }), None);
        }
    }
}
