//! The standard output.

/// The line that a host prints when it serves clients.
pub(crate) const READY: &str = "ready";

#[expect(clippy::print_stdout, reason = "the output of the program")]
pub(crate) fn say(line: &str) {
    println!("{line}");
}
