//! Compares every replica with a reference: one state machine that executes the log without any fault.

use std::collections::BinaryHeap;

use bytes::Bytes;

use super::finding::{Broken, Cause, Finding};
use super::ledger::{Entry, Ledger, Moment, Observation, Seen};
use super::panics::is_panic;
use super::standalone::{Specification, Standalone};
use super::subject::Subject;
use super::types::{Request, Types};

struct Reference<'a> {
    types: &'a Types,
    machine: Standalone,
    /// Of the last entry.
    output: Bytes,
}

pub(super) fn check(subject: &Subject, ledger: &Ledger) -> Result<(), Finding> {
    check_variants(subject, ledger)?;
    let failed = |call| move |error: String| Finding::of_machine(call, &error, Moment::NEVER);
    let open = || Standalone::open(&*subject.new).map_err(failed("opening it"));
    let mut reference = Reference { types: &subject.types, machine: open()?, output: Bytes::new() };
    let mut observations: Vec<_> = ledger.observations.iter().collect();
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
    // A node whose captures fail continues without snapshots, and nothing else would notice.
    let state = reference.machine.capture().map_err(failed("taking a snapshot"))?;
    open()?.restore(reference.machine.last(), state).map_err(failed("restoring a snapshot"))
}

impl Reference<'_> {
    fn execute(&mut self, entry: &Entry) -> Result<(), Finding> {
        self.output = self.machine.execute(entry.id, entry.command.as_ref()).map_err(|error| {
            Finding::of_machine(&entry.show(self.types), &error, entry.at)
                .because("a command that fails stops every node. Return a rejection as an output.")
        })?;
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

/// All replicas agree on a variant that has moved, but clients of the other release mean another command. JSON has
/// the names, so it tells how the old program encodes the same command.
fn check_variants(subject: &Subject, ledger: &Ledger) -> Result<(), Finding> {
    let (Some(old), new) = (subject.old.as_ref().map(|it| it.command()), subject.types.command)
    else {
        return Ok(());
    };
    // A hash map has another order in each encoding.
    let sorted = |bytes: &[u8]| BinaryHeap::from(bytes.to_vec()).into_sorted_vec();
    let commands = ledger.calls.iter().filter_map(|call| Some((call.command()?, call.begun)));
    for (command, at) in commands {
        if old.read(&new.write(command)).is_ok_and(|of_old| sorted(&of_old) != sorted(command)) {
            let observed =
                format!("the old program reads {} as {}", new.show(command), old.show(command));
            return Err(Finding::new(Broken::Encoding, observed, at).because(
                "the meaning of an old command has changed, because its variant has moved or has other fields. Only add variants, at the end of an enum.",
            ));
        }
    }
    Ok(())
}
