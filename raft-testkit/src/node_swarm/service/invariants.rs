//! The user's invariants, after each command of the log.

use std::fmt;
use std::time::Duration;

use raft_server_node::BoxError;
use raft_server_node::typed::{Context, RequestTypes, Versioned, decode};

use super::finding::{Broken, Finding};
use super::ledger::{Entry, Ledger, Moment};
use super::panics::caught;
use super::release::{Open, Upgradable};
use super::standalone::new_directory;
use super::types::{Types, decoded, encoded};

pub(super) type Command<M> = <<M as Versioned>::Requests as RequestTypes>::Command;
pub(super) type Output<M> = <<M as Versioned>::Requests as RequestTypes>::Output;
pub(super) type Query<M> = <<M as Versioned>::Requests as RequestTypes>::Query;
pub(super) type Answer<M> = <<M as Versioned>::Requests as RequestTypes>::Answer;

/// The service after a command, after timers or after the upgrade, for an [invariant](super::ServiceTest::invariant).
pub struct State<M: Versioned> {
    machine: M,
    executed: Vec<(Command<M>, Output<M>)>,
    now: Duration,
    context: Option<Context>,
    types: Types,
    /// The last query of the invariant, with its answer.
    asked: Option<[bytes::Bytes; 2]>,
    /// Whether a query has failed that a later version may answer.
    is_too_early: bool,
}

impl<M: Versioned> State<M> {
    /// The state machine, as the test opens it.
    pub const fn machine(&self) -> &M {
        &self.machine
    }

    /// All commands so far with their outputs, in the order of the log.
    pub fn executed(&self) -> &[(Command<M>, Output<M>)] {
        &self.executed
    }

    /// When the first replica has executed the last entry, in the virtual time of the run.
    pub const fn now(&self) -> Duration {
        self.now
    }

    /// Answers a query. A report shows the last answer.
    ///
    /// # Panics
    /// If the query fails. The invariant then counts as violated, or is skipped if an upgrade is still to come.
    #[track_caller]
    pub fn answer(&mut self, query: &Query<M>) -> Answer<M> {
        let query = encoded(query);
        match self.machine.query(&query) {
            Ok(answer) => decoded(&self.asked.insert([query, answer])[1]),
            Err(error) => {
                self.is_too_early = self.machine.version() < M::VERSION_MAX;
                panic!("the query {} fails: {error}", self.types.query.show(&query))
            }
        }
    }

    fn execute(&mut self, entry: &Entry) -> Result<(), BoxError> {
        (self.asked, self.is_too_early) = (None, false);
        self.now = entry.at.time;
        let output = self.machine.perform(entry.work(), &mut self.context)?;
        if let Some(command) = &entry.command {
            self.executed.push((decode(command)?, decode(&output)?));
        }
        Ok(self.machine.flush(entry.id)?)
    }
}

/// One machine stands for all replicas: they are compared before. The commands of the setup need not keep an invariant.
pub(super) fn check<M: Versioned>(
    name: &str,
    mut holds: impl FnMut(&mut State<M>) -> bool,
    open: &Open<M>,
    types: Types,
    ledger: &Ledger,
) -> Result<(), Finding> {
    let directory = new_directory();
    let machine =
        caught(|| open(directory.path()).and_then(|mut it| Ok(it.open_managed().map(|_| it)?)));
    let machine =
        machine.map_err(|error| Finding::of_machine("opening it", &error, Moment::NEVER))?;
    let mut state = State {
        machine,
        executed: Vec::new(),
        now: Duration::ZERO,
        context: None,
        types,
        asked: None,
        is_too_early: false,
    };
    let setup = ledger.calls.iter().filter(|call| !call.is_planned && call.command().is_some());
    let prepared = setup.map(|call| call.ended).max().unwrap_or_default();
    for entry in ledger.log.values() {
        let how = match caught(|| {
            state.execute(entry).map(|()| entry.at < prepared || holds(&mut state))
        }) {
            Ok(true) => continue,
            Err(_) if state.is_too_early => continue,
            Ok(false) => state.asked.map_or_else(String::new, |[query, answer]| {
                format!("\nquery {} -> {}", types.query.show(&query), types.answer.show(&answer))
            }),
            Err(panic) => format!("\n{panic}"),
        };
        let observed = format!("after entry {}, {}{how}", entry.id.index, entry.show(&types));
        return Err(Finding::new(Broken::Invariant(name.into()), observed, entry.at));
    }
    Ok(())
}

impl<M: Versioned> fmt::Debug for State<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State").field("executed", &self.executed.len()).finish_non_exhaustive()
    }
}
