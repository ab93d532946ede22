//! The flag of the commands that begin a cluster with the data of another one.

use clap::{Args, value_parser};
use raft_core::Term;
use raft_server_node::recovery::TERM_FLOOR_MAX;

/// The flag `--term-floor`.
#[derive(Args, Debug)]
pub struct TermFloorArgs {
    /// Make all terms and fencing tokens higher than this number, for each member. They are also higher than the
    /// microseconds since 2025, so it is needed only if a clock is or was wrong
    #[arg(long, value_name = "TERM", value_parser = value_parser!(u64).range(..=TERM_FLOOR_MAX.get()))]
    term_floor: Option<u64>,
}

impl TermFloorArgs {
    /// The flag's value, if it is given.
    pub fn chosen(&self) -> Option<Term> {
        self.term_floor.map(Term)
    }
}
