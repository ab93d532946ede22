//! An operator's order that an empty data directory becomes that of a founder, once. It is a file in that directory, so it
//! needs no port, and is lost together with the data.

use std::fs::{self, File};
use std::future::pending;
use std::path::Path;
use std::time::Duration;

use raft_server_node::NodeHandle;
use raft_storage::data_directory;
use tokio::time::sleep;

use super::failure::open_failure;
use crate::process::exit::{Exit, Failure};

const FILE: &str = "BOOTSTRAP_ONCE";
/// The time between two looks for it.
const PAUSE: Duration = Duration::from_millis(250);

/// Durable on return.
pub(super) fn give(data_dir: &Path) -> Result<(), Failure> {
    data_directory::create(data_dir).map_err(|error| open_failure(&error.into()))?;
    let created = data_directory::create_file(&data_dir.join(FILE))
        .and_then(|_| File::open(data_dir)?.sync_all());
    created.map_err(|error| failed("write", data_dir, &error))
}

/// Whether the order is given, and no start has taken it yet.
#[must_use]
pub fn is_given(data_dir: &Path) -> bool {
    data_dir.join(FILE).exists()
}

/// Durable on return: an order that came back later could find the directory empty again.
pub(super) fn remove(data_dir: &Path) -> Result<(), Failure> {
    let removed =
        fs::remove_file(data_dir.join(FILE)).and_then(|()| File::open(data_dir)?.sync_all());
    removed.map_err(|error| failed("remove", data_dir, &error))
}

/// Returns when the order is given to a node that runs without a membership.
pub(super) async fn until_given(node: &NodeHandle, data_dir: Option<&Path>) {
    while let Some(data_dir) =
        data_dir.filter(|_| node.membership().borrow().membership.size() == 0)
    {
        if is_given(data_dir) {
            return;
        }
        sleep(PAUSE).await;
    }
    pending().await
}

fn failed(action: &str, data_dir: &Path, error: &std::io::Error) -> Failure {
    Failure::new(
        Exit::Storage,
        format!("cannot {action} {}: {error}", data_dir.join(FILE).display()),
    )
}
