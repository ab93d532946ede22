//! The tests that the tutorials show, and tests that follow the pages.

#![allow(clippy::unwrap_used, reason = "tests")]

mod pages;
mod planted;

// Version 2 imports it from here.
use service::v1;

#[allow(unreachable_pub, reason = "a program in the pages")]
mod service {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/v1.rs"));
    }
    pub mod v2 {
        include!(concat!(env!("OUT_DIR"), "/v2.rs"));
    }
    pub mod tests {
        include!(concat!(env!("OUT_DIR"), "/tests.rs"));
    }
}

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
