//! `/metrics` in the OpenMetrics text format, which Prometheus reads.
//!
//! A metric with the same meaning as one of etcd has the name of etcd's, so that dashboards for etcd
//! show it.

mod certificates;
mod member;
#[cfg(test)]
mod monitoring_files;
mod process;
mod scrape;

pub(crate) use process::Process;
pub use raft_server_node::metrics::CONTENT_TYPE;
pub use scrape::page;
