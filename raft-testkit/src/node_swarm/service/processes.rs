//! The user's state machine and requests, for the checks in [real processes](crate::real_process).

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{
    ApplyError, QueryError, SnapshotSource, StateDigest, StateMachine, StorageFailure,
};
use raft_core::{LogId, LogIndex, Membership};
use raft_server_node::typed::{Context, Versioned};

use super::ledger::{Work, probes};
use super::release::{Open, Upgradable};
use super::standalone::new_directory;
use super::subject::Subject;
use super::types::{Encoded, Form, Request};
use crate::real_process::{self, Part};

/// Stands for the switch to the next version. In postcard no enum, list or string begins so.
const UPGRADE: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffupgrade";

pub(super) struct InProcesses<'a, M> {
    pub(super) open: &'a Open<M>,
    pub(super) subject: &'a Subject,
}

/// Takes [`UPGRADE`] as a command.
struct Upgrading<M>(M);

impl<M> InProcesses<'_, M> {
    /// Those of two runs, since there is only one sequence.
    fn requests(&self) -> Vec<Encoded> {
        self.subject.generator.requests(&Vec::from_iter(0..2 * self.subject.requests as u64))
    }

    const fn form(&self, part: Part) -> Form {
        match part {
            Part::Command => self.subject.types.command,
            Part::Output => self.subject.types.output,
            Part::Query => self.subject.types.query,
            Part::Answer => self.subject.types.answer,
        }
    }
}

impl<M: Versioned> real_process::Subject for InProcesses<'_, M> {
    fn open(&self, directory: &Path) -> Result<Box<dyn StateMachine>, StorageFailure> {
        Ok(Box::new(Upgrading((self.open)(directory)?)))
    }

    /// Each version of the program executes a share of them.
    fn commands(&self) -> Vec<Bytes> {
        // The check itself reports a state machine that does not open.
        let first = (self.open)(new_directory().path())
            .ok()
            .and_then(|mut it| it.open_managed().ok().map(|_| it.version()));
        let (requests, first) = (self.requests(), first.unwrap_or(u32::MAX).min(M::VERSION_MAX));
        let share = requests.len().div_ceil((first..=M::VERSION_MAX).count()).max(1);
        let (mut commands, mut setup) = (Vec::new(), self.subject.setup.clone());
        for (version, requests) in (first..=M::VERSION_MAX).zip(requests.chunks(share)) {
            commands.extend((version > first).then_some(Bytes::from_static(UPGRADE)));
            let is_known = |command: &[u8]| M::check(version, command).is_ok();
            commands.extend(setup.extract_if(.., |it| is_known(it)));
            commands.extend(requests.iter().filter_map(|request| match request {
                Request::Command(it) if setup.is_empty() && is_known(it) => Some(it.clone()),
                Request::Command(_) | Request::Query(_) => None,
            }));
        }
        commands
    }

    fn queries(&self) -> Vec<Bytes> {
        probes(self.requests().iter())
    }

    fn show(&self, part: Part, bytes: &[u8]) -> String {
        if bytes == UPGRADE { "the upgrade".to_owned() } else { self.form(part).text(bytes) }
    }

    fn are_equal(&self, part: Part, one: &[u8], other: &[u8]) -> bool {
        (self.form(part).equal)(one, other)
    }
}

impl<M: Versioned> StateMachine for Upgrading<M> {
    raft_core::without! { replays_to staged_bytes initial_digest defer_digests state_check }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.0.open_managed()
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.0.durable_applied()
    }

    fn apply(&mut self, id: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        if command == UPGRADE {
            return self.0.upgrade(id).map(|()| Bytes::new());
        }
        // Every process has the same times, and timers fire before the next command.
        let context = Context::new(id, Duration::from_secs(id.index.get()));
        let timers = Work { id, command: None, context: Some(&context) };
        if self.0.next_deadline()?.is_some_and(|deadline| deadline <= context.time()) {
            self.0.perform(timers, &mut None)?;
        }
        self.0.perform(Work { command: Some(command), ..timers }, &mut None)
    }

    fn apply_membership(
        &mut self,
        id: LogId,
        membership: &Membership,
    ) -> Result<(), StorageFailure> {
        self.0.apply_membership(id, membership)
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.0.flush(applied)
    }

    fn query(&mut self, query: &Bytes) -> Result<Bytes, QueryError> {
        self.0.query(query)
    }

    fn state_digest(&mut self) -> Result<Option<StateDigest>, StorageFailure> {
        self.0.state_digest()
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        self.0.capture()
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.0.restore(applied, source)
    }
}
