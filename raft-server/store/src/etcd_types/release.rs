//! The release of etcd whose API these types are.

/// The version that a node reports. Clients choose features by it.
pub const ETCD_VERSION: &str = "3.7.4";
/// The same without its last number, which is what etcd reports for its cluster and its storage.
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";
