//! The pages for probes and monitoring. They need no login.

use hyper::{StatusCode, Uri};
use serde_json::json;

use super::output::{JSON, Response, TEXT, page};
use super::peer::Port;
use crate::service::ETCD_VERSION;

/// The version of the cluster that belongs to [`ETCD_VERSION`].
const CLUSTER_VERSION: &str = "3.5.0";

/// The paths of the pages.
pub(super) const PATHS: [&str; 5] = ["/version", "/health", "/livez", "/readyz", "/metrics"];

/// The response for any other path outside of the API.
pub(super) fn absent() -> Response {
    page(StatusCode::NOT_FOUND, TEXT, "404 page not found\n")
}

/// `None` if there is no such page.
pub(super) async fn get(port: &Port, uri: &Uri) -> Option<Response> {
    let query: Vec<_> = uri.query().unwrap_or_default().split('&').collect();
    Some(match uri.path() {
        "/version" => {
            let text =
                format!(r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{CLUSTER_VERSION}"}}"#);
            page(StatusCode::OK, JSON, text)
        }
        "/health" => {
            let excluded: Vec<_> =
                query.iter().filter_map(|it| it.strip_prefix("exclude=")).collect();
            let health =
                port.services.health(query.contains(&"serializable=true"), &excluded).await;
            let text = json!({ "health": health.is_ok().to_string(), "reason": health.as_ref().err().map_or("", |it| it) });
            // As with etcd, the type is not that of its content.
            page(status_of(&health), TEXT, text.to_string())
        }
        "/livez" => probe(&port.services.health(true, &["NOSPACE", "CORRUPT"]).await),
        "/readyz" => probe(&port.services.health(false, &["NOSPACE"]).await),
        "/metrics" => {
            let metrics = port.config.metrics.as_ref()?;
            page(StatusCode::OK, metrics.content_type, (metrics.text)().await?)
        }
        _ => return None,
    })
}

fn probe(health: &Result<(), String>) -> Response {
    page(status_of(health), TEXT, format!("{}\n", health.as_ref().err().map_or("ok", |it| it)))
}

const fn status_of(health: &Result<(), String>) -> StatusCode {
    if health.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}
