//! The files that install a node as a service of systemd.

use std::path::Path;

use raft_server_protocol::program_name::PROGRAM;

use crate::new_files::{EXECUTABLE, NewFiles, PUBLIC};

// Links to the files in `raft-server/packaging`: a published crate contains only what is below its own directory.
const UNIT: &str = include_str!("raft-server.service");
const INSTALL_SCRIPT: &str = include_str!("install-node.sh");

/// Adds them to the directory of a node.
pub(super) fn add_service_files(directory: &Path, files: &mut NewFiles) {
    let unit = PROGRAM.named_in(UNIT);
    let unit =
        if PROGRAM.chosen().is_some() { unit.replace("key-value store", "service") } else { unit };
    files.add(directory.join(format!("{PROGRAM}.service")), unit, PUBLIC);
    files.add(directory.join("install.sh"), PROGRAM.named_in(INSTALL_SCRIPT), EXECUTABLE);
}
