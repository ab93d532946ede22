//! A replicated SQLite: its nodes, its operations and its client in one program.

#![expect(clippy::print_stdout, reason = "the output of the program")]

use std::num::NonZeroU32;
use std::time::{Duration, UNIX_EPOCH};

use raft_server::BoxError;
use raft_server::service::{self, Service, Serving};
use raft_server::typed::TypedHandle;
use sqlite_example::{Database, Value};

/// A replicated SQLite
#[derive(clap::Subcommand)]
enum Verb {
    /// Run a statement: `SELECT` as a linearizable read, any other one as a command
    Sql { statement: String },
}

#[derive(serde::Deserialize)]
struct Settings {
    clock_seconds: NonZeroU32,
}

const DEFAULTS: &str = "# How often the leader updates the table `clock`.\nclock_seconds = 60";

fn main() -> std::process::ExitCode {
    let service = Service::new(Database::open).queries_beside(4, Database::query);
    let service = service.version(env!("CARGO_PKG_VERSION")).task(print_changes);
    let service = service.settings(DEFAULTS, |service, Settings { clock_seconds }| {
        let interval = Duration::from_secs(clock_seconds.get().into());
        service.essential_task(move |serving| keep_clock(serving.machine, interval))
    });
    service::run("sqlite-example", service, async |Verb::Sql { statement }, database| {
        let rows = if statement.trim_start().to_uppercase().starts_with("SELECT") {
            database.read(&(statement, vec![])).await?
        } else {
            database.propose(&vec![(statement, vec![])]).await??
        };
        rows.iter().for_each(|row| println!("{:?}", Vec::from_iter(row.iter().map(|it| &it.0))));
        Ok(())
    })
}

/// The leader writes its time into a table, which commands may read. The fence keeps a deposed leader
/// from writing an old time after its successor's.
async fn keep_clock(database: TypedHandle<Database>, interval: Duration) -> Result<(), BoxError> {
    let create = "CREATE TABLE IF NOT EXISTS clock (id INTEGER PRIMARY KEY, node, seconds)";
    let node = Value(i64::try_from(database.node().identity().node.get())?.into());
    loop {
        let leading = database.node().leading().await?;
        let now = vec![node.clone(), Value(UNIX_EPOCH.elapsed()?.as_secs_f64().into())];
        let tick = vec![(create.into(), vec![]), ("REPLACE INTO clock VALUES (1,?,?)".into(), now)];
        // The next tick replaces one that fails.
        let _ = database.propose_in_term(leading.term(), &tick).await;
        let _ = tokio::time::timeout(interval, leading.ended()).await;
    }
}

/// Prints every command that is executed from now on, also one that SQLite rejects.
async fn print_changes(Serving { machine, .. }: Serving<Database>) -> Result<(), BoxError> {
    let mut changes = machine.commands(machine.node().status().await.raft.applied_index.next());
    loop {
        let (id, command) = changes.next().await?;
        println!("change {}: {command:?}", id.index);
    }
}
