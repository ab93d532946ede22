//! The name of the running program, for advice that names its commands, and the version that it declares.

use std::fmt;
use std::sync::OnceLock;

/// Displays as `raft-server`, unless it was [set](ProgramName::set).
pub static PROGRAM: ProgramName = ProgramName(OnceLock::new(), OnceLock::new());

/// The type of [`PROGRAM`].
#[derive(Debug)]
pub struct ProgramName(OnceLock<&'static str>, OnceLock<&'static str>);

impl ProgramName {
    /// Only the first call has an effect.
    pub fn set(&self, name: &'static str) {
        self.0.get_or_init(|| name);
    }

    /// The name, if it was set.
    pub fn chosen(&self) -> Option<&'static str> {
        self.0.get().copied()
    }

    /// Only the first call has an effect.
    pub fn set_version(&self, version: &'static str) {
        self.1.get_or_init(|| version);
    }

    /// The version of a program that is built on this library, if it was set.
    pub fn version(&self) -> Option<&'static str> {
        self.1.get().copied()
    }

    /// Puts the name into a text of this library that names `raft-server`.
    pub fn named_in(&self, text: &str) -> String {
        text.replace("raft-server", &self.to_string())
    }
}

impl fmt::Display for ProgramName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.0.get().unwrap_or(&"raft-server"))
    }
}
