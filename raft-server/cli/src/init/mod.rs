//! `raft-server init`: writes everything that a new cluster needs, one directory for each machine.

mod args;
mod directories;
mod instructions;
mod plan;
mod questions;

pub(super) use args::InitArgs;
pub(super) use directories::run;
