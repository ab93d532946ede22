//! What the build script makes of the interface definitions.
#![allow(
    missing_docs,
    unused_qualifications,
    elided_lifetimes_in_paths,
    clippy::all,
    clippy::pedantic,
    clippy::nursery,
    clippy::restriction,
    reason = "generated code"
)]

pub use raft_server_etcd_client::messages as etcd;

/// The messages, commands and records of a cluster that follows a source.
pub mod follow {
    include!(concat!(env!("OUT_DIR"), "/follow.rs"));
    include!(concat!(env!("OUT_DIR"), "/follow.serde.rs"));
}

/// Messages of [`store`] as release 0.1.1 has them, for the public API.
pub mod released {
    include!(concat!(env!("OUT_DIR"), "/released.rs"));
}

/// Commands of version 3, their outputs and their records.
pub mod store {
    include!(concat!(env!("OUT_DIR"), "/store.rs"));
}
