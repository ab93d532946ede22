//! How a command that sends requests ends, and its exit code.

use std::path::PathBuf;
use std::process::ExitCode;

use raft_server_client::{Error, Loss};
use raft_server_node::BoxError;
use raft_server_operations::process::exit::{Cause, Exit, Failure};
use raft_server_operations::terminal::printable::printable;
use raft_server_protocol::program_name::PROGRAM;

use super::clients;
use super::connection::ConnectionError;

macro_rules! exit_codes_with {
    ($of_key_value:literal) => {
        concat!(
            "Exit codes of commands that send requests to a cluster:
   0  success
   1  any other error
   2  invalid command line
",
            $of_key_value,
            "   4  refused, or no node accepted the request in time: it had no effect;
      `status` and `explain`: no node leads; backups: no leader has confirmed the saved state
   5  the outcome is unknown: the write may or may not take effect"
        )
    };
}

/// The part of `--help` that documents the exit codes of these commands.
pub const EXIT_CODES: &str =
    exit_codes_with!("   3  `get` found no such key, or the comparisons of `txn` were false\n");

/// Those of this program.
pub(crate) fn exit_codes() -> &'static str {
    if crate::help::is_service() { exit_codes_with!("") } else { EXIT_CODES }
}

/// How a command ended that did not fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The request was carried out.
    Done,
    /// There is no such key, or a comparison was false.
    No,
    /// A program that was run has ended with this code.
    Exited(u8),
}

/// The failure of a command.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum VerbError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Client(#[from] Error),
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Other(BoxError),
    #[error(transparent)]
    Decided(Failure),
    #[error("cannot read standard input: {0}")]
    Stdin(std::io::Error),
    #[error("{what} has more than {bytes_max} bytes, the most that is allowed: {remedy}")]
    TooMuchInput { what: &'static str, bytes_max: usize, remedy: &'static str },
    #[error("cannot write {}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("cannot write the result: {0}")]
    Print(std::io::Error),
    #[error("the logs of {failed} of {nodes} nodes are not compacted")]
    LogsNotCompacted { failed: usize, nodes: usize },
    #[error("the request has failed at {failed} of {nodes} nodes")]
    LogLevel { failed: usize, nodes: usize },
    #[error("the backup was interrupted each time: {0}")]
    Interrupted(String),
    #[error(
        "no leader has confirmed the backup {}, so it may lack acknowledged writes; `{PROGRAM} explain` shows why",
        .0.display()
    )]
    Unconfirmed(PathBuf),
    #[error("no node has sent a recording, so no file is written")]
    NoRecording,
    #[error(
        "no node that responds has a recording of that term or time; the file has what is nearest to it"
    )]
    NotRecorded,
    #[error("no node responds")]
    NoResponse,
    #[error("no node has served the request; the output has the reason for each endpoint")]
    NotServed,
    #[error("no node leads, so that nothing is written; `{PROGRAM} explain` shows why")]
    NoLeader,
    #[error("no node leads, so that nothing is written")]
    NoLeaderExplained,
    #[error("cannot start the asynchronous runtime: {0}")]
    Runtime(std::io::Error),
    #[error("{what} is lost: {loss}")]
    Lost { what: &'static str, loss: Loss },
    #[error("cannot run `{name}`: {source}")]
    Program { name: String, source: std::io::Error },
}

/// The failure of a request to one endpoint, without the name of the endpoint, which is shown beside it.
pub(super) fn failure_at(endpoint: &str, error: &Error) -> String {
    let Error::Unavailable { reason } = error else { return error.to_string() };
    let rest = reason.strip_prefix(endpoint).unwrap_or(reason);
    rest.trim_start_matches([':', ' ']).to_owned()
}

impl VerbError {
    /// The error of a subcommand of a service. The outermost error in it that has an exit code decides.
    pub(crate) fn of_program(error: BoxError) -> Self {
        let error = match error.downcast::<Error>() {
            Ok(of_client) => return Self::Client(*of_client),
            Err(other) => other,
        };
        let outermost: &(dyn std::error::Error + 'static) = &*error;
        // An `io::Error` does not return the error within it as its source.
        let mut chain = std::iter::successors(Some(outermost), |it| {
            let within = it.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
            within.map(|it| it as _).or_else(|| it.source())
        });
        let text = Failure::with_sources(Exit::Failure, outermost).into_message();
        let decided = chain.find_map(|it| match it.downcast_ref::<Error>() {
            // A node may have written the reason: it gets no lines of its own.
            Some(it) => Some(Failure::with_code(
                code_of_client(it),
                printable(&text).into_owned(),
                cause_of_client(it),
            )),
            None => it.downcast_ref::<Failure>().map(|failure| failure.with_message(&text)),
        });
        decided.map_or(Self::Other(error), Self::Decided)
    }

    /// The exit code, as [`EXIT_CODES`] documents it.
    pub(super) const fn code(&self) -> u8 {
        match self {
            Self::Usage(_)
            | Self::Connection(
                ConnectionError::Endpoint { file: None, .. } | ConnectionError::EtcdUrl(_),
            ) => 2,
            Self::NoResponse
            | Self::NotServed
            | Self::NoRecording
            | Self::Interrupted(_)
            | Self::Unconfirmed(_)
            | Self::NoLeader
            | Self::NoLeaderExplained
            | Self::TooMuchInput { .. } => 4,
            Self::Lost { .. } => 6,
            Self::Program { .. } => 127,
            Self::Client(error) => code_of_client(error),
            Self::LogsNotCompacted { failed, nodes } if *failed == *nodes => 4,
            Self::LogsNotCompacted { .. }
            | Self::NotRecorded
            | Self::LogLevel { .. }
            | Self::Connection(_)
            | Self::Stdin(_)
            | Self::Other(_)
            | Self::Decided(_)
            | Self::Print(_)
            | Self::File { .. }
            | Self::Runtime(_) => 1,
        }
    }
}

const fn code_of_client(error: &Error) -> u8 {
    match error {
        Error::Unavailable { .. }
        | Error::Busy { .. }
        | Error::Invalid { .. }
        | Error::NoSpace(_)
        | Error::NotTransferred { .. }
        | Error::Lagging { .. }
        | Error::MembershipNotChanged { .. }
        | Error::NoSuchLease(_)
        | Error::Lost(_)
        | Error::Refused(_) => 4,
        Error::Unknown { .. } => 5,
        Error::Config(_)
        | Error::Tls(_)
        | Error::Failed { .. }
        | Error::OutputNotKept
        | Error::Protocol(_)
        | _ => 1,
    }
}

const fn cause_of_client(error: &Error) -> Cause {
    if matches!(error, Error::Unavailable { .. }) { Cause::Connection } else { Cause::Other }
}

impl From<VerbError> for Failure {
    fn from(error: VerbError) -> Self {
        let cause = match &error {
            VerbError::Decided(failure) => return failure.with_message(failure),
            VerbError::Connection(_) => Cause::Settings,
            VerbError::NoResponse | VerbError::NotServed => Cause::Connection,
            VerbError::Client(error) => cause_of_client(error),
            VerbError::Usage(_)
            | VerbError::Other(_)
            | VerbError::Stdin(_)
            | VerbError::TooMuchInput { .. }
            | VerbError::File { .. }
            | VerbError::Print(_)
            | VerbError::LogsNotCompacted { .. }
            | VerbError::LogLevel { .. }
            | VerbError::Interrupted(_)
            | VerbError::Unconfirmed(_)
            | VerbError::NoLeader
            | VerbError::NoLeaderExplained
            | VerbError::NoRecording
            | VerbError::NotRecorded
            | VerbError::Lost { .. }
            | VerbError::Program { .. }
            | VerbError::Runtime(_) => Cause::Other,
        };
        let text = error.to_string();
        // A node may have written the reason: it gets no lines of its own.
        let is_of_node = matches!(error, VerbError::Client(_) | VerbError::Lost { .. });
        let text = if is_of_node { printable(&text).into_owned() } else { text };
        Self::with_code(error.code(), text, cause)
    }
}

/// Runs a command on a runtime of its own.
pub fn exit_code(
    command: impl Future<Output = Result<Ended, VerbError>>,
) -> Result<ExitCode, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let ended = runtime.map_err(VerbError::Runtime).and_then(|runtime| {
        let ended = runtime.block_on(async {
            let ended = command.await;
            clients::close_all().await;
            ended
        });
        // The result is complete, whatever another thread still waits for, such as a name server.
        runtime.shutdown_background();
        ended
    });
    match ended {
        Ok(Ended::Done) => Ok(ExitCode::SUCCESS),
        Ok(Ended::No) => Ok(ExitCode::from(3)),
        Ok(Ended::Exited(code)) => Ok(ExitCode::from(code)),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot reserve")]
    struct Own(#[source] BoxError);

    /// A script needs code 5 to know that a retry may reserve twice.
    #[test]
    fn error_within_an_error_of_the_program_decides_the_exit_code_and_is_shown() {
        let unknown = || Error::Unknown { reason: "the response was lost".into() };
        let cases: [(BoxError, u8, &str); 4] = [
            (unknown().into(), 5, "was lost"),
            (std::io::Error::other(unknown()).into(), 5, "was lost"),
            (Failure::custom(10, "sold out").into(), 10, "sold out"),
            (Failure::custom(0, "sold out").into(), 1, "sold out"),
        ];
        for (source, code, text) in cases {
            let failure = Failure::from(VerbError::of_program(Own(source).into()));
            let message = failure.to_string();
            assert!(message.starts_with("cannot reserve: ") && message.contains(text), "{message}");
            assert_eq!(failure.report(&[]), ExitCode::from(code));
        }
    }

    #[test]
    fn failure_of_one_endpoint_names_neither_it_nor_the_cluster() {
        let unavailable = |reason: &str| Error::Unavailable { reason: reason.to_owned() };
        for reason in ["a:1 does not respond", "a:1: does not respond", "does not respond"] {
            assert_eq!(failure_at("a:1", &unavailable(reason)), "does not respond");
        }
    }
}
