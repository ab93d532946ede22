//! Tests of a host of many groups.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

mod sleep_schedules;
