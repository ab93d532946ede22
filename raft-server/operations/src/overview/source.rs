//! What is known of the node at one address.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::chart_point::{ChartPoint, nearest_point_seconds};
use super::event_ring::EVENTS_MAX;
use super::figures::Figures;
use super::member::MemberOverview;
use super::node::{ListedMember, NodeOverview, ProtocolEvent};
use super::request::Response;

/// The changes between responding and not responding that are kept.
const CHANGES_MAX: usize = 8;

/// The responses from one address so far.
#[derive(Debug, Default)]
pub(super) struct Source {
    /// The last overview, without its events and its history, and when it arrived.
    last: Option<(NodeOverview, Instant)>,
    is_status_only: bool,
    /// When the last overview arrived, in microseconds since 1970.
    responded_at: Option<i64>,
    /// Why the last request failed, if it did.
    error: Option<String>,
    figures: Figures,
    /// What is added to a time of the node to get one of this process, in microseconds.
    clock_offset: i64,
    /// The events of the node by its own clock, also those from before a restart.
    events: Vec<ProtocolEvent>,
    /// The history in the last overview, by the clock of the node.
    history: Vec<ChartPoint>,
    /// When it stopped to respond, and when it responded again.
    changes: VecDeque<ProtocolEvent>,
}

impl Source {
    /// The last overview, even if the node does not respond now.
    pub(super) fn last(&self) -> Option<&NodeOverview> {
        self.last.as_ref().map(|(overview, _)| overview)
    }

    /// Why the last request failed, if it did.
    pub(super) fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    /// Takes the result of a request. Figures cover at most `interval_max`.
    pub(super) fn on_response(&mut self, response: Response, interval_max: Duration) {
        let Response { overview, is_status_only, between: (sent, ended), received } = response;
        self.figures = Figures::default();
        let mut overview = match overview {
            Ok(overview) => overview,
            Err(error) => {
                if self.error.replace(error).is_none() {
                    // Its lifeline ends where it was last known to run.
                    let (at, text) = match self.responded_at {
                        Some(at) => (at, "last response"),
                        None => (sent, "no response"),
                    };
                    self.note(at, "fault", text, "down", 0);
                }
                return;
            }
        };
        // The node has read its clock between the two times. The offset changes no more than that requires, so
        // that the order of events is the same from one survey to the next.
        if let Some(at) = overview.unix_microseconds {
            let (least, most) = (sent.saturating_sub(at), ended.saturating_sub(at));
            self.clock_offset = self.clock_offset.max(least).min(most);
        }
        self.merge(std::mem::take(&mut overview.events));
        self.history = std::mem::take(&mut overview.history);
        if self.error.take().is_some() {
            self.note(ended, "recovery", "responds again", &overview.role, overview.term);
        } else if let Some((earlier, at)) = &self.last
            && received.duration_since(*at) <= interval_max
        {
            self.figures = Figures::between(earlier, &overview, received.duration_since(*at));
        }
        self.responded_at = Some(ended);
        (self.last, self.is_status_only) = (Some((overview, received)), is_status_only);
    }

    /// The member that is expected at this address.
    pub(super) fn member(&self, listed: ListedMember) -> MemberOverview {
        let mut member = MemberOverview { listed, ..MemberOverview::default() };
        let last = self.last().filter(|overview| overview.node == member.listed.node);
        member.last_commit_index = last.map(|overview| overview.log.commit_index);
        match (&self.error, &self.last) {
            (None, Some((overview, _))) if overview.node == member.listed.node => {
                member.overview = Some(overview.clone());
                (member.is_status_only, member.figures) =
                    (self.is_status_only, self.figures.clone());
            }
            (None, Some((other, _))) => {
                member.error = Some(format!("node {} responds at its address", other.node));
            }
            (error, last) => {
                member.error.clone_from(error);
                member.silent_seconds = last.as_ref().map(|(_, at)| at.elapsed().as_secs());
            }
        }
        member
    }

    /// The events of this member, by the clock of this process.
    pub(super) fn events(&self, node: u64) -> impl Iterator<Item = ProtocolEvent> {
        let own = self.events.iter().filter(move |event| event.node == node).map(|event| {
            let unix_microseconds = event.unix_microseconds.saturating_add(self.clock_offset);
            ProtocolEvent { unix_microseconds, ..event.clone() }
        });
        own.chain(self.changes.iter().map(move |event| ProtocolEvent { node, ..event.clone() }))
    }

    /// The history of this member by the clock of this process, even if it does not respond now.
    pub(super) fn history(&self, node: u64) -> impl Iterator<Item = ChartPoint> {
        let is_member = self.last().is_some_and(|overview| overview.node == node);
        let offset = nearest_point_seconds(self.clock_offset);
        self.history.iter().filter(move |_| is_member).map(move |point| ChartPoint {
            unix_seconds: point.unix_seconds.saturating_add(offset),
            ..*point
        })
    }

    /// Keeps the known events that precede those of an overview.
    fn merge(&mut self, reported: Vec<ProtocolEvent>) {
        let Some(first) = reported.first() else { return };
        self.events.retain(|event| event.unix_microseconds < first.unix_microseconds);
        self.events.extend(reported);
        self.events.drain(..self.events.len().saturating_sub(EVENTS_MAX));
    }

    fn note(&mut self, unix_microseconds: i64, kind: &str, text: &str, role: &str, term: u64) {
        let (kind, text, role) = (kind.to_owned(), text.to_owned(), role.to_owned());
        let event = ProtocolEvent::default();
        self.changes.push_back(ProtocolEvent {
            unix_microseconds,
            kind,
            text,
            role,
            term,
            ..event
        });
        if self.changes.len() > CHANGES_MAX {
            self.changes.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A response of node 2, whose clock shows `clock` at the time 1,000, with events at these times.
    fn response(clock: i64, events: &[i64]) -> Response {
        let event = |&at: &i64| ProtocolEvent { node: 2, unix_microseconds: at, ..<_>::default() };
        let events = events.iter().map(event).collect();
        let overview =
            NodeOverview { node: 2, unix_microseconds: Some(clock), events, ..<_>::default() };
        Response { between: (990, 1010), ..Response::own(overview) }
    }

    fn times(responses: impl IntoIterator<Item = Response>) -> Vec<i64> {
        let mut source = Source::default();
        responses.into_iter().for_each(|it| source.on_response(it, Duration::MAX));
        source.events(2).map(|event| event.unix_microseconds).collect()
    }

    #[test]
    fn times_of_events_are_corrected_only_if_the_clock_of_the_node_is_wrong() {
        assert_eq!(times([response(1005, &[500])]), [500]);
        assert_eq!(times([response(61_000, &[60_500])]), [510]);
    }

    #[test]
    fn events_are_there_once_and_outlast_a_restart() {
        let responses = [&[1, 2][..], &[1, 2, 3], &[7]].map(|events| response(1000, events));
        assert_eq!(times(responses), [1, 2, 3, 7]);
    }

    #[test]
    fn history_is_moved_to_the_clock_of_this_process() {
        let (mut source, mut ahead) = (Source::default(), response(61_000_000, &[]));
        let point = ChartPoint { unix_seconds: 100, ..ChartPoint::default() };
        ahead.overview.as_mut().unwrap().history = vec![point];
        source.on_response(ahead, Duration::MAX);
        assert_eq!(source.history(2).map(|point| point.unix_seconds).collect::<Vec<_>>(), [40]);
        assert_eq!(source.history(3).count(), 0);
    }

    #[test]
    fn another_node_at_the_address_does_not_count_as_the_member() {
        let mut source = Source::default();
        source.on_response(response(1000, &[]), Duration::MAX);
        let member = source.member(ListedMember { node: 3, ..ListedMember::default() });
        assert_eq!(member.overview, None);
        assert_eq!(member.error.unwrap(), "node 2 responds at its address");
    }
}
