//! A key-value store of many shards, as an embedder writes it.

fn main() {}
