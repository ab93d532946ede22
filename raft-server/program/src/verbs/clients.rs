//! The clients of a command. They are closed when it ends, so that the nodes free their connections at once.

use std::sync::{Mutex, PoisonError};

use futures_util::future::join_all;
use raft_server_client::{Client, ClientConfig, Error};

/// All clients of this process, which runs one command.
static OPEN: Mutex<Vec<Client>> = Mutex::new(Vec::new());

/// Creates a client that is closed with the command.
pub fn open(config: ClientConfig) -> Result<Client, Error> {
    let client = Client::new(config)?;
    OPEN.lock().unwrap_or_else(PoisonError::into_inner).push(client.clone());
    Ok(client)
}

/// Closes all clients.
pub async fn close_all() {
    let open = std::mem::take(&mut *OPEN.lock().unwrap_or_else(PoisonError::into_inner));
    join_all(open.iter().map(Client::close)).await;
}
