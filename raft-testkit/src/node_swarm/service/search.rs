//! Searches for a linearization, depth first (Wing and Gong 1993).
//!
//! It tries the order of the log first, so a correct service rarely needs a step back. A specification cannot be cloned:
//! a step back executes the commands so far on a new one.

use bytes::Bytes;
use raft_core::LogId;
use raft_server_node::typed::Context;

use super::ledger::{Moment, Work};
use super::standalone::Specification;
use super::subject::Subject;
use super::types::{Encoded, Outcome, Request};

/// A new specification counts as so many steps.
const STEPS_OF_OPENING: u64 = 20;

pub(super) struct Operation {
    /// `None` for timers and for the upgrade.
    pub(super) request: Option<Encoded>,
    pub(super) id: LogId,
    pub(super) context: Option<Context>,
    pub(super) begun: Moment,
    /// An operation that never ends need not take effect.
    pub(super) ended: Moment,
    /// What the specification must return, if that is known.
    pub(super) result: Option<Bytes>,
}

/// No linearization was found.
pub(super) struct Unexplained {
    /// Whether every order was tried.
    pub(super) is_proven: bool,
    /// The operation that the longest order could not include, and what the specification first returned for it.
    pub(super) operation: usize,
    pub(super) expected: Outcome,
}

struct Search<'a> {
    subject: &'a Subject,
    operations: &'a [Operation],
    order: Vec<usize>,
    is_placed: Vec<bool>,
    /// In the state after `order`; `None` after a step back.
    specification: Option<Box<dyn Specification>>,
    /// The work that steps back have caused.
    steps: u64,
    expected: Vec<Option<Outcome>>,
}

/// Earlier operations are preferred.
pub(super) fn linearize(subject: &Subject, operations: &[Operation]) -> Result<(), Unexplained> {
    let (is_placed, expected) = (vec![false; operations.len()], vec![None; operations.len()]);
    let mut search = Search {
        subject,
        operations,
        order: Vec::new(),
        is_placed,
        specification: None,
        steps: 0,
        expected,
    };
    // The length of the longest order, and the operation that was due after it.
    let mut longest = None;
    let mut first_candidate = 0;
    let is_proven = loop {
        if first_candidate == 0 {
            search.place_reads();
        }
        let Some(due) = search.due() else { return Ok(()) };
        longest = longest
            .filter(|&(length, _)| length >= search.order.len())
            .or(Some((search.order.len(), due)));
        if search.steps > subject.search_steps_max.saturating_add(STEPS_OF_OPENING) {
            break false;
        }
        let candidate = (first_candidate..operations.len())
            .find(|&it| !search.is_read(it) && search.may_precede(it, due));
        first_candidate = match candidate {
            Some(command) if search.place(command) => 0,
            Some(command) => command + 1,
            None => match search.step_back() {
                Some(command) => command + 1,
                None => break true,
            },
        };
    };
    let (_, operation) = longest.unwrap_or_default();
    let expected = search.expected[operation].take().unwrap_or_else(|| Err("not tried".to_owned()));
    Err(Unexplained { is_proven, operation, expected })
}

impl Search<'_> {
    /// The remaining operation that ends first.
    fn due(&self) -> Option<usize> {
        let remaining = (0..self.operations.len()).filter(|&it| !self.is_placed[it]);
        remaining
            .min_by_key(|&it| self.operations[it].ended)
            .filter(|&it| self.operations[it].ended != Moment::NEVER)
    }

    fn may_precede(&self, operation: usize, due: usize) -> bool {
        !self.is_placed[operation] && self.operations[operation].begun <= self.operations[due].ended
    }

    fn is_read(&self, operation: usize) -> bool {
        matches!(self.operations[operation].request, Some(Request::Query(_)))
    }

    /// A read changes nothing, so no order is lost by placing it as early as it fits. Reads are sorted by their beginning.
    fn place_reads(&mut self) {
        let mut due = self.due();
        for read in 0..self.operations.len() {
            if self.is_read(read)
                && due.is_some_and(|due| self.may_precede(read, due))
                && self.place(read)
            {
                due = self.due();
            }
        }
    }

    /// Appends an operation to the order, if the specification returns its result there.
    fn place(&mut self, number: usize) -> bool {
        let operation = &self.operations[number];
        let expected = self.current().and_then(|it| operation.perform(it));
        let fits = match (&operation.request, &operation.result, &expected) {
            (Some(request), Some(result), Ok(expected)) => {
                (self.subject.types.result_of(request).equal)(result, expected)
            }
            _ => expected.is_ok(),
        };
        if fits {
            self.order.push(number);
            self.is_placed[number] = true;
        } else {
            self.expected[number].get_or_insert(expected);
            if !self.is_read(number) {
                self.specification = None;
            }
        }
        fits
    }

    /// Removes the last command with the reads after it, and returns it.
    fn step_back(&mut self) -> Option<usize> {
        self.specification = None;
        loop {
            let last = self.order.pop()?;
            self.is_placed[last] = false;
            if !self.is_read(last) {
                return Some(last);
            }
        }
    }

    fn current(&mut self) -> Result<&mut dyn Specification, String> {
        let specification = match self.specification.take() {
            Some(specification) => specification,
            None => {
                self.steps += STEPS_OF_OPENING + self.order.len() as u64;
                let mut new = self.subject.specification()?;
                for &command in self.order.iter().filter(|&&it| !self.is_read(it)) {
                    self.operations[command].perform(&mut *new)?;
                }
                new
            }
        };
        Ok(&mut **self.specification.insert(specification))
    }
}

impl Operation {
    fn perform(&self, specification: &mut dyn Specification) -> Outcome {
        let command = match &self.request {
            Some(Request::Query(query)) => return specification.answer(query),
            Some(Request::Command(command)) => Some(command),
            None => None,
        };
        specification.execute(Work { id: self.id, command, context: self.context.as_ref() })
    }
}
