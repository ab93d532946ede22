//! The database under random faults.

use raft_server::typed::OnDisk;
use raft_testkit::service::{Request, ServiceTest};
use sqlite_example::Database;

pub(crate) fn database() -> ServiceTest<OnDisk<Database>> {
    let test = ServiceTest::new(Database::open, |random| {
        let (key, number) = (random.below(4), random.below(100));
        let change = match random.below(4) {
            0 => format!("INSERT OR ROLLBACK INTO t VALUES ({key}, {number})"),
            1 => format!("UPDATE t SET number = number + {number}"),
            2 => format!("DELETE FROM t WHERE key = {key} RETURNING number"),
            _ => return Request::Query(("SELECT * FROM t ORDER BY key".into(), vec![])),
        };
        Request::Command(vec![(change, vec![])])
    });
    test.setup([vec![("CREATE TABLE t (key UNIQUE, number)".into(), vec![])]])
}

#[test]
fn database_survives_faults() {
    assert!(database().queries_beside(Database::query).seeds(0..10).run().snapshots > 0);
}

#[test]
fn database_survives_power_failures_and_reads_no_clock() {
    if let Err(error) = raft_storage::conformance::system_calls::Strace::probe() {
        return tidy::skip(&error.to_string());
    }
    database().check_clock().check_syncs();
}
