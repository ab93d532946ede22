//! Tests of a host of many groups.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

mod admission;
mod backups;
mod cluster;
mod damage;
mod elections;
mod health;
mod histories;
mod leases;
mod life;
mod machine;
mod managed;
mod may_stop;
mod memberships;
mod operating;
mod partial_links;
mod shards;
mod shared_flush;
mod sharing;
mod sleep_schedules;
mod snapshots;
mod space;
mod witnesses;
