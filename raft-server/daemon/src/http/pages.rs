//! The pages and their responses.

use std::sync::Arc;
use std::time::SystemTime;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use serde::Serialize;

use super::started::{STARTING, StartedNode};
use super::{dashboard, metrics, probe, status};
use crate::terminal::printable::{printable, printable_json, printable_lines};

/// The router of all pages.
pub(super) fn router(started: StartedNode) -> Router {
    Router::new()
        .route("/", get(index))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics_page))
        .route("/v1/status", get(status_page))
        .route("/explain", get(explain_page))
        .route("/v1/explain", get(explain_json))
        .merge(dashboard::router(Arc::clone(&started)))
        .fallback(|| async {
            (
                StatusCode::NOT_FOUND,
                "no such page; the pages are /dashboard /livez /readyz /metrics /explain /v1/status /v1/explain \
                 /v1/overview\n",
            )
        })
        .with_state(started)
}

/// The router of connections for probes alone.
pub(super) fn probes(started: StartedNode) -> Router {
    Router::new()
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .fallback(|| async { verdict_response(Err(OCCUPIED.to_owned())) })
        .with_state(started)
}

/// A list of pages for programs. Browsers are led to the dashboard.
async fn index(headers: HeaderMap) -> impl IntoResponse {
    let accepted = headers.get(header::ACCEPT).and_then(|types| types.to_str().ok());
    let response = if accepted.is_some_and(|types| types.contains("text/html")) {
        // Relative, because a proxy may serve the port under a path.
        Redirect::to("dashboard").into_response()
    } else {
        "raft-server\n/livez\n/readyz\n/metrics\n/explain\n/v1/status\n/v1/explain\n"
            .into_response()
    };
    ([(header::VARY, "accept")], response)
}

/// A node that recovers its data is live.
async fn livez(State(started): State<StartedNode>) -> Response {
    verdict_response(match started.get() {
        Some(watched) => probe::live(&watched.node.status().await),
        None => Ok(()),
    })
}

async fn readyz(State(started): State<StartedNode>) -> Response {
    verdict_response(match started.get() {
        Some(watched) => match watched.node.contradiction() {
            Some(found) => Err(found.to_string()),
            None => probe::certified(watched.about.certificate.not_after(), SystemTime::now())
                .and(probe::ready(&watched.node.status().await)),
        },
        None => Err(STARTING.to_owned()),
    })
}

fn verdict_response(verdict: Result<(), String>) -> Response {
    match verdict {
        Ok(()) => (StatusCode::OK, "ok\n").into_response(),
        Err(reason) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", printable(&reason))).into_response()
        }
    }
}

async fn metrics_page(State(started): State<StartedNode>) -> Response {
    let Some(watched) = started.get() else { return verdict_response(Err(STARTING.to_owned())) };
    match metrics::page(watched).await {
        Ok(text) => ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response(),
        Err(std::fmt::Error) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

async fn status_page(State(started): State<StartedNode>) -> Response {
    match started.get() {
        Some(watched) => json_response(&status::view(watched).await),
        None => verdict_response(Err(STARTING.to_owned())),
    }
}

async fn explain_page(State(started): State<StartedNode>) -> Response {
    match started.get() {
        Some(watched) => {
            let text = format!("{}\n", watched.node.explain().await);
            printable_lines(&text).into_owned().into_response()
        }
        None => verdict_response(Err(STARTING.to_owned())),
    }
}

async fn explain_json(State(started): State<StartedNode>) -> Response {
    match started.get() {
        Some(watched) => json_response(&watched.node.explain().await),
        None => verdict_response(Err(STARTING.to_owned())),
    }
}

fn json_response(value: &impl Serialize) -> Response {
    match serde_json::to_string(value) {
        Ok(json) => {
            let json = printable_json(&json).into_owned();
            ([(header::CONTENT_TYPE, "application/json")], json).into_response()
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

const OCCUPIED: &str = "too many HTTP connections are open: until some are closed, this port serves only /livez and \
                        /readyz";
