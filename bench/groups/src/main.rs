//! Measures hosts of many groups.

fn main() {}
