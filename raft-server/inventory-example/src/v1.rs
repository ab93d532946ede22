//! Version 1 of the state machine.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_server::typed::{Context, Timers, Topic, TypedMachine};
use serde::{Deserialize, Serialize};

const CHANGES_KEPT: usize = 1_000;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    available: BTreeMap<String, u64>,
    /// The article and the units of each reservation.
    holds: BTreeMap<u64, (String, u32)>,
    pub(crate) expiries: Timers<u64>,
    totals: Totals,
    changes: VecDeque<Change>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Restock { sku: String, units: u32 },
    Reserve { sku: String, units: u32, ttl_ms: u64 },
    Confirm { id: u64 },
    Release { id: u64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Done {
    Applied,
    Reserved { id: u64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    #[error("only {available} units are available")]
    SoldOut { available: u64 },
    #[error("reservation {id} has ended, or never existed")]
    NoSuchReservation { id: u64 },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Query {
    Available { sku: String },
    Stock,
    Totals,
    Changes { after: u64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Available(u64),
    Stock {
        revision: u64,
        available: BTreeMap<String, u64>,
    },
    Totals(Totals),
    Changes(Vec<Change>),
    /// The changes after that revision are not known. Read the stock again.
    Gone,
}

/// Units, but for the first two fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Totals {
    pub revision: u64,
    pub reservations: u64,
    pub restocked: u64,
    pub held: u64,
    pub sold: u64,
    pub expired: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    pub revision: u64,
    pub cause: Cause,
    /// The name in the client's certificate.
    pub by: Option<String>,
    pub sku: String,
    pub available: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Cause {
    Restocked,
    Reserved,
    Confirmed,
    Released,
    Expired,
}

impl TypedMachine for Inventory {
    const HAS_CONTEXT: bool = true;

    type Command = Command;
    type Output = Result<Done, Rejection>;
    type Query = Query;
    type Answer = Answer;

    fn execute_in(&mut self, context: &mut Context, command: Command) -> Self::Output {
        match command {
            Command::Restock { sku, units } => {
                self.totals.restocked += u64::from(units);
                self.record(context, Cause::Restocked, sku, units.into());
            }
            Command::Reserve { sku, units, ttl_ms } => {
                let available = self.available_of(&sku);
                if available < units.into() {
                    return Err(Rejection::SoldOut { available });
                }
                self.totals.reservations += 1;
                self.totals.held += u64::from(units);
                let id = self.totals.reservations;
                self.holds.insert(id, (sku.clone(), units));
                self.expiries.set(id, context.after(Duration::from_millis(ttl_ms)));
                self.record(context, Cause::Reserved, sku, -i64::from(units));
                return Ok(Done::Reserved { id });
            }
            Command::Confirm { id } => self.end(context, id, Cause::Confirmed)?,
            Command::Release { id } => self.end(context, id, Cause::Released)?,
        }
        Ok(Done::Applied)
    }

    fn next_timer(&self) -> Option<Duration> {
        self.expiries.next()
    }

    fn on_timers(&mut self, context: &mut Context) {
        for id in self.expiries.take_due(context) {
            self.end(context, id, Cause::Expired).expect("a reservation ends with its timer");
        }
    }

    fn topic(query: &Query) -> Option<Topic> {
        let Query::Available { sku } = query else { return None };
        Some(Topic::of(sku))
    }

    fn answer(&self, query: Query) -> Answer {
        let revision = self.totals.revision;
        match query {
            Query::Available { sku } => Answer::Available(self.available_of(&sku)),
            Query::Stock => Answer::Stock { revision, available: self.available.clone() },
            Query::Totals => Answer::Totals(self.totals),
            Query::Changes { after } => match revision.checked_sub(after).map(usize::try_from) {
                Some(Ok(count)) if count <= self.changes.len() => Answer::Changes(
                    self.changes.range(self.changes.len() - count..).cloned().collect(),
                ),
                Some(_) | None => Answer::Gone,
            },
        }
    }
}

impl Inventory {
    fn available_of(&self, sku: &str) -> u64 {
        self.available.get(sku).copied().unwrap_or(0)
    }

    fn end(&mut self, context: &mut Context, id: u64, cause: Cause) -> Result<(), Rejection> {
        let (sku, units) = self.holds.remove(&id).ok_or(Rejection::NoSuchReservation { id })?;
        self.expiries.cancel(&id);
        self.totals.held -= u64::from(units);
        match cause {
            Cause::Confirmed => self.totals.sold += u64::from(units),
            Cause::Expired => self.totals.expired += u64::from(units),
            Cause::Restocked | Cause::Reserved | Cause::Released => {}
        }
        self.record(context, cause, sku, if cause == Cause::Confirmed { 0 } else { units.into() });
        Ok(())
    }

    fn record(&mut self, context: &mut Context, cause: Cause, sku: String, difference: i64) {
        context.notify(Topic::of(&sku));
        let available = self.available_of(&sku).saturating_add_signed(difference);
        self.available.insert(sku.clone(), available);
        self.totals.revision += 1;
        let (revision, by) = (self.totals.revision, context.caller().map(str::to_owned));
        self.changes.push_back(Change { revision, cause, by, sku, available });
        if self.changes.len() > CHANGES_KEPT {
            self.changes.pop_front();
        }
    }
}
