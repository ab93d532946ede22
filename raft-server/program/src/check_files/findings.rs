//! What a comparison finds.

/// Everything that is wrong with the files.
#[derive(Default)]
pub(super) struct Findings {
    /// With one of these the check fails.
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    /// Adds the warnings that are new: most hold for all nodes.
    pub(super) fn warn(&mut self, warnings: impl IntoIterator<Item = String>) {
        for warning in warnings {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }
}
