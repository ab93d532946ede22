//! Requests and responses of etcd's API, generated from `proto/etcd.proto`.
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

include!(concat!(env!("OUT_DIR"), "/etcd.rs"));
include!(concat!(env!("OUT_DIR"), "/etcd.serde.rs"));
