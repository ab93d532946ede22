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
    let named = node.map(|Path(node)| NodeId(node));
    let verdict = watched.node.may_stop(named.unwrap_or(watched.about.identity.node)).await;
    stop_response(&if named.is_some() { about_member(verdict) } else { verdict })
}

/// A process that was removed speaks only for itself: a successor may have its id.
fn about_member(verdict: StopVerdict) -> StopVerdict {
    if verdict.reason != StopVerdict::REMOVED {
        return verdict;
    }
    let reason = "this process was removed from the cluster: ask a member";
    StopVerdict::new(verdict.node, StopAnswer::CannotTell, reason)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_process_gives_no_yes_for_the_member_with_its_id() {
        let yes = |reason| about_member(StopVerdict::new(NodeId(3), StopAnswer::Yes, reason));
        assert_eq!(yes(StopVerdict::REMOVED).answer, StopAnswer::CannotTell);
        assert!(yes("it does not vote").is_yes());
    }
}
