//! Checks that all watchers have received one history: whole, in order, and once.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use raft_server::kv::messages::etcd::event::EventType;

use super::watchers::{Change, Received, Watched};
use crate::record::{Call, Outcome};

/// The changes of each revision.
type History<'a> = BTreeMap<i64, &'a [Change]>;

/// The first violation of each watcher within these revisions, and the calls that the history contradicts.
pub(super) fn violations(
    all: &[Watched],
    revisions: &RangeInclusive<i64>,
    calls: &[Call],
) -> Vec<String> {
    let mut history = History::new();
    for watched in all.iter().filter(|watched| watched.prefix.is_empty()) {
        for (_, received) in &watched.received {
            if let Received::Revision(at, changes) = received {
                history.entry(*at).or_insert(changes);
            }
        }
    }
    // Every revision has changed a key.
    if let Some(lost) = revisions.clone().find(|at| !history.contains_key(at)) {
        return vec![format!("revision {lost} is lost for every watcher")];
    }
    let of_watcher = |watched: &Watched| {
        let violation = check(watched, &history, revisions).err()?;
        Some(format!("a watcher of {:?}: {violation}", watched.prefix))
    };
    let of_calls = calls.iter().filter_map(|call| contradicts(call, &history));
    all.iter().filter_map(of_watcher).chain(of_calls).collect()
}

fn check(
    watched: &Watched,
    history: &History<'_>,
    revisions: &RangeInclusive<i64>,
) -> Result<(), String> {
    let expected = |at: i64| {
        let changes = history.get(&at).copied().unwrap_or_default().iter();
        changes.filter(move |change| change.key.starts_with(watched.prefix.as_bytes()))
    };
    let first_with_events =
        |from: i64, to: i64| (from..=to.min(*revisions.end())).find(|at| expected(*at).count() > 0);
    let mut next = *revisions.start();
    for (node, received) in &watched.received {
        match *received {
            Received::Revision(at, _) if at < next => {
                return Err(format!(
                    "node {node} repeats or reorders: revision {at} is before {next}"
                ));
            }
            Received::Revision(at, ref changes) => {
                if let Some(lost) = first_with_events(next, at - 1) {
                    return Err(format!("node {node} skips revision {lost}, and sends {at}"));
                }
                if revisions.contains(&at) && !expected(at).eq(changes) {
                    return Err(format!("node {node} sends other events for {at}: {changes:?}"));
                }
                next = at + 1;
            }
            Received::Progress(at) if at + 1 < next => {
                return Err(format!("node {node} reports progress back to {at}, from {next}"));
            }
            Received::Progress(at) => {
                if let Some(lost) = first_with_events(next, at) {
                    return Err(format!("node {node} promises {at} before it has sent {lost}"));
                }
                next = at + 1;
            }
            // Nothing is compacted.
            Received::Canceled(ref response) => {
                return Err(format!("node {node} cancels the watch: {response}"));
            }
        }
    }
    first_with_events(next, *revisions.end())
        .map_or(Ok(()), |at| Err(format!("it ends before {at}")))
}

/// An acknowledged write is the only event of its revision.
fn contradicts(call: &Call, history: &History<'_>) -> Option<String> {
    let Outcome::Written { at, before } = call.outcome else { return None };
    let expected = Change {
        key: call.key.clone(),
        kind: EventType::Put,
        writer: Some(call.number),
        before: before.map_or(0, |before| before.revision.get().cast_signed()),
    };
    let found = history.get(&at.get().cast_signed()).copied().unwrap_or_default();
    (found != [expected]).then(|| {
        format!("call {} was acknowledged at {at}, whose events are {found:?}", call.number.0)
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raft_core::NodeId;
    use raft_server::kv::state_machine::Revision;

    use super::Received::Progress;
    use super::*;
    use crate::record::{CallNumber, Request};

    /// The call with the number of a revision writes `a` if that is even, and `b` otherwise.
    fn event(at: i64) -> Received {
        let key = if at % 2 == 0 { "a" } else { "b" }.into();
        let writer = Some(CallNumber(at.unsigned_abs()));
        Received::Revision(at, vec![Change { key, kind: EventType::Put, writer, before: 0 }])
    }

    fn watched(prefix: &'static str, received: &[Received]) -> Watched {
        let received = received.iter().map(|received| (NodeId(1), received.clone())).collect();
        Watched { prefix, watches: 1, received }
    }

    /// The violations of a watcher of `a`, beside a correct one of all keys.
    fn found(received: &[Received], calls: &[Call]) -> String {
        let all = [watched("", &[2, 3, 4, 5].map(event)), watched("a", received)];
        violations(&all, &(2..=5), calls).join("\n")
    }

    fn written(number: u64, at: u64) -> Call {
        Call {
            number: CallNumber(number),
            key: "a".into(),
            request: Request::Put,
            begun: Duration::ZERO,
            ended: Some(Duration::ZERO),
            outcome: Outcome::Written { at: Revision(at), before: None },
        }
    }

    #[test]
    fn whole_history_with_exact_progress_is_accepted() {
        let received = [Progress(1), event(2), Progress(2), Progress(3), event(4), Progress(5)];
        assert_eq!(found(&received, &[written(4, 4)]), "");
    }

    #[test]
    fn every_wrong_sequence_of_responses_is_refused() {
        for (received, expected) in [
            (vec![event(4)], "skips revision 2"),
            (vec![event(2)], "ends before 4"),
            (vec![event(2), event(2), event(4)], "repeats or reorders"),
            (vec![event(2), event(4), event(2)], "repeats or reorders"),
            (vec![event(2), event(3), event(4)], "other events for 3"),
            (vec![Received::Revision(2, Vec::new()), event(4)], "other events for 2"),
            (vec![event(2), Progress(4), event(4)], "promises 4 before it has sent 4"),
            (vec![event(2), event(4), Progress(3)], "progress back to 3"),
            (vec![Received::Canceled(String::new())], "cancels"),
        ] {
            let found = found(&received, &[]);
            assert!(found.contains(expected), "{received:?}: {found}");
        }
    }

    #[test]
    fn watchers_that_agree_on_a_wrong_history_are_refused() {
        let all = [watched("", &[event(2), event(4)])];
        assert_eq!(violations(&all, &(2..=4), &[]), ["revision 3 is lost for every watcher"]);
        let found = found(&[event(2), event(4)], &[written(7, 4)]);
        assert!(found.starts_with("call 7 was acknowledged at 4"), "{found}");
    }
}
