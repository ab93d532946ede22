//! Checks that the model permits each step of a node.

use raft_core::{Effect, Message, Status};
use serde_json::json;

use super::checker::Checker;
use super::observed::node_id;
use super::rule::{Rule, Rules};
use crate::model::{Model, NotPossible};
use crate::step_log;

impl Checker {
    /// Selects the rules that are checked, before the first event.
    pub(crate) fn select(&mut self, rules: Rules) {
        self.rules = rules;
        if rules == Rules::WithoutModel {
            self.model = None;
        }
    }

    /// A message arrives, as its sender sent it.
    pub(crate) fn on_received(&mut self, message: &Message) {
        step_log::note("received", || step_log::message(message));
        if let Some(model) = &mut self.model {
            model.on_received(message.clone());
        }
    }

    /// A node has handled an input. Returns why the model does not permit that.
    pub(crate) fn explain_step(
        &mut self,
        at: usize,
        effects: &[Effect],
        status: &Status,
    ) -> Result<(), NotPossible> {
        let is_witness = || self.witnesses.contains(&status.node);
        step_log::note("step", || json!([step_log::step(effects, status), is_witness()]));
        self.model.as_mut().map_or(Ok(()), |model| model.on_step(at, effects, status))
    }

    /// Passes an event to the model, and records a violation if the model does not permit it.
    pub(super) fn with_model(
        &mut self,
        at: usize,
        record: u64,
        event: impl FnOnce(&mut Model) -> Result<(), NotPossible>,
    ) {
        if let Some(model) = &mut self.model {
            let explained = event(model);
            self.check_explained(at, explained, record);
        }
    }

    /// Records a violation if the model does not permit what a node did.
    pub(crate) fn check_explained(
        &mut self,
        at: usize,
        explained: Result<(), NotPossible>,
        record: u64,
    ) {
        let (Err(why), Some(model)) = (explained, &self.model) else { return };
        let earlier = (model.describe(at), record);
        let later = (format!("{:?}: {why}", node_id(at)), record);
        self.record_violation(Rule::PermittedByModel, earlier, later);
    }
}
