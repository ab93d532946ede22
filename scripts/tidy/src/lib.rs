//! The text files of this repository, and the code in its documents.
//!
//! The tests of this package are the rules that `make tidy` checks. It depends on no other package of
//! the workspace, so they run in seconds. Each program checks its [documented commands](commands_of)
//! in a test of its own.

mod code;
mod files;

pub use code::{Code, code_in, commands_of};
pub use files::{SourceFile, files, report, root};
