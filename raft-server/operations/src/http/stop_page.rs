//! The page that says whether a member may be stopped now.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use raft_core::NodeId;
use raft_server_node::{StopAnswer, StopVerdict};

use super::json::json_response;
use super::started::{STARTING, StartedNode};

/// About the member in the path, or else about this node.
pub(super) async fn page(State(started): State<StartedNode>, node: Option<Path<u64>>) -> Response {
    let Some(watched) = started.get() else {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("{STARTING}\n")).into_response();
    };
    let node = node.map_or(watched.about.identity.node, |Path(node)| NodeId(node));
    stop_response(&watched.node.may_stop(node).await)
}

/// Only a yes is a success, so that `curl --fail` fails closed.
pub(crate) fn stop_response(verdict: &StopVerdict) -> Response {
    let code = match verdict.answer {
        StopAnswer::Yes => StatusCode::OK,
        StopAnswer::No => StatusCode::CONFLICT,
        StopAnswer::CannotTell | _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    (code, json_response(verdict)).into_response()
}
