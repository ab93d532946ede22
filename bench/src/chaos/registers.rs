//! A typed service with the requests of the clients. With `--typed` the nodes are processes of this program.

use std::process::ExitCode;

use raft_server::kv::state_machine::Revision;
use raft_server::service::{self, Service};
use raft_server::typed::{InMemory, TypedMachine};
use serde::{Deserialize, Serialize};

use crate::record::{CallNumber, Outcome, Request, Version};
use crate::verify::StoredVersions;

/// Keeps every version, as the key-value store does without a compaction.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Registers {
    revision: Revision,
    pub(crate) stored: StoredVersions,
}

/// The service needs only the operations that every service has.
#[derive(clap::Subcommand)]
enum NoVerb {}

/// Runs the command line of the service.
pub(crate) fn main() -> ExitCode {
    let service = Service::new(|_| Ok(InMemory(Registers::default())));
    service::run("registers", service, async |verb: NoVerb, _| match verb {})
}

impl Registers {
    pub(crate) fn read(&self, key: &[u8]) -> Outcome {
        Outcome::Read { at: self.revision, version: self.stored.at(key, self.revision) }
    }
}

impl TypedMachine for Registers {
    type Command = (Vec<u8>, Request, CallNumber);
    type Output = Outcome;
    /// The last version of one key, or all versions of all keys.
    type Query = Option<Vec<u8>>;
    type Answer = Self;

    fn execute(&mut self, (key, request, number): Self::Command) -> Outcome {
        let before = self.stored.at(&key, self.revision);
        let changed_at = before.map_or(Revision::ZERO, |it| it.revision);
        if request != Request::Put && request != Request::PutIf(changed_at) {
            return self.read(&key);
        }
        self.revision = Revision(self.revision.get() + 1);
        self.stored.push(key, Version { revision: self.revision, writer: Some(number) });
        Outcome::Written { at: self.revision, before }
    }

    fn answer(&self, key: Option<Vec<u8>>) -> Self {
        let Some(key) = key else {
            return Self { revision: self.revision, stored: self.stored.clone() };
        };
        let mut answer = Self { revision: self.revision, ..Self::default() };
        if let Some(last) = self.stored.at(&key, self.revision) {
            answer.stored.push(key, last);
        }
        answer
    }
}
