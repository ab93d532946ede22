//! A captured state that is a set of files, such as the checkpoint of a database.
//!
//! [`StateMachine::capture`](raft_core::ports::StateMachine::capture) returns [`CapturedFiles`], and
//! [`StateMachine::restore`](raft_core::ports::StateMachine::restore) calls [`restore`].
//!
//! A file set is also one sequence of bytes: a listing, then the contents of the files. So it works with every
//! snapshot store and every transport. [`FileSnapshotStore`](crate::FileSnapshotStore) keeps it as files: it links
//! those that are captured, and a restore links those that are immutable. Where a link cannot be made, as between
//! two file systems, the file is copied.
//!
//! # Example
//! ```
//! use std::fs;
//! use raft_storage::file_set::{self, CapturedFiles};
//!
//! # let data = tempfile::tempdir()?;
//! let checkpoint = data.path().join("checkpoint-1");
//! fs::create_dir(&checkpoint)?;
//! fs::write(checkpoint.join("1.table"), "rows")?;
//! fs::write(checkpoint.join("manifest"), "1.table")?;
//! let mut captured = CapturedFiles::new(checkpoint, b"version 1", |name| name.ends_with(".table"))?;
//!
//! let restored = data.path().join("database-2");
//! assert_eq!(file_set::restore(&mut captured, &restored)?, b"version 1");
//! assert_eq!(fs::read(restored.join("1.table"))?, b"rows");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod captured;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
pub(crate) mod listing;
pub(crate) mod packer;
mod restore;
pub(crate) mod unpacker;

pub use captured::CapturedFiles;
pub use listing::{FILES_MAX, LABEL_BYTES_MAX, is_file_set, label};
pub use restore::restore;
