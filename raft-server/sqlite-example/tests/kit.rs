//! The state machine in the test kit.

use std::path::Path;

use bytes::Bytes;
use raft_core::Identity;
use raft_core::ports::{StateMachine, StorageFailure};
use raft_server::typed::{OnDisk, decode, encode};
use raft_testkit::node_swarm::{NodeSwarm, Workload};
use raft_testkit::suite::state_machine::StateMachineFactory;
use raft_testkit::{MachineDisks, MachineOnDisk};
use rusqlite::types::Value::Integer;
use sqlite_example::{Database, Rows, Statement, Value};

pub(crate) fn statement(sql: &str) -> Statement {
    (sql.to_owned(), Vec::new())
}

fn command(statements: &[&str]) -> Bytes {
    encode(&statements.iter().copied().map(statement).collect::<Vec<_>>()).expect("it is encoded")
}

#[derive(Default)]
struct Factory(MachineDisks);

impl StateMachineFactory for Factory {
    type Machine = MachineOnDisk<OnDisk<Database>>;

    fn open(&mut self) -> Self::Machine {
        self.0.open((), Database::open).expect("the database opens")
    }

    /// Deletions leave gaps between the rowids, and some insertions are rolled back.
    fn command(&self, number: u64) -> Bytes {
        let key = number % 17;
        let change = match number % 4 {
            0 => format!("DELETE FROM t WHERE key = {key}"),
            1 => format!("INSERT OR ROLLBACK INTO t VALUES ({key}, {number}) RETURNING rowid"),
            _ => format!("REPLACE INTO t VALUES ({key}, {number}) RETURNING rowid"),
        };
        command(&["CREATE TABLE IF NOT EXISTS t (key UNIQUE, number)", &change])
    }

    fn queries(&self) -> Vec<Bytes> {
        vec![encode(&statement("SELECT rowid, * FROM t")).expect("it is encoded")]
    }
}

mod suite {
    raft_testkit::state_machine_suite!(super::Factory::default());
}

/// A command that is lost, or applied twice, changes the count.
#[derive(Default)]
struct Insertions(MachineDisks<Identity>);

impl Workload for Insertions {
    fn open(&self, node: Identity) -> Result<Box<dyn StateMachine>, StorageFailure> {
        // Every node begins with the table, so that reads find it.
        let open = |directory: &Path| {
            let create = "CREATE TABLE IF NOT EXISTS t (number)";
            rusqlite::Connection::open(directory.join("data.sqlite"))?.execute_batch(create)?;
            Database::open(directory)
        };
        Ok(Box::new(self.0.open(node, open)?))
    }

    fn write(&self, number: u64) -> Bytes {
        command(&[&format!("INSERT INTO t VALUES ({number})"), COUNT])
    }

    fn read(&self) -> Bytes {
        encode(&statement(COUNT)).expect("it is encoded")
    }

    fn writes_in(&self, output: &Bytes) -> Option<u64> {
        let of_command = decode::<Result<Rows, String>>(output).ok().and_then(Result::ok);
        let rows = of_command.or_else(|| decode(output).ok())?;
        let Value(Integer(count)) = rows.first()?.first()? else { return None };
        u64::try_from(*count).ok()
    }
}

const COUNT: &str = "SELECT count(*) FROM t";

#[test]
fn history_is_linearizable_under_random_faults() {
    assert!(NodeSwarm::of_seeds(0..2).workload(Insertions::default).run().writes > 0);
}
