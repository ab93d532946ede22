//! Checks of a state machine in real processes, for what a simulation cannot see: missing syncs
//! ([`check_syncs`]), and results that depend on the clock or on random numbers ([`check_clock`]). They need Linux.
//!
//! Call them on the thread of a `#[test]`. Each starts the test program again, which runs that test up to the
//! call. So what the test does before the call must be quick, and the same each time. Earlier checks are not
//! repeated: they return their results at once.

mod child;
mod clock;
mod finding;
mod replica;
mod subject;
mod syncs;
mod traced_run;

pub use clock::check_clock;
pub use finding::Finding;
pub use subject::{Part, Subject};
pub use syncs::check_syncs;
