//! A scenario: its header, its cluster and its statements.

use std::fmt;

use super::error::ParseError;
use super::parse;
use super::statement::{ClusterOptions, Statement};
use super::text;
use super::tokens::Tokens;

/// A scenario that was parsed; [`Scenario::run`] runs it.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    pub(super) title: String,
    pub(super) description: String,
    pub(super) options: ClusterOptions,
    pub(super) statements: Vec<Line>,
}

/// A statement with its place in the file.
#[derive(Clone, Debug)]
pub(super) struct Line {
    /// From 1.
    pub(super) number: usize,
    pub(super) text: String,
    pub(super) statement: Statement,
}

impl Scenario {
    /// Parses the text of a scenario file without its golden table.
    ///
    /// # Errors
    /// The first statement that cannot be parsed, with its place.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        let mut scenario = Self::default();
        for (number, text) in (1..).zip(text::with_newlines(text).lines()) {
            let trimmed = text.trim_start();
            if let Some(comment) = trimmed.strip_prefix('#') {
                scenario.parse_header(comment);
            } else if let Some(title) = trimmed.strip_prefix("---") {
                let statement = Statement::Section(title.trim().to_owned());
                scenario.statements.push(Line { number, text: text.to_owned(), statement });
            } else {
                scenario.parse_line(number, text)?;
            }
        }
        Ok(scenario)
    }

    /// The title, from the line `# title: ...`.
    #[must_use]
    pub fn title(&self) -> &str {
        &self.title
    }

    /// The same scenario with whole nodes, as with the option `whole_nodes` of its cluster.
    #[must_use]
    pub const fn whole_nodes(mut self) -> Self {
        self.options.has_whole_nodes = true;
        self
    }

    /// Whether it does anything besides naming what would follow.
    pub(super) fn has_step(&self) -> bool {
        self.statements.iter().any(|line| match line.statement {
            Statement::Section(_)
            | Statement::Uses(_)
            | Statement::Tests(_)
            | Statement::Remark(_) => false,
            Statement::Start
            | Statement::Campaign(_)
            | Statement::Elect(_)
            | Statement::StepDown(_)
            | Statement::Heartbeat(_)
            | Statement::Tick(_)
            | Statement::TakeSnapshot(_)
            | Statement::Compact(_)
            | Statement::Flush(_)
            | Statement::Run(_)
            | Statement::Propose { .. }
            | Statement::Clock { .. }
            | Statement::Read { .. }
            | Statement::Transfer { .. }
            | Statement::ChangeMembership { .. }
            | Statement::AllMessages(_)
            | Statement::Messages(..)
            | Statement::DeliverUntil(_)
            | Statement::LoseNothing
            | Statement::Expect(_)
            | Statement::Fault(_) => true,
        })
    }

    fn parse_header(&mut self, comment: &str) {
        let Some((key, value)) = comment.split_once(':') else { return };
        match key.trim() {
            "title" => value.trim().clone_into(&mut self.title),
            "description" => {
                if !self.description.is_empty() {
                    self.description.push(' ');
                }
                self.description.push_str(value.trim());
            }
            _ => {}
        }
    }

    fn parse_line(&mut self, number: usize, text: &str) -> Result<(), ParseError> {
        let mut start = 0;
        for part in text::without_comment(text).split(';') {
            let mut tokens = Tokens::split(number, text, start, start + part.len());
            start += part.len() + 1;
            if tokens.is_empty() {
                continue;
            }
            if tokens.take_if("cluster") {
                self.options = parse::cluster_options(&mut tokens)?;
            } else {
                let statement = parse::statement(&mut tokens)?;
                self.statements.push(Line { number, text: part.trim().to_owned(), statement });
            }
            tokens.expect_end()?;
        }
        Ok(())
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.title)
    }
}
