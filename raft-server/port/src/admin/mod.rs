//! What clients ask of a node beside its state machine: status, members, settings, transfers, backups and recordings.

mod calls;
mod explain;
mod members;
mod refusals;
mod requests;
mod saves;
mod settings;
mod status;

pub use explain::explain;
pub use members::Members;
pub use refusals::{invalid, whole_millis};
pub use requests::Administration;
pub use saves::{NoRecording, RECORDING_PART_BYTES, SAVE_PART_BYTES, Saves};
pub use settings::report as settings_report;
pub use status::{ONE_FULL_COPY, WITNESS_LEADS, release, status};
