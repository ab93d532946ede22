//! Cargo chooses the features of dependencies by the packages that a command selects, and compiles each choice anew.
//! A command that also selects this package makes the choice of the whole workspace:
//! `cargo test -p raft-core -p same-features`. No package depends on it, and it has no code.

fn main() {}
