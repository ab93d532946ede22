//! Reads at any revision: single keys, ranges, counts, history and hashes, each with bounded work.

pub(crate) mod budget;
pub(crate) mod cached;
pub(crate) mod cost;
pub(crate) mod counted;
pub(crate) mod etcd_cost;
pub(crate) mod figures;
mod gaps;
pub(crate) mod hash;
pub(crate) mod history;
pub(crate) mod long_range;
pub(crate) mod range_read;
pub(crate) mod reader;
mod scan;
pub(crate) mod selection;
mod selector;
pub(crate) mod view;
pub(crate) mod work;
