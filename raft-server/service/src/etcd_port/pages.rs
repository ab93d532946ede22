//! The pages for probes and monitoring. They need no login.

use hyper::{StatusCode, Uri};
use raft_server_store::etcd_types::{ETCD_CLUSTER_VERSION, ETCD_VERSION};

use super::output::{JSON, Response, TEXT, page};
use super::peer::Port;
use crate::service::Probe;

/// Whether the page says only whether the node works.
pub(super) fn is_for_probes(path: &str) -> bool {
    path == "/version" || Probe::exists(path)
}

pub(super) fn exists(path: &str) -> bool {
    path == "/metrics" || is_for_probes(path)
}

/// The response for any other path outside of the API.
pub(super) fn absent() -> Response {
    page(StatusCode::NOT_FOUND, TEXT, "404 page not found\n")
}

/// `None` if there is no such page.
pub(super) async fn get(port: &Port, uri: &Uri) -> Option<Response> {
    Some(match uri.path() {
        "/version" => {
            let text = format!(
                r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{ETCD_CLUSTER_VERSION}","storage":"{ETCD_CLUSTER_VERSION}"}}"#
            );
            page(StatusCode::OK, JSON, text)
        }
        "/metrics" => {
            let metrics = port.config.metrics.as_ref()?;
            page(StatusCode::OK, metrics.content_type, (metrics.text)().await?)
        }
        path => {
            let is_strict = port.services.options().is_readiness_strict;
            let probe = Probe::of(path, uri.query().unwrap_or_default(), is_strict)?;
            // As with etcd, the type of `/health` is not that of its content. The future is large.
            match Box::pin(probe.respond(|check| port.services.check(check))).await {
                Ok(text) => page(StatusCode::OK, TEXT, text),
                Err(text) => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, text),
            }
        }
    })
}
