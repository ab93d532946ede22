//! The tests that the tutorials show, and tests that follow the pages.

#![allow(clippy::unwrap_used, reason = "tests")]

mod pages;

#[allow(dead_code, clippy::print_stdout, reason = "only the test of the program runs here")]
mod counter {
    include!(concat!(env!("OUT_DIR"), "/counter.rs"));
}

mod cluster {
    include!(concat!(env!("OUT_DIR"), "/cluster.rs"));
}

#[allow(unreachable_pub, reason = "a library in the page")]
mod with_bug {
    include!(concat!(env!("OUT_DIR"), "/with_bug.rs"));
}

#[allow(unreachable_pub, reason = "a library in the page")]
mod fixed {
    include!(concat!(env!("OUT_DIR"), "/fixed.rs"));
}
