//! How a mistake was found.

/// The first run that has violated a rule.
pub(crate) struct Found {
    pub(crate) rule: String,
    pub(crate) seed: u64,
    /// Of all runs until then; `None` if they are not counted.
    pub(crate) events: Option<u64>,
    pub(crate) cpu_seconds: f64,
}
