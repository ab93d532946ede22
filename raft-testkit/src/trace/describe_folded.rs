//! The folded steps of a recording as text.

use super::record::RecordKind;

/// What a [`RecordKind::Folded`] stands for.
pub(super) fn folded(kind: &RecordKind) -> String {
    let RecordKind::Folded { nanos, messages, lost, committed, unusual_steps } = *kind else {
        return String::new();
    };
    // A diagram cuts the end off a long text.
    let counts = [
        (unusual_steps, "other step", "s"),
        (messages, "message", "s"),
        (lost, "lost", ""),
        (committed, "commit", "s"),
    ];
    let counts = counts.iter().filter(|(count, ..)| *count > 0).map(|&(count, what, plural)| {
        format!("{count} {what}{}", if count == 1 { "" } else { plural })
    });
    match counts.collect::<Vec<_>>().join(", ") {
        counts if counts.is_empty() => format!("{} pass", span(nanos)),
        counts => format!("{}: {counts}", span(nanos)),
    }
}

/// A time in a sentence: `412 ms`, `1.6 s`.
pub(crate) fn span(nanos: u64) -> String {
    let seconds = std::time::Duration::from_nanos(nanos).as_secs_f64();
    match nanos / 1_000_000 {
        ..10 => format!("{:.1} ms", seconds * 1000.0),
        millis @ 10..1000 => format!("{millis} ms"),
        1000..120_000 => format!("{seconds:.1} s"),
        120_000..7_200_000 => format!("{:.0} min", seconds / 60.0),
        7_200_000.. => format!("{:.1} h", seconds / 3600.0),
    }
}
