//! Finds missing syncs: records the system calls of a real process, and computes what a power failure after each
//! of them can leave. It needs Linux and `strace`.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use raft_core::Prng;
//! use raft_storage::conformance::system_calls::{Disk, Kept, Strace};
//!
//! # let (directory, writer) = (Path::new("/data"), Path::new("writer"));
//! // `writer` is a program that uses the store in `directory`, which is empty at first.
//! let strace = Strace::new(directory.with_extension("trace"));
//! assert!(strace.command(&[], writer).status()?.success());
//! let (mut disk, mut generator) = (Disk::new(directory), Prng::new(1));
//! for call in strace.calls_below(directory)? {
//!     disk.apply(&call.operation);
//!     let copy = tempfile::tempdir()?;
//!     disk.after_power_failure(directory, Kept::Some, &mut generator).write(copy.path())?;
//!     // Open the store in `copy`, and check it.
//! }
//! # Ok::<_, std::io::Error>(())
//! ```
//!
//! To know what the store had acknowledged before a call, let the program write its progress to a file in the
//! directory. Those writes are among the calls.

mod call;
mod disk;
mod file;
mod parser;
mod strace;

pub use call::{Call, Operation};
pub use disk::{Disk, Image};
pub use file::Kept;
pub use strace::Strace;
