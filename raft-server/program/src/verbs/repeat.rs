//! Long commands that begin again after an interruption.

use raft_server_operations::terminal::stderr::note;

use super::outcome::VerbError;

/// How often a command begins in all.
const ATTEMPTS: u32 = 3;

/// Carries out a command, and begins again if `interruption` has a description of its error.
pub async fn repeat<T>(
    interruption: impl Fn(&VerbError) -> Option<String>,
    attempt: impl AsyncFn() -> Result<T, VerbError>,
) -> Result<T, VerbError> {
    for _ in 1..ATTEMPTS {
        let ended = attempt().await;
        match ended.as_ref().err().and_then(&interruption) {
            Some(reason) => note(format_args!("{reason}; the command begins again")),
            None => return ended,
        }
    }
    attempt().await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// A process that is paused again and again must end some time.
    #[test]
    fn interrupted_command_begins_again_a_few_times() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let interruption = |error: &VerbError| {
            matches!(error, VerbError::Interrupted(_)).then(|| error.to_string())
        };
        for (failures, expected) in [(0, 1), (2, 3), (9, 3)] {
            for is_interruption in [true, false] {
                let begun = Cell::new(0);
                let attempt = async || {
                    begun.set(begun.get() + 1);
                    match begun.get() <= failures {
                        true if is_interruption => Err(VerbError::Interrupted("lost".to_owned())),
                        true => Err(VerbError::NoResponse),
                        false => Ok(()),
                    }
                };
                let ended = runtime.block_on(repeat(interruption, attempt));
                let expected = if is_interruption { expected } else { 1 };
                assert_eq!((begun.get(), ended.is_ok()), (expected, failures < expected));
            }
        }
    }
}
