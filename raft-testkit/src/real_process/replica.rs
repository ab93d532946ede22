//! One state machine under test, and what can be observed of it.

use std::convert::Infallible;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use raft_core::ports::{StateDigest, StateMachine};
use raft_core::{LogId, LogIndex, Term};
use serde::{Deserialize, Serialize};

use super::finding::Finding;
use super::subject::{Part, Subject};

/// The requests of a subject. A parent passes them to its children, whose clocks and random numbers differ.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Requests {
    pub(super) commands: Vec<Vec<u8>>,
    queries: Vec<Vec<u8>>,
}

/// An open state machine. Commands have numbers, from 1 on.
pub(super) struct Replica<'a> {
    pub(super) machine: Box<dyn StateMachine>,
    /// What it has reported at its start.
    pub(super) opened_at: LogIndex,
    requests: &'a Requests,
}

/// A state, and the output of the command that has led to it.
#[derive(Serialize, Deserialize)]
pub(super) struct Observation {
    output: Option<Vec<u8>>,
    answers: Vec<Result<Vec<u8>, String>>,
    digest: Option<StateDigest>,
}

/// What differs between two observations, and both values.
pub(super) struct Difference {
    pub(super) what: String,
    pub(super) values: [String; 2],
}

/// The entry of a command. Now and then there are many entries without a command, after which `OnDisk` syncs.
pub(super) const fn entry(number: usize) -> LogId {
    LogId { term: Term(1), index: LogIndex((number + number / 10 * 1_000) as u64) }
}

/// Creates a directory, or removes its content.
pub(super) fn empty(directory: &Path) -> io::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir_all(directory)
}

impl Requests {
    pub(super) fn of(subject: &dyn Subject) -> Result<Self, Finding> {
        let owned = |all: Vec<Bytes>| all.into_iter().map(Vec::from).collect::<Vec<_>>();
        let (commands, queries) = (owned(subject.commands()), owned(subject.queries()));
        if commands.is_empty() {
            return Err(Finding::unchecked("there are no commands"));
        }
        Ok(Self { commands, queries })
    }

    /// Outputs are compared if both have one. The texts of failed queries are not: they may name the directory.
    pub(super) fn difference(
        &self,
        subject: &dyn Subject,
        both: [&Observation; 2],
    ) -> Option<Difference> {
        let [first, second] = both;
        if let (Some(first), Some(second)) = (&first.output, &second.output)
            && !subject.are_equal(Part::Output, first, second)
        {
            let values = [first, second].map(|output| subject.show(Part::Output, output));
            return Some(Difference::new("the output".to_owned(), values));
        }
        for (number, query) in self.queries.iter().enumerate() {
            let answers = both.map(|observation| observation.answers[number].as_ref());
            let differs = match answers {
                [Ok(first), Ok(second)] => !subject.are_equal(Part::Answer, first, second),
                [first, second] => first.is_ok() || second.is_ok(),
            };
            if differs {
                let values = answers.map(|answer| match answer {
                    Ok(answer) => subject.show(Part::Answer, answer),
                    Err(error) => format!("the error \"{error}\""),
                });
                let what = format!("the answer to {}", subject.show(Part::Query, query));
                return Some(Difference::new(what, values));
            }
        }
        (first.digest != second.digest).then(|| Difference {
            what: "the digest of the state".to_owned(),
            values: both
                .map(|observation| format!("{:x?}", observation.digest.map(|digest| digest.value))),
        })
    }
}

impl Difference {
    /// Leaves out a long common beginning, so that a line has room for the part that differs.
    fn new(what: String, values: [String; 2]) -> Self {
        let common = values[0].chars().zip(values[1].chars()).take_while(|(a, b)| a == b).count();
        let end = |value: String| "…".chars().chain(value.chars().skip(common - 60)).collect();
        Self { what, values: if common > 120 { values.map(end) } else { values } }
    }
}

impl<'a> Replica<'a> {
    pub(super) fn open(
        subject: &dyn Subject,
        requests: &'a Requests,
        directory: &Path,
    ) -> Result<Self, Finding> {
        let mut machine = Finding::unless("open", || subject.open(directory))?;
        let opened_at = Finding::unless("applied", || machine.applied())?;
        Ok(Self { machine, opened_at, requests })
    }

    /// Empties the directory first.
    pub(super) fn create(
        subject: &dyn Subject,
        requests: &'a Requests,
        directory: &Path,
    ) -> Result<Self, Finding> {
        empty(directory)?;
        let replica = Self::open(subject, requests, directory)?;
        if replica.opened_at != LogIndex::ZERO {
            let reason = "the applied index is not zero in an empty directory; keep all files in the given directory";
            return Err(Finding::unchecked(reason));
        }
        Ok(replica)
    }

    pub(super) fn apply(&mut self, number: usize) -> Result<Bytes, Finding> {
        let command = Bytes::copy_from_slice(&self.requests.commands[number - 1]);
        Finding::unless("apply", || self.machine.apply(entry(number), &command))
    }

    pub(super) fn flush(&mut self, number: usize) -> Result<(), Finding> {
        Finding::unless("flush", || self.machine.flush(entry(number)))
    }

    /// Applies a command as a batch of its own.
    pub(super) fn step(&mut self, number: usize) -> Result<Observation, Finding> {
        let output = Some(self.apply(number)?.into());
        self.flush(number)?;
        Ok(Observation { output, ..self.observe()? })
    }

    pub(super) fn observe(&mut self) -> Result<Observation, Finding> {
        let answers = self.requests.queries.iter().map(|query| {
            let answer = self.machine.query(&Bytes::copy_from_slice(query));
            answer.map(Vec::from).map_err(|error| error.reason)
        });
        let answers = Finding::unless("query", || Ok::<_, Infallible>(answers.collect()))?;
        let digest = Finding::unless("state_digest", || self.machine.state_digest())?;
        Ok(Observation { output: None, answers, digest })
    }

    pub(super) fn capture(&mut self) -> Result<Vec<u8>, Finding> {
        Finding::unless("capture", || self.machine.capture()?.read_to_end(usize::MAX))
    }

    pub(super) fn restore(&mut self, number: usize, state: Vec<u8>) -> Result<(), Finding> {
        Finding::unless("restore", || self.machine.restore(entry(number), &mut Bytes::from(state)))
    }
}
