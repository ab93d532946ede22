//! The exit codes of the errors of a node.

use std::path::Path;

use raft_core::RecoveryError;
use raft_server_node::{RestoreError, Retirement, StartError, StopReason};
use raft_server_port::ClientApiError;
use raft_server_protocol::program_name::PROGRAM;
use raft_storage::OpenError;
use raft_transport_quic::TransportError;

use crate::process::exit::{Exit, Failure};

/// A log that cannot be opened.
pub fn open_failure(error: &OpenError) -> Failure {
    let exit = match error {
        OpenError::Locked { .. } => Exit::Locked,
        OpenError::OtherIdentity { .. }
        | OpenError::NewerFormat { .. }
        | OpenError::OlderFormat { .. } => Exit::Config,
        OpenError::Io { .. }
        | OpenError::Damaged { .. }
        | OpenError::Database { .. }
        | OpenError::Store { .. }
        | _ => Exit::Storage,
    };
    let lacks_file =
        matches!(error, OpenError::Database { detail, .. } if names_missing_file(detail));
    Failure::with_sources(exit, error).damage_if(lacks_file)
}

/// Whether an error of RocksDB says that a file of a database is missing.
pub fn names_missing_file(error: &str) -> bool {
    ["No such file or directory", "does not exist (create_if_missing"]
        .iter()
        .any(|it| error.contains(it))
}

/// A client port that cannot be served.
pub fn client_api_failure(error: &ClientApiError) -> Failure {
    let exit = match error {
        ClientApiError::Listen { .. } => Exit::Port,
        ClientApiError::Tls(_) => Exit::Config,
        ClientApiError::Thread(_) | _ => Exit::Failure,
    };
    Failure::new(exit, error)
}

/// A node that cannot start.
pub(super) fn start_failure(error: &StartError, data_dir: &Path) -> Failure {
    match error {
        StartError::DirectoryChanged(changed) => changed.clone().into(),
        StartError::Recovery(RecoveryError::Broken { .. }) => Failure::new(
            Exit::Halted,
            format!("{error}: {PROGRAM} log mark-fixed --data-dir {}", data_dir.display()),
        ),
        StartError::Yielded(yielded) => retired(Retirement::Yielded(*yielded)),
        StartError::LeftBehind(left) => retired(Retirement::LeftBehind(*left)),
        StartError::LeaseWithoutClock
        | StartError::Config(_)
        | StartError::Recovery(_)
        | StartError::Missing(_)
        | StartError::ConstantIncarnation(_)
        | StartError::OtherKind { .. }
        | StartError::WitnessWithRollback => Failure::with_sources(Exit::Config, error),
        StartError::Transport(source) => match source.downcast_ref::<TransportError>() {
            Some(bind @ TransportError::Bind { .. }) => Failure::new(Exit::Port, bind),
            Some(thread @ TransportError::Thread(_)) => Failure::new(Exit::Failure, thread),
            Some(other) => Failure::new(Exit::Config, other),
            None => Failure::with_sources(Exit::Failure, error),
        },
        StartError::Diverged { .. } | StartError::Restore { error: RestoreError::Missing, .. } => {
            Failure::with_sources(Exit::Storage, error).damage_if(true)
        }
        StartError::Store(_) | StartError::StateMachine(_) | StartError::Restore { .. } => {
            Failure::with_sources(Exit::Storage, error)
        }
        StartError::Panicked { .. } => Failure::with_sources(Exit::Halted, error),
        StartError::Thread { .. } | _ => Failure::with_sources(Exit::Failure, error),
    }
}

/// A node that serves its history no more. A restart does not help.
fn retired(retirement: Retirement) -> Failure {
    let message = match retirement {
        Retirement::Yielded(it) => format!("{it}, with RAFT_SERVER_CONFIRM_HISTORY={}", it.history),
        Retirement::LeftBehind(it) => {
            format!("{it}: `{PROGRAM} log mark-fixed --data-dir DIRECTORY`")
        }
    };
    Failure::new(Exit::Config, message)
}

/// The setting `bootstrap` for a node that belongs to a cluster.
pub(super) fn bootstrap_beside_data(data_dir: &Path) -> Failure {
    let message = format!(
        "bootstrap is set, but {} belongs to a member of a cluster: remove the flag --bootstrap, the key bootstrap and the \
         variable RAFT_SERVER_BOOTSTRAP, and start the node with the same data. The setting is for the first start only: \
         after a lost or unmounted disk it would begin an empty cluster",
        data_dir.display()
    );
    Failure::new(Exit::Config, message)
}

/// A start after the node has yielded under release 0.1.4 or earlier, which record that in the identity file.
pub(super) fn yielded_before(history: raft_server_node::HistoryId) -> Failure {
    let message = format!(
        "this node began history {history} after it had lost its data, and has yielded to the cluster that it was a \
         member of. Keep its data directory: that may hold acknowledged writes. To return to that cluster, start the node \
         with an empty directory, and replace the member. To go on with this history instead, start it with \
         RAFT_SERVER_CONFIRM_HISTORY={history}"
    );
    Failure::new(Exit::Config, message)
}

/// A node that has stopped by itself.
pub(super) fn stop_failure(reason: &StopReason) -> Failure {
    if let Some(retirement) = reason.retirement() {
        return retired(retirement).context("the node has stopped");
    }
    let exit = match reason {
        StopReason::DirectoryChanged(changed) => {
            return Failure::from(changed.clone()).context("the node has stopped");
        }
        StopReason::Storage(_)
        | StopReason::StateMachineStorage(_)
        | StopReason::Restore { .. } => Exit::Storage,
        // As with data of a newer format, another release is needed; a restart does not help.
        StopReason::UnsupportedCommand { .. } => Exit::Config,
        StopReason::Halted(_)
        | StopReason::StateMachinePanicked { .. }
        | StopReason::Panicked { .. } => Exit::Halted,
        StopReason::Shutdown | StopReason::RuntimeEnded | _ => Exit::Failure,
    };
    Failure::with_sources(exit, reason).context("the node has stopped")
}
