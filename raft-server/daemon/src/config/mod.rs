//! The configuration of a node: read from a file, environment variables and flags, then checked as a
//! whole. The rest of the program uses only the checked [`Config`].

mod checked;
mod defaults;
mod etcd;
mod file;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_target;
mod load;
mod log;
mod member;
mod quantity;
mod reference;
mod replicated;
mod requests;
mod role;
mod rules;
mod setting;
mod settings;

pub(crate) use checked::Config;
pub(crate) use etcd::EtcdPort;
pub(crate) use file::read as read_file;
pub(crate) use load::load;
pub(crate) use log::{LogFilter, LogFormat, LogSettings};
pub(crate) use member::{Member, MemberError, Members, check_advertised};
pub(crate) use quantity::{Size, Span};
pub(crate) use reference::reference;
pub(crate) use replicated::{Written, is_of_node, replicated_name, replicated_value};
pub(crate) use requests::{RequestSettings, TraceSettings};
pub(crate) use rules::Warning;
pub(crate) use settings::{Settings, variables_of_one_node};
