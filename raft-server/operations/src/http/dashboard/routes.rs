//! The pages `/dashboard` and `/v1/overview`.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;

use super::page::{HTML, POLICY};
use super::surveyor::{Surveyed, Surveyor};

/// The router of both pages. Needs a runtime.
pub(crate) fn router<S: Clone + Send + Sync + 'static>(
    started: Arc<OnceLock<impl Surveyed>>,
) -> Router<S> {
    let surveyor = Surveyor::start(started);
    Router::new()
        .route("/dashboard", get(page))
        .route("/v1/overview", get(move || overview(surveyor.clone())))
}

/// Served also while the node starts: the page then says so.
async fn page() -> impl IntoResponse {
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY.as_str()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, Html(HTML.as_str()))
}

async fn overview(surveyor: Surveyor) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/json"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
        // Open pages must not occupy the connections that scrapers need.
        (header::CONNECTION, "close"),
    ];
    match surveyor.overview().await {
        Ok(json) => (headers, json).into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}
