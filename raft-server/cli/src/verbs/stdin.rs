//! Standard input of a command.

use std::fs::File;
use std::io::{IsTerminal, Read, Seek, stdin};
use std::os::fd::AsFd;

use raft_server_operations::terminal::stderr::note;
use raft_server_program::verbs::VerbError;

/// What a command reads from standard input because an argument is missing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    /// In words, with the article.
    pub(crate) what: &'static str,
    /// The most bytes that are of use.
    pub(crate) bytes_max: usize,
    /// What to do about more.
    pub(crate) remedy: &'static str,
}

/// Reads standard input to its end.
///
/// A file that was read in part is refused: it is the input of a loop around this command, whose next
/// lines are not meant for it. The argument that is missing was an empty variable then.
pub(crate) fn read(wanted: Wanted) -> Result<Vec<u8>, VerbError> {
    let Wanted { what, bytes_max, remedy } = wanted;
    let stdin = stdin();
    if stdin.is_terminal() {
        note(format_args!("reading {what} from the terminal; Ctrl-D ends it"));
    }
    // The handle has a buffer; the position of a file is that of its descriptor.
    let mut input = File::from(stdin.as_fd().try_clone_to_owned().map_err(VerbError::Stdin)?);
    let is_file = input.metadata().is_ok_and(|found| found.is_file());
    if is_file && input.stream_position().map_err(VerbError::Stdin)? > 0 {
        return Err(VerbError::Usage(format!(
            "there is no argument with {what}, and standard input is a file that was read in part, as \
             in a loop over its lines: quote the variable (\"$value\"), or redirect the input of this \
             command"
        )));
    }
    let mut bytes = Vec::new();
    let limit = bytes_max as u64 + 1;
    input.take(limit).read_to_end(&mut bytes).map_err(VerbError::Stdin)?;
    if bytes.len() > bytes_max {
        return Err(VerbError::TooMuchInput { what, bytes_max, remedy });
    }
    Ok(bytes)
}
