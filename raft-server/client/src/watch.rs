//! A watch as programs use it: the events that its task has received.

use std::sync::Arc;

use raft_server_protocol::commands::Revision;
use raft_server_protocol::wire::{Event, WatchRequest};
use tokio::task::JoinSet;

use crate::error::Error;
use crate::handle::Client;
use crate::inbox::Inbox;
use crate::watch_task::WatchTask;

/// The changes of a range of keys: each once, and in order, whatever happens to nodes and connections. A program
/// that reads them slowly delays nothing else. The watch ends when this is dropped.
#[derive(Debug)]
pub struct Watch {
    inbox: Arc<Inbox>,
    _receiving: JoinSet<()>,
}

impl Client {
    /// Begins a watch. Without [`WatchRequest::from`] it receives every write that begins after this has returned.
    ///
    /// # Errors
    /// When no node accepts it in time, or it is refused.
    pub async fn watch(&self, request: WatchRequest) -> Result<Watch, Error> {
        let inbox = Arc::new(Inbox::default());
        let caller = Arc::clone(&self.caller);
        let mut task = WatchTask { caller, request, inbox: Arc::clone(&inbox) };
        let open = task.begin().await?;
        let mut receiving = JoinSet::new();
        receiving.spawn(task.run(open));
        Ok(Watch { inbox, _receiving: receiving })
    }
}

impl Watch {
    /// Waits for events. Returns all those of one or more revisions. Loses none if it is cancelled.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when no node has served the watch for [`timeout`](super::ClientConfig::timeout): it
    /// continues all the same. [`Error::Refused`] when its next revision is compacted: read the keys, and begin
    /// another watch after the revision of that read. [`Error::Invalid`] when it is refused.
    pub async fn next(&mut self) -> Result<Vec<Event>, Error> {
        self.inbox.next().await
    }

    /// The first revision whose events were not returned: a watch from there continues this one.
    #[must_use]
    pub fn next_revision(&self) -> Revision {
        self.inbox.next_revision()
    }
}
