//! When each group gets its ticks, and how much memory.

mod announcements;
mod budget;
mod elections;
mod mode;
mod origin;
mod schedule;
mod scheduler;
mod support;

pub(crate) use schedule::GroupSchedule;
pub(crate) use scheduler::Scheduler;
