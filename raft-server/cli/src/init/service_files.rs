//! The files that install a node as a service of systemd.

use std::path::Path;

use crate::new_files::{EXECUTABLE, NewFiles, PUBLIC};

// Links to the files in `raft-server/packaging`: a published crate contains only what is below its own directory.
const UNIT: &str = include_str!("raft-server.service");
const INSTALL_SCRIPT: &str = include_str!("install-node.sh");

/// Adds them to the directory of a node.
pub(super) fn add_service_files(directory: &Path, files: &mut NewFiles) {
    files.add(directory.join("raft-server.service"), UNIT, PUBLIC);
    files.add(directory.join("install.sh"), INSTALL_SCRIPT, EXECUTABLE);
}
