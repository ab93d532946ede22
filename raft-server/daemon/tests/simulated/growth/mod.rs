//! The work and the memory of a request must not grow with the product of two of its sizes.
//!
//! Every kind of request runs in a cluster with keys, history, watches, leases, waiters and slow clients, and again in
//! one with ten times as many of each. A sum of sizes then costs ten times as much, and a product a hundred times.
//! Each case states its [`Growth`]. Its name begins with the kinds of requests that it makes.

mod auth;
mod cluster;
mod elections;
mod keys;
mod kinds;
mod leases;
mod meter;
mod native;
mod watches;
mod world;

use std::hint::black_box;

use raft_server_store::etcd_types::etcd::RangeRequest;

use self::meter::{Comparison, Growth};
use self::world::{World, compare};

#[test]
fn every_kind_of_request_has_a_case_and_grows_as_that_states() {
    let cases = compare(async |world| {
        let _slow_clients = world.populate().await;
        // The waiters stay for the other cases.
        Box::pin(elections::cases(world)).await;
        Box::pin(keys::cases(world)).await;
        Box::pin(watches::cases(world)).await;
        Box::pin(leases::cases(world)).await;
        Box::pin(native::cases(world)).await;
        Box::pin(cluster::cases(world)).await;
        Box::pin(auth::cases(world)).await;
    });
    cases.iter().for_each(|case| println!("{case}"));
    let exceeding = cases.iter().filter(|case| !case.exceeded().is_empty());
    let exceeding: Vec<_> = exceeding.map(Comparison::to_string).collect();
    assert!(exceeding.is_empty(), "these grow too much:\n{}", exceeding.join("\n"));
    let names: Vec<_> = cases.iter().map(|case| case.name).collect();
    assert_eq!(kinds::missing(&names), [""; 0], "these have no case");
}

/// Each measure must see a product by itself, beside what the cluster does anyway.
#[test]
fn products_are_refused() {
    let cases = compare(async |world: &World<'_>| {
        let (scale, squared) = (world.scale, world.scale * world.scale);
        let allocate = |bytes| drop(black_box(Vec::<u8>::with_capacity(bytes)));
        world.write("k", scale, 0).await;
        let sum = async |_| (0..1_000 * scale).for_each(|_| allocate(100));
        world.repeat(Growth::Linear, "sum", sum).await;
        world.repeat(Growth::Constant, "sum that is said to be constant", sum).await;
        let small = async |_| (0..200 * squared).for_each(|_| allocate(1));
        world.repeat(Growth::Linear, "small allocations", small).await;
        let large = async |_| (0..scale).for_each(|_| allocate(10_000 * scale));
        world.repeat(Growth::Linear, "large allocations", large).await;
        let kept = async |_| {
            (0..100).for_each(|_| allocate(10_000));
            allocate(10_000 * squared);
        };
        world.repeat(Growth::Linear, "memory", kept).await;
        let scans = async |_| {
            for _ in 0..3 * scale {
                world.range(RangeRequest { max_mod_revision: 1, ..keys::prefix("k") }).await;
            }
        };
        world.repeat(Growth::Linear, "scans", scans).await;
    });
    let exceeded: Vec<_> = cases.iter().map(|case| case.exceeded().join(", ")).collect();
    assert_eq!(exceeded, ["", "allocations, bytes", "allocations", "bytes", "peak", "steps"]);
}
