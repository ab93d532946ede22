//! The table of the goals, in Markdown.

use std::fmt;

/// One goal, and what was measured.
pub(crate) struct Goal {
    pub(crate) name: String,
    pub(crate) measured: String,
    pub(crate) goal: &'static str,
    pub(crate) is_met: bool,
    pub(crate) details: String,
}

#[derive(Default)]
pub(crate) struct Table(Vec<Goal>);

impl Table {
    /// Also shows the row at once: the table comes minutes later.
    pub(crate) fn add(&mut self, goal: Goal) {
        eprintln!("{}: {}", goal.name, goal.measured);
        self.0.push(goal);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| what | measured | goal | met | details |")?;
        writeln!(f, "| --- | --- | --- | --- | --- |")?;
        self.0.iter().try_for_each(|Goal { name, measured, goal, is_met, details }| {
            let met = if *is_met { "yes" } else { "**no**" };
            writeln!(f, "| {name} | {measured} | {goal} | {met} | {details} |")
        })
    }
}
