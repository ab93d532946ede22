//! How far the new cluster is behind its source.

use std::collections::VecDeque;
use std::fmt;
use std::time::Instant;

use serde::Serialize;

/// Later revisions count as seen with the last of so many.
const SAMPLES_MAX: usize = 100_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Lag {
    source_revision: i64,
    revision: i64,
    lag_revisions: i64,
    /// Since the oldest revision that is missing was first seen.
    lag_seconds: u64,
    /// 0 before the first comparison.
    compared_revision: i64,
}

/// When the source was seen at revisions that the new cluster lacks.
#[derive(Default, Debug)]
pub(super) struct Samples(VecDeque<(i64, Instant)>);

impl Samples {
    /// The revision of the source was read first.
    pub(super) fn add(
        &mut self,
        now: Instant,
        of_source: i64,
        revision: i64,
        compared: i64,
    ) -> Lag {
        if self.0.len() < SAMPLES_MAX {
            self.0.push_back((of_source, now));
        }
        self.0.retain(|(seen, _)| *seen > revision);
        let source_revision = of_source.max(revision);
        Lag {
            source_revision,
            revision,
            lag_revisions: source_revision - revision,
            lag_seconds: self.0.front().map_or(0, |(_, at)| now.duration_since(*at).as_secs()),
            compared_revision: compared,
        }
    }
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { source_revision, revision, lag_revisions, lag_seconds, .. } = self;
        write!(f, "revision {revision} of {source_revision}: ")?;
        write!(f, "{lag_revisions} revisions and {lag_seconds} s behind, ")?;
        match self.compared_revision {
            0 => f.write_str("not compared yet"),
            compared => write!(f, "compared up to {compared}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn lag_is_the_age_of_the_oldest_revision_that_is_missing() {
        let (mut samples, begin) = (Samples::default(), Instant::now());
        let lags = [(0, 10, 2), (3, 20, 9), (5, 30, 10), (6, 30, 31)].map(|(at, source, own)| {
            let lag = samples.add(begin + Duration::from_secs(at), source, own, 0);
            (lag.lag_revisions, lag.lag_seconds)
        });
        assert_eq!(lags, [(8, 0), (11, 3), (20, 2), (0, 0)]);
    }
}
