//! The flight recorder of a node: where its files are, and what it may use.

use raft_server_node::{NodeBuilder, RecordingOptions};
use raft_server_protocol::space;

use crate::config::Config;

/// The directory of the recordings inside the data directory.
pub(super) const RECORDING_DIRECTORY: &str = "recordings";

/// Has the node record, unless that is turned off. Its files leave the reserve of free space to the log.
pub(super) fn configure(builder: NodeBuilder, config: &Config) -> NodeBuilder {
    let data_dir = config.data_dir.clone();
    let options = match (config.recording_bytes, config.recording_directory_bytes) {
        (0, _) => return builder,
        (_, 0) => RecordingOptions::in_memory(),
        (_, bytes) => RecordingOptions::in_directory(data_dir.join(RECORDING_DIRECTORY))
            .directory_bytes_max(bytes)
            .disk(config.storage_reserve_bytes, move || space::free_bytes(&data_dir)),
    };
    builder
        .recording(options.memory_bytes_max(usize::try_from(config.recording_bytes).unwrap_or(0)))
}
