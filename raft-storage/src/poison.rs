//! Stores that refuse all calls after an error.

use std::error::Error;
use std::path::Path;
use std::sync::OnceLock;

use raft_core::ports::StoreError;

use crate::data_directory::shown;
use crate::error::space_advice;

/// The error after which a store refuses all calls: it is unknown what is on disk then.
#[derive(Debug, Default)]
pub(crate) struct Poison(OnceLock<String>);

impl Poison {
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        match self.0.get() {
            Some(reason) => Err(StoreError::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    /// After an error, makes the store in this directory refuse all further calls.
    pub(crate) fn on_error<T>(
        &self,
        directory: &Path,
        outcome: Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if let Err(error) = &outcome {
            let reason = format!("{}: {}", shown(directory).display(), describe(error));
            tracing::error!(%reason, "the log store stops{}", space_advice(&reason));
            self.0.get_or_init(|| reason);
        }
        outcome
    }
}

/// An error with its source, which operators need.
fn describe(error: &StoreError) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_later_error_names_the_first_one_with_its_source() {
        let poison = Poison::default();
        poison.check().unwrap();
        for source in ["full", "gone"] {
            let error = StoreError::Io { operation: "writing".to_owned(), source: source.into() };
            poison.on_error(Path::new("log"), Err::<(), _>(error)).unwrap_err();
        }
        let error = poison.check().unwrap_err().to_string();
        assert!(error.ends_with(": log: writing failed: full"), "{error}");
    }
}
