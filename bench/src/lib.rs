//! What benchmarks need beyond `bench-kit`, which does not depend on the testkit.

pub mod machine_faults;
