//! `raft-server init`: writes everything that a new cluster needs, one directory for each machine.

mod args;
mod directories;
mod instructions;
mod plan;
mod questions;

pub(crate) use args::InitArgs;
pub(crate) use directories::run;
