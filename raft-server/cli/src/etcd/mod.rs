//! `raft-server etcd`, and the program under the name `etcd`: translates etcd's flags into settings of `serve`.

mod auto_tls;
mod command;
mod copies;
mod directory;
mod election;
mod etcd_data;
mod fence;
mod flag;
mod given;
mod joining;
mod log;
mod place;
mod reference;
mod removal;
mod security;
mod table;
mod translate;
mod translation;
mod url;
mod witness;
mod yaml;

pub(crate) use command::{EtcdArgs, run};
pub(crate) use fence::{UnfenceArgs, unfence, upgrade_warnings};
