//! Compares every replica with a reference: one state machine that executes the log without any fault.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_server_node::typed::Context;

use super::finding::{Broken, Cause, Finding};
use super::ledger::{Call, Entry, Ledger, Moment, Observation, QUIET_TIME, Seen};
use super::panics::is_panic;
use super::standalone::{Specification, Standalone};
use super::subject::Subject;
use super::types::{Outcome, Request, Types};

struct Reference<'a> {
    types: &'a Types,
    machine: Standalone,
    /// Of the last entry.
    output: Bytes,
    /// The queries whose answers a migration must keep.
    kept: Vec<Bytes>,
    /// The queries whose topics are checked.
    probes: Vec<Bytes>,
    /// For each followed query, its answers since the quiet end of the run began.
    late_answers: BTreeMap<Bytes, Vec<Outcome>>,
    quiet: Moment,
}

pub(super) fn check(subject: &Subject, ledger: &Ledger) -> Result<(), Finding> {
    let old = subject.old.as_ref().map(|release| release.types());
    old.iter().try_for_each(|old| check_encodings(old, &subject.types, ledger))?;
    // Only nodes with the new program can answer a new query.
    let is_too_new = |seen: &Seen| matches!((seen, &old), (Seen::Result(Request::Query(it), Err(_)), Some(old)) if (old.query.debug)(it).is_none());
    let failed = |call| move |error: String| Finding::of_machine(call, &error, Moment::NEVER);
    let open = || Standalone::open(&*subject.new).map_err(failed("opening it"));
    let is_kept = |query: &Bytes| {
        subject.migration_keeps_answers && old.is_some_and(|it| (it.query.debug)(query).is_some())
    };
    let kept = ledger.probes().into_iter().filter(is_kept).collect();
    let mut reference = Reference {
        types: &subject.types,
        machine: open()?,
        output: Bytes::new(),
        kept,
        probes: ledger.probes(),
        late_answers: ledger.followed.keys().map(|query| (query.clone(), Vec::new())).collect(),
        quiet: ledger.quiet.unwrap_or(Moment::NEVER),
    };
    let mut observations: Vec<_> =
        ledger.observations.iter().filter(|it| !is_too_new(&it.seen)).collect();
    observations.sort_by_key(|it| it.index);
    // A result tells the reader more than a digest, so the comparison continues.
    let mut of_digests = Ok(());
    let mut log = ledger.log.values().peekable();
    for observation in observations {
        while let Some(entry) = log.next_if(|it| it.id.index <= observation.index) {
            reference.execute(entry)?;
        }
        match reference.compare(observation) {
            Err(finding) if finding.rule == Broken::Digests => {
                of_digests = of_digests.and(Err(finding))
            }
            verdict => verdict?,
        }
    }
    of_digests?;
    log.try_for_each(|entry| reference.execute(entry))?;
    reference.check_quiet_end(ledger)?;
    // Before the switch, a new query is refused.
    if old.is_none() || ledger.log.values().any(Entry::is_planned_switch) {
        reference.check_last_reads(ledger, subject.model.is_some())?;
    }
    // A node whose captures fail continues without snapshots, and nothing else would notice.
    let state = reference.machine.capture().map_err(failed("taking a snapshot"))?;
    let mut restored = open()?;
    restored.restore(reference.machine.last(), state).map_err(failed("restoring a snapshot"))?;
    if !subject.new.is_on_disk() {
        return Ok(());
    }
    [&reference.machine, &restored]
        .into_iter()
        .try_for_each(Standalone::check_files_of_node)
        .map_err(failed("its directory"))?;
    restored.check_truncated_restore(&*subject.new).map_err(failed("restoring a snapshot"))
}

impl Reference<'_> {
    fn execute(&mut self, entry: &Entry) -> Result<(), Finding> {
        if entry.at > self.quiet {
            self.note_late_answers();
        }
        let topics =
            self.probes.iter().filter_map(|it| Some((it.clone(), self.machine.topic(it)?)));
        let topics = Vec::from_iter(topics.filter(|_| entry.context.is_some()));
        let answers = Vec::from_iter(topics.iter().map(|(query, _)| self.machine.answer(query)));
        let kept = if entry.is_planned_switch() { &self.kept[..] } else { &[] };
        let earlier: Vec<_> = kept.iter().map(|query| self.machine.answer(query)).collect();
        self.output = self.machine.execute(entry.work()).map_err(|error| {
            Finding::of_machine(&entry.show(self.types), &error, entry.at)
                .because("a command that fails stops every node. Return a rejection as an output.")
        })?;
        for (query, before) in kept.iter().zip(earlier).filter(|(_, before)| before.is_ok()) {
            let after = self.machine.answer(query);
            if !self.types.answer.agree(&before, &after) {
                let ([before, after], query) =
                    (self.types.answer.contrast(&before, &after), self.types.query.show(query));
                let observed = format!(
                    "query {query} returns\n  {before} before the switch, and\n  {after} after it"
                );
                return Err(Finding::new(Broken::Migration, observed, entry.at).because("the migration loses or alters data. If that is intended, call `migration_changes_answers`."));
            }
        }
        for ((query, topic), before) in topics.iter().zip(answers) {
            if !self.machine.has_notified(*topic)
                && !self.types.answer.agree(&before, &self.machine.answer(query))
            {
                let (entry_text, query) = (entry.show(self.types), self.types.query.show(query));
                let observed = format!("{entry_text} changes the answer to query {query}");
                return Err(Finding::new(Broken::Topic, observed, entry.at).because(
                    "followers of this query would not be woken. Call `notify` with a topic that is made of the same type and value as in `topic`.",
                ));
            }
        }
        Ok(())
    }

    fn note_late_answers(&mut self) {
        for (query, answers) in &mut self.late_answers {
            answers.push(self.machine.answer(query));
        }
    }

    /// Without faults, timers fire and followers get the newest answer, well within the quiet end of a run.
    fn check_quiet_end(&mut self, ledger: &Ledger) -> Result<(), Finding> {
        let Some(quiet) = ledger.quiet else { return Ok(()) };
        let broken =
            |rule: &str, observed| Finding::new(Broken::Run(rule.into()), observed, Moment::NEVER);
        let contexts =
            ledger.log.values().filter(|it| it.at < quiet).filter_map(|it| it.context.as_ref());
        let time = contexts.map(Context::time).max().unwrap_or_default();
        let next = self
            .machine
            .next_deadline()
            .map_err(|it| Finding::of_machine("`next_timer`", &it, Moment::NEVER))?;
        if let Some(deadline) = next.filter(|&it| it <= time + QUIET_TIME / 2) {
            let observed = format!(
                "a timer for {deadline:?} is still pending {QUIET_TIME:?} after the time {time:?}"
            );
            return Err(broken("a timer that is due fires", observed)
                .because("`on_timers` leaves a timer that `next_timer` returns."));
        }
        self.note_late_answers();
        for (query, last) in &ledger.followed {
            let (last, answers) = (Ok(last.clone()), &self.late_answers[query]);
            if !answers.iter().any(|it| it.is_err() || self.types.answer.agree(it, &last)) {
                let [last, newest] = self.types.answer.contrast(&last, &answers[0]);
                let observed = format!(
                    "the follower of query {} stays at\n  {last}, and not\n  {newest}",
                    self.types.query.show(query)
                );
                return Err(broken("a follower gets the newest answer", observed));
            }
        }
        Ok(())
    }

    /// A query that fails is no part of a history. But after the faults it must not fail if the specification answers it.
    fn check_last_reads(&mut self, ledger: &Ledger, answers_all: bool) -> Result<(), Finding> {
        let settled = ledger.log.values().next_back().map(|entry| entry.at).unwrap_or_default();
        let is_last =
            |call: &&Call| !call.is_planned && call.begun > settled && call.ended != Moment::NEVER;
        for call in ledger.calls.iter().filter(is_last) {
            if let (Request::Query(query), Err(error)) = (&call.request, &call.outcome)
                && (answers_all || self.machine.answer(query).is_ok())
            {
                return Err(Finding::of_machine(
                    &self.types.show(&call.request),
                    error,
                    call.ended,
                ));
            }
        }
        Ok(())
    }

    fn compare(
        &mut self,
        &Observation { node, index, at, ref seen }: &Observation,
    ) -> Result<(), Finding> {
        self.machine.flush(index).map_err(|error| Finding::of_machine("a commit", &error, at))?;
        let observed = match seen {
            Seen::Opened | Seen::Restored => return Ok(()),
            Seen::Digest(digest) => {
                let own = self
                    .machine
                    .digest()
                    .map_err(|error| Finding::of_machine("its digest", &error, at))?;
                if own.is_none_or(|own| own.version != digest.version || own == *digest) {
                    return Ok(());
                }
                format!(
                    "at entry {index}, node {node} has another state than a replica without faults: their digests differ"
                )
            }
            Seen::Result(request, result) => {
                let (form, shown) = (self.types.result_of(request), || self.types.show(request));
                let expected = match request {
                    Request::Command(_) => Ok(self.output.clone()),
                    Request::Query(query) => self.machine.answer(query),
                };
                match &expected {
                    Err(error) if is_panic(error) => {
                        return Err(Finding::of_machine(&shown(), error, at));
                    }
                    Ok(bytes) if (form.debug)(bytes).is_none() => {
                        let observed = format!("{} returns {}", shown(), form.show(bytes));
                        return Err(Finding::new(Broken::Encoding, observed, at).because(
                            "the type differs between two versions, or has serde's `untagged`, `tag`, `flatten` or `skip_serializing_if`.",
                        ));
                    }
                    Ok(_) | Err(_) if form.agree(result, &expected) => return Ok(()),
                    Ok(_) | Err(_) => {}
                }
                let [result, expected] = form.contrast(result, &expected);
                format!(
                    "at entry {index}, {} returns\n  {result} at node {node}, and\n  {expected} at a replica without faults",
                    shown()
                )
            }
        };
        let rule = if matches!(seen, Seen::Digest(_)) { Broken::Digests } else { Broken::Results };
        Err(Finding { rule, observed, at, cause: Cause::OfReplica(node, index) })
    }
}

/// All replicas agree on a variant or a field that has moved, but clients of the other release mean something else.
fn check_encodings(old: &Types, new: &Types, ledger: &Ledger) -> Result<(), Finding> {
    for call in &ledger.calls {
        let request = match &call.request {
            Request::Command(it) => (old.command, new.command, it),
            Request::Query(it) => (old.query, new.query, it),
        };
        let result = call
            .outcome
            .iter()
            .map(|it| (old.result_of(&call.request), new.result_of(&call.request), it));
        if let Some((old, new, bytes)) =
            [request].into_iter().chain(result).find(|(old, new, it)| old.misreads(new, it))
        {
            let observed =
                format!("the old program reads {} as {}", new.show(bytes), old.show(bytes));
            return Err(Finding::new(Broken::Encoding, observed, call.begun).because(
                "the meaning of an old value has changed, because its variant has moved or has other fields. \
                 Only add variants, at the end of an enum.",
            ));
        }
        let (is_old, form) = ((request.0.debug)(request.2).is_some(), old.result_of(&call.request));
        if let Some(result) =
            call.outcome.as_ref().ok().filter(|it| is_old && (form.debug)(it).is_none())
        {
            let (asked, result) =
                (new.show(&call.request), new.result_of(&call.request).show(result));
            let observed = format!(
                "{asked} returns {result}, which a client of the old program cannot decode"
            );
            return Err(Finding::new(Broken::Encoding, observed, call.ended).because(
                "an old request has a new kind of result. Return new variants only for new requests.",
            ));
        }
    }
    Ok(())
}
