//! The file format of bbolt, version 2: buckets, each of which is a B+ tree of keys and values.
//!
//! A library for it would map the file into memory and trust its content. Here a file is written once, in the order
//! of its keys, and read once, with every number checked.

mod page;
mod reader;
mod writer;

pub(super) use reader::BoltFile;
pub(super) use writer::BoltWriter;
