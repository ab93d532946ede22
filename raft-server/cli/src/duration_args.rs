//! Flags whose value is a duration.

use std::time::Duration;

use raft_core::durations::{self, FORMS};

/// For a flag at which a number without a unit is seconds.
pub(crate) fn seconds_or_time(text: &str) -> Result<Duration, String> {
    durations::parse_or_seconds(text).ok_or_else(|| format!("write seconds, or {FORMS}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::command::Cli;

    /// Each flag with what it makes of `108`; `None` if it needs a unit.
    const FLAGS: &[(&str, Option<&str>)] = &[
        ("serve --election-timeout", None),
        ("serve --auto-compaction-retention", Some("Number(108)")),
        ("init --valid-for", None),
        ("cert ca --valid-for", None),
        ("cert renew a.pem --valid-for", None),
        ("bench --duration", None),
        ("get a --staleness-max", None),
        ("log-level debug --for", None),
        ("get a --timeout", Some("108.0")),
        ("lease grant", Some("108s")),
        ("lock a --ttl", Some("108s")),
        ("lock a --wait", Some("108s")),
        ("members promote 4 --wait", Some("108s")),
        ("status --watch", Some("108s")),
        ("top --interval", Some("108s")),
    ];

    /// The parsed command line in its `Debug` form, or the error.
    fn parsed(flag: &str, value: &str) -> Result<String, String> {
        let arguments = ["raft-server"].into_iter().chain(flag.split(' ')).chain([value]);
        Cli::try_parse_from(arguments).map(|it| format!("{it:?}")).map_err(|it| it.to_string())
    }

    #[test]
    fn every_flag_takes_every_form() {
        let sums = ["1m48s", " 1 min 48 s ", "+1.8m", ".03h", "0.00125d"];
        let small = ["108000ms", "108000000us", "108000000\u{b5}s", "108000000000ns"];
        for (flag, _) in FLAGS {
            let expected = parsed(flag, "108s").unwrap();
            assert!(expected.contains("108s") || expected.contains("108.0"), "{expected}");
            for form in sums.into_iter().chain(small) {
                assert_eq!(parsed(flag, form).as_ref(), Ok(&expected), "{flag} {form}");
            }
        }
    }

    #[test]
    fn each_flag_has_its_own_meaning_for_a_number_without_a_unit() {
        for (flag, meaning) in FLAGS {
            match (parsed(flag, "108"), meaning) {
                (Ok(found), Some(meaning)) => assert!(found.contains(meaning), "{flag}: {found}"),
                (Err(error), None) => assert!(error.contains(FORMS), "{flag}: {error}"),
                (found, _) => panic!("{flag}: {found:?}"),
            }
        }
    }

    #[test]
    fn every_flag_refuses_other_texts_with_the_forms_that_it_takes() {
        for (flag, _) in FLAGS {
            for wrong in ["", "soon", "1h2", "1y", "999999999999999999d"] {
                let error = parsed(flag, wrong).expect_err(flag);
                assert!(error.contains(FORMS), "{flag} {wrong}: {error}");
            }
        }
    }
}
