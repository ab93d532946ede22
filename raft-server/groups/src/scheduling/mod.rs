//! When each group gets its ticks, and how much memory.

mod announcements;
mod budget;
mod elections;
mod schedule;
mod scheduler;

pub(crate) use schedule::GroupSchedule;
pub(crate) use scheduler::Scheduler;
