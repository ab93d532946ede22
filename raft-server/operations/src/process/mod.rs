//! The process as the system sees it: exit codes, signals and notifications for systemd.

pub mod exit;
pub mod signals;
pub mod supervisor;
