//! Serves the calls about the process of this node. They need no leader.

use raft_server_protocol::wire::{LogLevelChange, Reply};

use super::replies::invalid;
use crate::native_port::context::Context;
use crate::service::Caller;

const NO_CONSOLE: &str = "the program of this node has no console";

pub(super) async fn overview(context: &Context) -> Reply {
    let Some(console) = &context.config.console else { return invalid(&NO_CONSOLE) };
    let starts = || Reply::Unavailable("the node starts".to_owned());
    console.overview().await.map_or_else(starts, Reply::Overview)
}

pub(super) fn log_level(
    context: &Context,
    caller: &Caller,
    change: Option<LogLevelChange>,
) -> Reply {
    let Some(console) = &context.config.console else { return invalid(&NO_CONSOLE) };
    if let Some(change) = change {
        if let Err(denied) = permit_administration(context, caller, "change the level of the log") {
            return denied;
        }
        if let Err(reason) = console.change_log_level(&caller.identity(None), change) {
            return invalid(&reason);
        }
    }
    Reply::LogLevel(console.log_level())
}

/// By the rights that this node knows: its log and its recording are of most interest when it cannot catch up.
pub(super) fn permit_administration(
    context: &Context,
    caller: &Caller,
    action: &'static str,
) -> Result<(), Reply> {
    let grants = caller.grants();
    let of_user = context.service.services().auth().user_of_certificate(grants);
    let grants = of_user.as_ref().map_or(grants, |(grants, _)| grants);
    grants.permit_administration(action).map_err(|denied| invalid(&denied))
}
