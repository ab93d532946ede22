//! Version 3 of the program of `docs/getting-started/service-tutorial.md`.
#![expect(clippy::print_stdout, unreachable_pub, reason = "as a reader writes it")]

include!(concat!(env!("OUT_DIR"), "/queue_3.rs"));
