//! The clients of a command. They are closed when it ends, so that the nodes free their connections at once.

use std::cell::Cell;
use std::sync::{Mutex, PoisonError};

use futures_util::future::join_all;
use raft_core::GroupId;
use raft_server_client::{Client, ClientConfig, Error};

/// All clients of this process, which runs one command.
static OPEN: Mutex<Vec<Client>> = Mutex::new(Vec::new());

thread_local! {
    /// The group that the command concerns, at hosts of many groups. A command runs on one thread.
    pub(super) static GROUP: Cell<Option<GroupId>> = const { Cell::new(None) };
}

/// Creates a client that is closed with the command.
pub fn open(mut config: ClientConfig) -> Result<Client, Error> {
    config.group = GROUP.get().or(config.group);
    let client = Client::new(config)?;
    OPEN.lock().unwrap_or_else(PoisonError::into_inner).push(client.clone());
    Ok(client)
}

/// Closes all clients.
pub async fn close_all() {
    GROUP.set(None);
    let open = std::mem::take(&mut *OPEN.lock().unwrap_or_else(PoisonError::into_inner));
    join_all(open.iter().map(Client::close)).await;
}
