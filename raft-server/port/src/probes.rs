//! The pages `/health`, `/livez` and `/readyz` with their checks, for the HTTP port and the port for clients of etcd.

use serde_json::json;

/// The names of etcd's alarms.
pub const ALL_ALARMS: [&str; 2] = ["NOSPACE", "CORRUPT"];
const LIVE: [Check; 1] = [Check::Live];
/// In the order in which their reasons are of use.
const READY: [Check; 4] =
    [Check::DataCorruption, Check::LinearizableRead, Check::SerializableRead, Check::NonLearner];

/// One thing that a probe asks of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Check {
    /// A restart would not help.
    Live,
    /// The alarm `CORRUPT` is not raised.
    DataCorruption,
    /// It can learn what is committed, and apply that.
    LinearizableRead,
    /// It can read its state.
    SerializableRead,
    /// It is no learner.
    NonLearner,
    /// It has no alarm, and can read.
    Health {
        /// Whether it needs no leader.
        is_serializable: bool,
        /// Whether `NOSPACE` and `CORRUPT` do not count.
        excludes: [bool; 2],
    },
}

/// A request for one of the pages.
#[derive(Clone, Debug)]
pub struct Probe {
    checks: Vec<Check>,
    is_verbose: bool,
    is_strict: bool,
    /// Whether the path names the check.
    is_single: bool,
}

impl Check {
    const fn name(self) -> &'static str {
        match self {
            Self::Live | Self::SerializableRead => "serializable_read",
            Self::DataCorruption => "data_corruption",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::Health { .. } => "health",
        }
    }
}

impl Probe {
    /// Whether there is such a page.
    #[must_use]
    pub fn exists(path: &str) -> bool {
        Self::of(path, "", false).is_some()
    }

    /// `None` if there is no such page. `is_strict` is [`ServiceOptions::is_readiness_strict`].
    ///
    /// [`ServiceOptions::is_readiness_strict`]: crate::options::ServiceOptions::is_readiness_strict
    #[must_use]
    pub fn of(path: &str, query: &str, is_strict: bool) -> Option<Self> {
        let pairs = || query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let excludes = |name: &str| pairs().any(|pair| pair == ("exclude", name));
        let path = path.strip_prefix('/')?;
        let (page, name) = path.split_once('/').map_or((path, None), |it| (it.0, Some(it.1)));
        let mut checks = match page {
            "livez" => LIVE.to_vec(),
            "readyz" => READY.to_vec(),
            "health" if name.is_none() => {
                let is_serializable = pairs().any(|pair| pair == ("serializable", "true"));
                vec![Check::Health { is_serializable, excludes: ALL_ALARMS.map(excludes) }]
            }
            _ => return None,
        };
        match name {
            Some(name) => checks = vec![checks.into_iter().find(|check| check.name() == name)?],
            None if page == "health" => {}
            // A learner serves every call.
            None => {
                checks.retain(|it| !excludes(it.name()) && (is_strict || *it != Check::NonLearner))
            }
        }
        let (is_verbose, is_single) = (pairs().any(|(key, _)| key == "verbose"), name.is_some());
        Some(Self { checks, is_verbose, is_strict: is_strict || is_single, is_single })
    }

    /// Whether each check has to be all that it is with etcd.
    #[must_use]
    pub const fn is_strict(&self) -> bool {
        self.is_strict
    }

    /// Runs the checks, and returns the text of the page.
    ///
    /// # Errors
    /// The text of the page, if a check fails.
    pub async fn respond<F: Future<Output = Result<(), String>>>(
        &self,
        run: impl Fn(Check) -> F,
    ) -> Result<String, String> {
        let (mut lines, mut has_failed) = (String::new(), false);
        for check in self.checks.iter().copied() {
            match (run(check).await, check) {
                (Ok(()), Check::Health { .. }) => return Ok(health(true, "")),
                (Err(reason), Check::Health { .. }) => return Err(health(false, &reason)),
                (Ok(()), _) if self.is_verbose => lines += &format!("[+]{} ok\n", check.name()),
                (Ok(()), _) => {}
                (Err(reason), _) if self.is_verbose || self.is_single => {
                    lines += &format!("[-]{} failed: {reason}\n", check.name());
                    has_failed = true;
                }
                (Err(reason), _) => return Err(reason + "\n"),
            }
        }
        if has_failed { Err(lines) } else { Ok(lines + "ok\n") }
    }
}

fn health(is_healthy: bool, reason: &str) -> String {
    json!({ "health": is_healthy.to_string(), "reason": reason }).to_string()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// The page of a member at which one check fails.
    fn page(target: &str, is_strict: bool, failing: Check) -> Result<String, String> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let run =
            |it| std::future::ready(if it == failing { Err("no".to_owned()) } else { Ok(()) });
        Probe::of(path, query, is_strict).unwrap().respond(run).now_or_never().unwrap()
    }

    #[test]
    fn checks_are_listed_excluded_and_asked_alone() {
        let listed = "[-]data_corruption failed: no\n[+]serializable_read ok\n";
        for (target, expected) in [
            ("/readyz", Err("no\n")),
            ("/readyz?exclude=other&exclude=data_corruption", Ok("ok\n")),
            ("/readyz?verbose=1&exclude=linearizable_read", Err(listed)),
            (
                "/readyz/data_corruption?exclude=data_corruption",
                Err("[-]data_corruption failed: no\n"),
            ),
            ("/readyz/linearizable_read", Ok("ok\n")),
            ("/livez?verbose", Ok("[+]serializable_read ok\nok\n")),
        ] {
            let found = page(target, false, Check::DataCorruption);
            assert_eq!(found.as_deref().map_err(String::as_str), expected, "{target}");
        }
        for path in ["/livez/", "/livez/non_learner", "/health/health", "/readyzz", "readyz", ""] {
            assert!(!Probe::exists(path), "{path}");
        }
    }

    #[test]
    fn learner_is_ready_unless_readiness_is_strict() {
        let is_ready = |target, is_strict| page(target, is_strict, Check::NonLearner).is_ok();
        assert_eq!([is_ready("/readyz", false), is_ready("/readyz", true)], [true, false]);
        assert!(!is_ready("/readyz/non_learner", false));
    }
}
