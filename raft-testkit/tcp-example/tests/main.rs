//! The example, alone and below whole nodes.

mod nodes;
mod suite;
