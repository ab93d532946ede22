//! Whether a leader accepts the commands that followers forward.

/// The embedder's choice, and the core's setting. They differ while disk space is short.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForwardedCommands {
    pub(super) is_wanted: bool,
    pub(super) is_accepted: bool,
}

impl ForwardedCommands {
    pub(super) const fn new(accepts: bool) -> Self {
        Self { is_wanted: accepts, is_accepted: accepts }
    }
}
