//! What a crash leaves of a store: its files, without what is only in memory.

use std::fs;
use std::path::Path;

use raft_server_store::{KvOptions, KvStateMachine};
use tempfile::TempDir;

use super::store::IDENTITY;

/// Copies the files of an open store, as a crash would leave them.
pub(crate) fn take(store: &Path, options: &KvOptions) -> TempDir {
    loop {
        let image = tempfile::tempdir().unwrap();
        // The database removes files in the background. The copy is complete if it can be opened.
        if copy(store, image.path()).is_ok()
            && KvStateMachine::open(image.path(), IDENTITY, options).is_ok()
        {
            return image;
        }
    }
}

/// Copies a directory. The files that name others come first: what they name exists by then.
fn copy(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    let mut entries = fs::read_dir(from)?.collect::<Result<Vec<_>, _>>()?;
    let names_others = |name: &str| name == "CURRENT" || name.starts_with("MANIFEST");
    entries.sort_by_key(|entry| !names_others(&entry.file_name().to_string_lossy()));
    for entry in entries {
        let copied = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &copied)?;
        } else {
            fs::copy(entry.path(), copied)?;
        }
    }
    Ok(())
}
