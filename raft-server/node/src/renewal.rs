//! Loads renewed certificates while the node runs, and warns before they expire.

use std::time::{Duration, SystemTime};

use raft_transport_quic::tls::{TcpLoader, TlsError, TlsLoader};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::server::certificates";

/// The time between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which the same warning is logged again.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// What [`renew_certificates`] calls: a [`TlsLoader`], a [`TcpLoader`], or a wrapper around one.
pub trait CertificateLoader: Send + 'static {
    /// As [`TlsLoader::look`]. Called on a thread that may block.
    fn load_changes(&mut self) -> Option<Result<(), TlsError>>;

    /// The warning about a certificate that expires soon, if there is one.
    fn expiry_warning(&self, now: SystemTime) -> Option<String>;
}

impl CertificateLoader for TlsLoader {
    fn load_changes(&mut self) -> Option<Result<(), TlsError>> {
        self.look()
    }

    fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        self.identity().expiry_warning(now)
    }
}

impl CertificateLoader for TcpLoader {
    fn load_changes(&mut self) -> Option<Result<(), TlsError>> {
        self.look()
    }

    fn expiry_warning(&self, now: SystemTime) -> Option<String> {
        self.certificate().expiry_warning(now)
    }
}

/// Loads a certificate again whenever its files have changed, until the future is dropped. Logs the result, and warns before
/// the certificate expires. Needs the feature `quic`. [`Node::over_quic_with`](crate::Node::over_quic_with) does this by itself.
///
/// # Panics
/// Outside of a Tokio runtime with timers.
pub async fn renew_certificates(mut loader: impl CertificateLoader) {
    let mut looks = interval(LOOK_INTERVAL);
    // Two looks are to find the same files a second apart, also after a pause of the process.
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut warnings = Warnings::default();
    loop {
        looks.tick().await;
        // A file on a network may take its time.
        let looked = spawn_blocking(move || {
            let renewed = loader.load_changes();
            (loader, renewed)
        });
        // It does not panic, and is aborted only when the runtime ends.
        let Ok((same, renewed)) = looked.await else { return };
        loader = same;
        match renewed {
            Some(Ok(())) => tracing::info!(target: TARGET, "loaded the renewed certificates"),
            Some(Err(error)) => tracing::error!(
                target: TARGET, "the changed files of the certificates cannot be used, and the earlier ones stay in use: \
                 {error}"
            ),
            None => {}
        }
        let found = loader.expiry_warning(SystemTime::now());
        if let Some(warning) = warnings.due(found, Instant::now()) {
            tracing::warn!(target: TARGET, "{warning}");
        }
    }
}

/// The warning that was logged last, and when.
#[derive(Default)]
struct Warnings(Option<(String, Instant)>);

impl Warnings {
    /// The present warning, if it is to be logged now.
    fn due(&mut self, found: Option<String>, now: Instant) -> Option<String> {
        let is_logged = |(last, at): &(String, Instant)| {
            found.as_ref() == Some(last) && now < *at + WARNING_INTERVAL
        };
        if self.0.as_ref().is_some_and(is_logged) {
            return None;
        }
        self.0 = found.clone().map(|warning| (warning, now));
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_is_logged_when_it_changes_and_once_a_day() {
        let mut warnings = Warnings::default();
        let start = Instant::now();
        let mut due = |text: &str, seconds| {
            let found = Some(text.to_owned()).filter(|text| !text.is_empty());
            warnings.due(found, start + Duration::from_secs(seconds)).is_some()
        };
        assert!(!due("", 0));
        assert_eq!([due("expires", 1), due("expires", 2), due("expired", 3)], [true, false, true]);
        assert_eq!([due("expired", 86_402), due("expired", 86_403)], [false, true]);
        assert_eq!([due("", 86_404), due("expires", 86_405)], [false, true], "it was renewed");
    }
}
