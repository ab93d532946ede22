//! Rules for the repository itself that no compiler or linter checks. `make tidy` runs them.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[cfg(target_os = "linux")]
mod acceptance;
mod checks;
mod cycles;
mod dependency_lines;
mod documents;
mod log_targets;
mod log_text;
mod packages;
#[cfg(target_os = "linux")]
mod scripts;
mod skips;
mod sources;
mod words;
