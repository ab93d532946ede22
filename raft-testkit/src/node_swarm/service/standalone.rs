//! State machines without a node, as references and for experiments.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ports::{SnapshotSource, StateDigest};
use raft_core::{LogId, LogIndex};
use raft_server_node::typed::{Context, Topic, TypedMachine, decode, encode};
use tempfile::TempDir;

use super::ledger::Work;
use super::panics::caught;
use super::release::{Release, Upgradable};
use super::types::Outcome;
use crate::node_swarm::captured_files::quick_directory;

const OF_THE_NODE: [&str; 5] = ["log", "snapshots", "store", "recordings", "IDENTITY"];

/// What a service does when it gets one request at a time.
pub(super) trait Specification {
    fn execute(&mut self, work: Work<'_>) -> Outcome;

    fn answer(&mut self, query: &Bytes) -> Outcome;
}

/// The user's model, which has one version, and the context of its last entry.
pub(super) struct Model<M>(pub(super) M, pub(super) Option<Context>);

/// The user's state machine, in a directory of its own. Panics are errors.
pub(super) struct Standalone {
    machine: Box<dyn Upgradable>,
    directory: TempDir,
    /// The last entry, and the index of the last flush.
    last: LogId,
    flushed: LogIndex,
    /// Of the last entry.
    context: Option<Context>,
}

impl Standalone {
    pub(super) fn open(release: &dyn Release) -> Result<Self, String> {
        let directory = new_directory();
        if release.is_on_disk() {
            let create = |name| fs::write(directory.path().join(name), name);
            OF_THE_NODE.into_iter().try_for_each(create).map_err(|error| error.to_string())?;
        }
        Self::open_in(release, directory)
    }

    /// Ends the process, and starts the next one on its files.
    pub(super) fn reopen(self, release: &dyn Release) -> Result<Self, String> {
        drop(self.machine);
        Self::open_in(release, self.directory)
    }

    fn open_in(release: &dyn Release, directory: TempDir) -> Result<Self, String> {
        let mut machine = caught(|| release.open(directory.path())).map_err(|error| {
            format!(
                "{error} (the names {} in its directory belong to the node)",
                OF_THE_NODE.join(", ")
            )
        })?;
        let index = caught(|| machine.start())?;
        Ok(Self {
            machine,
            directory,
            last: LogId { index, ..LogId::ORIGIN },
            flushed: index,
            context: None,
        })
    }

    /// A service has its own files in the directory of its state machine.
    pub(super) fn check_files_of_node(&self) -> Result<(), String> {
        let is_intact = |name: &&str| {
            fs::read(self.directory.path().join(name)).is_ok_and(|it| it == name.as_bytes())
        };
        OF_THE_NODE.into_iter().find(|name| !is_intact(name)).map_or(Ok(()), |name| {
        Err(format!("it has changed `{name}`, which belongs to the node: keep its files in a subdirectory"))
    })
    }

    /// Another machine must refuse half of this one's snapshot.
    pub(super) fn check_truncated_restore(&mut self, release: &dyn Release) -> Result<(), String> {
        let mut state = caught(|| self.machine.capture()?.read_to_end(usize::MAX))?;
        state.truncate(state.len() / 2);
        let is_refused =
            Self::open(release)?.restore(self.last, Box::new(Bytes::from(state))).is_err();
        is_refused
            .then_some(())
            .ok_or_else(|| "it accepts half of one: pass on the errors of reading".into())
    }

    pub(super) const fn last(&self) -> LogId {
        self.last
    }

    /// Executes an entry within a batch.
    pub(super) fn apply(&mut self, work: Work<'_>) -> Outcome {
        self.last = work.id;
        caught(|| self.machine.perform(work, &mut self.context))
    }

    pub(super) fn next_deadline(&mut self) -> Result<Option<Duration>, String> {
        caught(|| self.machine.next_deadline())
    }

    /// A `topic` that panics gives none, as in a node.
    pub(super) fn topic(&self, query: &[u8]) -> Option<Topic> {
        caught(|| Ok::<_, String>(self.machine.topic(query))).ok()?
    }

    /// Whether the last entry has notified this topic.
    pub(super) fn has_notified(&self, topic: Topic) -> bool {
        self.context.as_ref().is_some_and(|it| it.notified().contains(&topic))
    }

    /// Ends a batch. The entries after the last one, up to this index, have no commands.
    pub(super) fn flush(&mut self, index: LogIndex) -> Result<(), String> {
        if index <= self.flushed {
            return Ok(());
        }
        (self.last.index, self.flushed) = (index, index);
        caught(|| self.machine.flush(self.last))
    }

    pub(super) fn digest(&mut self) -> Result<Option<StateDigest>, String> {
        caught(|| self.machine.state_digest())
    }

    pub(super) fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        caught(|| self.machine.capture())
    }

    pub(super) fn restore(
        &mut self,
        last: LogId,
        mut state: Box<dyn SnapshotSource>,
    ) -> Result<(), String> {
        (self.last, self.flushed) = (last, last.index);
        caught(|| self.machine.restore(last, &mut Bytes::from(state.read_to_end(usize::MAX)?)))
    }
}

impl Specification for Standalone {
    /// Indexes rise also when entries are tried in another order.
    fn execute(&mut self, work: Work<'_>) -> Outcome {
        let id = LogId {
            index: work.id.index.max(self.last.index.next()),
            term: work.id.term.max(self.last.term),
        };
        let output = self.apply(Work { id, ..work })?;
        self.flush(id.index).map(|()| output)
    }

    fn answer(&mut self, query: &Bytes) -> Outcome {
        caught(|| self.machine.query(query))
    }
}

impl<M: TypedMachine> Specification for Model<M> {
    fn execute(&mut self, work: Work<'_>) -> Outcome {
        let context = work.context_after(self.1.as_ref());
        let (model, context) = (&mut self.0, self.1.insert(context));
        match (work.command, work.context) {
            (Some(command), _) if M::HAS_CONTEXT => {
                caught(|| encode(&model.execute_in(context, decode(command)?)))
            }
            (Some(command), _) => caught(|| model.execute_encoded(command)),
            (None, Some(_)) => caught(|| {
                model.on_timers(context);
                Ok::<_, String>(Bytes::new())
            }),
            (None, None) => Ok(Bytes::new()),
        }
    }

    fn answer(&mut self, query: &Bytes) -> Outcome {
        caught(|| self.0.answer_encoded(query))
    }
}

/// In `TMPDIR` if that is set: an engine may need more space than memory has.
pub(super) fn new_directory() -> TempDir {
    let parent = std::env::var_os("TMPDIR").map_or_else(quick_directory, Into::into);
    TempDir::with_prefix_in("raft-testkit-", parent).unwrap_or_else(|error| {
        panic!("cannot create a directory: {error}; set TMPDIR to another place")
    })
}
