//! Version 2 of the state machine: a reservation can be extended.

use std::time::Duration;

use raft_server::typed::{Context, Topic, TypedMachine};
use serde::{Deserialize, Serialize};

use crate::v1::{self, Answer, Done, Query, Rejection};

/// The timers are a part of the state, so they go on across the upgrade.
#[derive(Debug, Serialize, Deserialize)]
pub struct Inventory(v1::Inventory);

/// The variants of version 1, in their order, and then the new one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Restock { sku: String, units: u32 },
    Reserve { sku: String, units: u32, ttl_ms: u64 },
    Confirm { id: u64 },
    Release { id: u64 },
    Extend { id: u64, ttl_ms: u64 },
}

impl From<v1::Inventory> for Inventory {
    fn from(inventory: v1::Inventory) -> Self {
        Self(inventory)
    }
}

impl TypedMachine for Inventory {
    const STATE_VERSION: u32 = 2;
    const HAS_CONTEXT: bool = true;

    type Command = Command;
    type Output = Result<Done, Rejection>;
    type Query = Query;
    type Answer = Answer;

    fn execute_in(&mut self, context: &mut Context, command: Command) -> Self::Output {
        let earlier = match command {
            Command::Restock { sku, units } => v1::Command::Restock { sku, units },
            Command::Reserve { sku, units, ttl_ms } => v1::Command::Reserve { sku, units, ttl_ms },
            Command::Confirm { id } => v1::Command::Confirm { id },
            Command::Release { id } => v1::Command::Release { id },
            Command::Extend { id, ttl_ms } => {
                let expiries = &mut self.0.expiries;
                let deadline = expiries.deadline(&id).ok_or(Rejection::NoSuchReservation { id })?;
                expiries.set(id, deadline.max(context.after(Duration::from_millis(ttl_ms))));
                return Ok(Done::Applied);
            }
        };
        self.0.execute_in(context, earlier)
    }

    fn next_timer(&self) -> Option<Duration> {
        self.0.next_timer()
    }

    fn on_timers(&mut self, context: &mut Context) {
        self.0.on_timers(context);
    }

    fn topic(query: &Query) -> Option<Topic> {
        v1::Inventory::topic(query)
    }

    fn answer(&self, query: Query) -> Answer {
        self.0.answer(query)
    }
}
