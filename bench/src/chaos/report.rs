//! What a run prints at its end.

use std::fs;
use std::path::Path;
use std::time::Duration;

use bench_kit::report::Report;
use bench_kit::row;

use crate::record::{Call, CallNumber, Outcome, Request};
use crate::run::Finished;
use crate::schedule::FaultKind;
use crate::timeline::PastFault;
use crate::verify::Violation;

/// How many violations are printed.
const VIOLATIONS_MAX: usize = 10;
/// How many calls of the same key are printed before and after those of a violation.
const NEIGHBOURS: usize = 15;

/// Prints a row for each kind of fault, and the sums.
pub(crate) fn summary(finished: &Finished, violations: &[Violation]) {
    let written = |call: &Call| match call.outcome {
        Outcome::Written { .. } => call.ended,
        Outcome::Read { .. } | Outcome::Refused | Outcome::Unknown => None,
    };
    let mut writes: Vec<Duration> = finished.calls.iter().filter_map(written).collect();
    writes.sort_unstable();
    let mut report = Report::default();
    report.table("Faults");
    for kind in FaultKind::ALL {
        let faults: Vec<_> = finished.faults.iter().filter(|fault| fault.kind == kind).collect();
        let longest = faults.iter().map(|fault| longest_pause(&writes, fault)).max();
        report.row(row![
            "fault" => kind.to_string(),
            "times" => faults.len(),
            "longest time without a write, s" => longest.unwrap_or_default().as_secs_f64(),
        ]);
    }
    let count =
        |wanted: fn(&Call) -> bool| finished.calls.iter().filter(|call| wanted(call)).count();
    finished.etcd.iter().for_each(|etcd| println!("{}", etcd.summary()));
    println!(
        "{} calls: {} writes, {} reads, {} refused, {} with an unknown outcome; {} snapshots received\n\
         after the faults: a write within {:.1} s, all members agree within {:.1} s\n\
         {} violations, {} lost writes",
        finished.calls.len(),
        writes.len(),
        count(|call| matches!(call.outcome, Outcome::Read { .. })),
        count(|call| call.outcome == Outcome::Refused),
        count(|call| call.outcome == Outcome::Unknown),
        finished.snapshots_received,
        finished.recovery.write.as_secs_f64(),
        finished.recovery.agreement.as_secs_f64(),
        violations.len(),
        violations.iter().filter(|violation| violation.is_lost_write).count(),
    );
}

/// The longest time without a completed write that overlaps with a fault. `writes` are in order.
fn longest_pause(writes: &[Duration], fault: &PastFault) -> Duration {
    let before = writes.partition_point(|at| *at <= fault.begun).saturating_sub(1);
    let pauses = writes[before..].windows(2).take_while(|pair| pair[0] < fault.ended);
    pauses.map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}

/// Prints the first violations, with the calls that surround them. All calls are written to a file.
pub(crate) fn details(
    calls: &[Call],
    violations: &[Violation],
    directory: &Path,
) -> anyhow::Result<()> {
    let all: String = calls.iter().map(|call| line(call) + "\n").collect();
    fs::write(directory.join("calls.txt"), all)?;
    for violation in violations.iter().take(VIOLATIONS_MAX) {
        println!("VIOLATION: {}", violation.text);
    }
    if let Some(Violation { calls: shown, .. }) = violations.iter().find(|v| !v.calls.is_empty()) {
        println!("calls of the keys of the first one, its own with `>`:");
        for call in surrounding(calls, shown) {
            let mark = if shown.contains(&call.number) { '>' } else { ' ' };
            println!("{mark} {}", line(call));
        }
    }
    println!("data, logs, faults.log and calls.txt are in {}", directory.display());
    Ok(())
}

/// These calls, and some before and after them with the same keys.
fn surrounding<'a>(calls: &'a [Call], shown: &[CallNumber]) -> Vec<&'a Call> {
    let mut found = Vec::new();
    for of_violation in calls.iter().filter(|call| shown.contains(&call.number)) {
        let same_key: Vec<&Call> =
            calls.iter().filter(|call| call.key == of_violation.key).collect();
        let place = same_key.partition_point(|call| call.number < of_violation.number);
        let end = same_key.len().min(place + NEIGHBOURS);
        found.extend_from_slice(&same_key[place.saturating_sub(NEIGHBOURS)..end]);
    }
    found.sort_by_key(|call| call.number);
    found.dedup_by_key(|call| call.number);
    found
}

fn line(call: &Call) -> String {
    let Call { number, key, request, begun, ended, outcome } = call;
    let key = String::from_utf8_lossy(key);
    let ended = ended.map_or_else(|| "...".to_owned(), |at| format!("{:.4}", at.as_secs_f64()));
    let request = match request {
        Request::Put => "put".to_owned(),
        Request::PutIf(revision) => format!("put if at {revision}"),
        Request::Get => "get".to_owned(),
    };
    let version = |version: &Option<crate::record::Version>| match version {
        Some(version) => {
            let writer =
                version.writer.map_or_else(|| "?".to_owned(), |writer| writer.0.to_string());
            format!("write {writer} at {}", version.revision)
        }
        None => "none".to_owned(),
    };
    let outcome = match outcome {
        Outcome::Written { at, before } => format!("written at {at} after {}", version(before)),
        Outcome::Read { at, version: seen } => format!("read at {at}: {}", version(seen)),
        Outcome::Refused => "refused".to_owned(),
        Outcome::Unknown => "unknown".to_owned(),
    };
    format!("{:.4}-{ended} call {} {key} {request}: {outcome}", begun.as_secs_f64(), number.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_counts_for_a_fault_that_overlaps_with_it() {
        let writes = [1, 2, 5, 6, 10].map(Duration::from_secs);
        let pause = |begun, ended| {
            let [begun, ended] = [begun, ended].map(Duration::from_secs);
            longest_pause(&writes, &PastFault { kind: FaultKind::Cut, begun, ended }).as_secs()
        };
        assert_eq!(pause(0, 2), 1);
        assert_eq!(pause(0, 3), 3);
        assert_eq!(pause(3, 4), 3);
        assert_eq!(pause(5, 6), 1);
        assert_eq!(pause(4, 9), 4);
        assert_eq!(pause(11, 12), 0);
    }
}
