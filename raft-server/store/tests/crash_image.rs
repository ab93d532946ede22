//! What a crash leaves of a store.

use std::path::Path;

use raft_server_fixtures::crash_image;
use raft_server_store::{KvOptions, KvStateMachine};
use tempfile::TempDir;

use super::store::IDENTITY;

pub(crate) fn take(store: &Path, options: &KvOptions) -> TempDir {
    let image = raft_server_fixtures::scratch::directory();
    let opens = || KvStateMachine::open(image.path(), IDENTITY, options).is_ok();
    crash_image::take(store, image.path(), opens);
    image
}
