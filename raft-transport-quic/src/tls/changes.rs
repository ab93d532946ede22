//! Decides when changed files are loaded.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::error::TlsError;

/// What the looks at some files have found.
#[derive(Debug)]
pub(super) struct Changes {
    /// The contents in use.
    used: Fingerprint,
    /// Other contents that the last look has found.
    changed: Option<Fingerprint>,
    /// Why these were refused, once they were.
    refused: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Fingerprint(u64);

impl Changes {
    pub(super) fn since(found: &Result<impl Hash, TlsError>) -> Self {
        Self { used: Fingerprint::of(found), changed: None, refused: None }
    }

    /// Loads contents that two looks have found. Returns `None` if nothing is new, the reason of a refusal included.
    pub(super) fn look<C: Hash>(
        &mut self,
        found: Result<C, TlsError>,
        load: impl FnOnce(C) -> Result<(), TlsError>,
    ) -> Option<Result<(), TlsError>> {
        let fingerprint = Fingerprint::of(&found);
        if fingerprint == self.used {
            (self.changed, self.refused) = (None, None);
            return None;
        }
        if self.changed.replace(fingerprint) != Some(fingerprint) {
            self.refused = None;
            return None;
        }
        let renewed = found.and_then(load);
        match &renewed {
            Ok(()) => self.used = fingerprint,
            Err(error) => {
                let reason = Some(error.to_string());
                if self.refused == reason {
                    return None;
                }
                self.refused = reason;
            }
        }
        Some(renewed)
    }
}

impl Fingerprint {
    fn of(found: &Result<impl Hash, TlsError>) -> Self {
        let mut hasher = DefaultHasher::new();
        found.as_ref().map_err(ToString::to_string).hash(&mut hasher);
        Self(hasher.finish())
    }
}
