//! The faults and the actions of operators that a recording proves, whatever their effect was.

mod absences;
mod clocks;
mod evidence;
mod finding;
mod links;
mod members;
mod nodes;
mod search;

pub(super) use evidence::{Evidence, Named, sentences};
pub(super) use finding::{Finding, Topic, Urgency};
pub(super) use search::find;
