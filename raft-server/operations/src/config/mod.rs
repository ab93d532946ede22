//! The configuration of a node: read from a file, environment variables and flags, then checked as a
//! whole. The rest of the program uses only the checked [`Config`].

mod auth_token;
mod auto_compaction;
mod checked;
mod defaults;
mod etcd;
mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzz_target;
mod list;
mod load;
mod log;
mod log_store;
mod member;
mod memory;
mod of_one_kind;
mod peer_identity;
mod program_kind;
mod program_table;
mod quantity;
mod reference;
mod replicated;
mod requests;
mod role;
mod rules;
pub mod saved_text;
mod setting;
mod settings;

pub use auto_compaction::{
    AUTO_COMPACTION_OF_NEW_CLUSTERS, CompactionMode, CompactionRetention, RetentionError,
};
pub use checked::{ClientSettings, Config, Listen};
pub use defaults::{ETCD_REQUEST_BYTES_MAX, ETCD_STREAMS_MAX, ETCD_TXN_OPERATIONS_MAX};
pub use etcd::{ClientIdentity, EtcdAddress, EtcdListener, EtcdPort, EtcdSecurity};
pub(crate) use file::ProgramTable;
pub use file::{FileError, parse as parse_file, read as read_file};
pub use list::List;
pub use load::{ConfigError, load, load_for, peer_certificate, with_defaults};
pub use log::{LogFilter, LogFormat, LogSettings};
pub(crate) use log::{LogOutputs, LogPlace, LogRotation};
pub use log_store::LogStoreKind;
pub use member::{AddressFault, Member, MemberError, Members, check_advertised};
pub use memory::MemoryBudget;
pub use peer_identity::PeerIdentityKind;
pub use program_kind::ProgramKind;
pub(crate) use program_table::decode_defaults;
pub use program_table::{new_table, table_reference};
pub use quantity::{QuantityError, Size, Span};
pub use reference::{reference, reference_for};
pub use replicated::{ReplicatedError, Written, is_of_node, replicated_name, replicated_value};
pub use requests::{RequestSettings, TraceSettings};
pub use role::{Roles, RolesError};
pub use rules::{Problem, Warning};
pub use settings::{Settings, variables_of_one_node};
