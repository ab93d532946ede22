//! The parts of a restore and of a recovery, for a program that prepares the stores of a stopped node itself.
//!
//! Most programs need none of them: [`NewCluster::from_backup`](crate::NewCluster::from_backup) restores a backup, and a
//! [`Survivor`](crate::Survivor) makes one. The key-value server uses them, because its store is restored without a second
//! copy, and because it recovers *in place*: the survivors keep their logs.
//!
//! # Recovery in place
//!
//! 1. [`StoppedLog::read`] at each survivor gives its [`Report`].
//! 2. [`StoppedLog::plan`] at each survivor, with the reports of the others, gives a [`Plan`] or an [`Objection`].
//! 3. The program stores the [`RecoveryMark`] of the plan beside the log, and then calls [`StoppedLog::append`].
//!
//! The logs of the survivors continue those of the old members. So the program must keep nodes of different
//! [epochs](RecoveryMark::epoch) apart, by making the epoch a part of their bootstrap fingerprint.

mod plan;
mod report;
mod stopped_log;
mod tail;

pub use crate::bootstrap::first_change;
pub use crate::term_floor::{ClockBehind, TERM_FLOOR_MAX, clock_floor};
pub use plan::{Force, Objection, Part, Plan};
pub use report::{PendingRecovery, Report};
pub use stopped_log::{RecoveryMark, RecoveryRequest, StoppedLog};
pub use tail::LogTail;
