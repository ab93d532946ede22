//! The program of `docs/getting-started/library-tutorial.md`.
#![expect(clippy::print_stdout, reason = "the output of the program")]

include!(concat!(env!("OUT_DIR"), "/counter.rs"));
