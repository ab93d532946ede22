//! `Node` and `NodeHandle`, over in-memory ports.

mod batches;
mod cluster;
mod disk;
mod explain;
mod failures;
mod forwarding;
mod leadership;
mod lifecycle;
mod machine;
mod membership;
mod reads;
mod requests;
mod retries;
mod settings;
mod snapshot_life;
mod snapshot_store;
mod snapshots;
mod snapshots_under_load;
mod status;
mod superseded_leader;
mod threads;
mod transfer;
mod typed;
