//! The subcommands, which are clients of the cluster.

#![expect(clippy::print_stdout, reason = "the output of the program")]

use inventory_example::v1::{Answer, Query, Rejection};
use inventory_example::v2::{Command, Inventory};
use raft_server::BoxError;
use raft_server::service::{Failure, TypedClient};

/// The exit code for a rejection.
const REJECTED: u8 = 10;

/// A replicated inventory with reservations that expire
#[derive(clap::Subcommand)]
pub(crate) enum Verb {
    /// Add units of an article
    Restock { sku: String, units: u32 },
    /// Hold units for some milliseconds
    Reserve { sku: String, units: u32, ttl_ms: u64 },
    /// Sell the units of a reservation
    Confirm { id: u64 },
    /// Give the units of a reservation back
    Release { id: u64 },
    /// Hold the units of a reservation for longer
    Extend { id: u64, ttl_ms: u64 },
    /// Show the available units
    Stock,
    /// Show what has happened so far
    Totals,
    /// Show each change after a revision, as it happens
    Changes { after: u64 },
}

pub(crate) async fn send(verb: Verb, inventory: TypedClient<Inventory>) -> Result<(), BoxError> {
    let command = match verb {
        Verb::Restock { sku, units } => Command::Restock { sku, units },
        Verb::Reserve { sku, units, ttl_ms } => Command::Reserve { sku, units, ttl_ms },
        Verb::Confirm { id } => Command::Confirm { id },
        Verb::Release { id } => Command::Release { id },
        Verb::Extend { id, ttl_ms } => Command::Extend { id, ttl_ms },
        Verb::Stock => return show(&inventory, Query::Stock).await,
        Verb::Totals => return show(&inventory, Query::Totals).await,
        Verb::Changes { after } => return show_changes(&inventory, after).await,
    };
    let rejected = |rejection: Rejection| Failure::custom(REJECTED, rejection);
    println!("{:?}", inventory.propose(&command).await?.map_err(rejected)?);
    Ok(())
}

async fn show(inventory: &TypedClient<Inventory>, query: Query) -> Result<(), BoxError> {
    println!("{:?}", inventory.read(&query).await?);
    Ok(())
}

/// A follower may skip answers. With a query for all changes after the last one, it skips no change.
async fn show_changes(inventory: &TypedClient<Inventory>, mut after: u64) -> Result<(), BoxError> {
    loop {
        let (mut follower, before) = (inventory.follow(&Query::Changes { after }), after);
        while after == before {
            let Answer::Changes(changes) = follower.next().await? else {
                return Err("those changes are gone: `stock` shows the revision".into());
            };
            for change in changes {
                println!("{change:?}");
                after = change.revision;
            }
        }
    }
}
