//! Asks a host a question about its shards.

use raft_core::NodeId;
use tokio::time::timeout;

use super::error::ShardError;
use super::format::ShardNote;
use super::local::Local;
use super::questions::{Answer, PAUSE_TIMEOUTS_MAX, Question, QuestionId};
use crate::unpoisoned::lock;

/// Forgets a question when its caller stops waiting.
struct Asking<'a>(&'a Local, QuestionId);

/// Asks a host, which may be this one, for as long as it is connected, or until the pauses are longest. A host of release 0.1.3 never answers.
pub(super) async fn ask(
    local: &Local,
    host: NodeId,
    question: Question,
) -> Result<Answer, ShardError> {
    let (number, mut receiver) =
        lock(&local.questions).begin(host, || lock(&local.parts.seeds).next_u64());
    let (_asking, settings) = (Asking(local, (host, number)), &local.parts.settings);
    let pause_max = settings.election_timeout_min.saturating_mul(PAUSE_TIMEOUTS_MAX);
    let mut pause = settings.heartbeat_interval;
    while pause < pause_max || local.is_connected(host) {
        if host == local.node() {
            local.on_question((host, number), question.clone());
        } else {
            local.send(host, &ShardNote::Question(number, question.clone()));
        }
        match timeout(pause, &mut receiver).await {
            Ok(Ok(Answer::Failed(reason))) => return Err(ShardError::Host(host, reason)),
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(_)) => return Err(ShardError::Host(local.node(), "it has stopped".to_owned())),
            Err(_) => pause = pause.saturating_mul(2).min(pause_max),
        }
    }
    Err(ShardError::Host(host, "it is not connected".to_owned()))
}

/// The error for an answer that belongs to another kind of question.
pub(super) fn unexpected(host: NodeId) -> ShardError {
    ShardError::Host(host, "its answer does not fit the question: upgrade this host".to_owned())
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        lock(&self.0.questions).forget(self.1);
    }
}
