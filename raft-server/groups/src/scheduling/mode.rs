//! Whether a group gets its ticks.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mode {
    Awake,
    /// It is idle and has support, which outlasts the next request.
    Resting,
    /// It is idle without support. The next request ends the watch over it.
    Asleep,
    /// It waits for a place among the elections of the host.
    Queued,
    /// It has one.
    Campaigning,
}
