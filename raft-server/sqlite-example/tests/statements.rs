//! What a command may do.

use raft_core::ports::StateMachine;
use raft_core::{LogId, LogIndex, Term};
use raft_server::typed::{OnDisk, decode, encode};
use sqlite_example::{Database, Rows, Value};

use crate::kit::statement;

fn execute(database: &mut OnDisk<Database>, statements: &[&str]) -> Result<Rows, String> {
    let command: Vec<_> = statements.iter().copied().map(statement).collect();
    let output = database.apply(LogId::ORIGIN, &encode(&command).expect("it is encoded"));
    let output = output.unwrap_or_else(|error| panic!("{statements:?} stops every node: {error}"));
    decode(&output).expect("it is decoded")
}

#[test]
fn statement_that_could_differ_between_nodes_is_rejected_with_its_whole_command() {
    const DIFFERS: &str = "may differ between nodes";
    const DENIED: &str = "not authorized";
    let directory = tempfile::tempdir().unwrap();
    let mut database = Database::open(directory.path()).unwrap();
    let schema = [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a)",
        "CREATE TABLE dated (a, at DEFAULT CURRENT_TIMESTAMP)",
        "CREATE TABLE child (parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
    ];
    execute(&mut database, &schema).unwrap();
    let other = directory.path().join("other").display().to_string();
    for (sql, reason) in [
        ("INSERT INTO t (a) VALUES (random())", DIFFERS),
        ("INSERT INTO t (a) VALUES (randomblob(4))", DIFFERS),
        ("INSERT INTO t (a) VALUES (DateTime('now'))", DIFFERS),
        ("INSERT INTO t (a) VALUES (unixepoch())", DIFFERS),
        ("INSERT INTO t (a) VALUES (total_changes())", DIFFERS),
        ("INSERT INTO t (a) VALUES (last_insert_rowid())", DIFFERS),
        ("INSERT INTO t (a) VALUES (sqlite_version())", DIFFERS),
        ("INSERT INTO dated (a) VALUES (1)", DIFFERS),
        ("INSERT INTO t (id) VALUES (9223372036854775807), (NULL)", "largest rowid"),
        ("CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT)", DENIED),
        ("ALTER TABLE t ADD CONSTRAINT lucky CHECK (random() > 0)", DENIED),
        ("SELECT count(*) FROM DBSTAT", DENIED),
        (&format!("ATTACH '{other}' AS other"), DENIED),
        (&format!("ATTACH '{other}' || '2' AS other"), DENIED),
        (&format!("VACUUM INTO '{other}'"), "within a transaction"),
        ("PRAGMA user_version = 7", DENIED),
        ("SELECT * FROM pragma_user_version", DENIED),
        ("SELECT name FROM dbstat", "prohibited"),
        ("COMMIT", DENIED),
        ("SAVEPOINT s", DENIED),
        ("ANALYZE", DENIED),
        ("CREATE TEMP TABLE u (a)", DENIED),
        ("CREATE VIEW temp.v AS SELECT 1", DENIED),
        ("CREATE TEMP TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END", DENIED),
        ("CREATE VIRTUAL TABLE f USING fts5 (a)", DENIED),
        ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT * FROM n", DENIED),
        // Every node has these errors, so that none may stop.
        ("INSERT INTO child VALUES (99)", "FOREIGN KEY"),
        ("INSERT OR ROLLBACK INTO t (id) VALUES (1)", "UNIQUE"),
        ("INSERT INTO t (id) VALUES ('text')", "mismatch"),
        ("SELECT zeroblob(2000000000)", "too big"),
        ("SELECT CAST(x'ff' AS TEXT)", "utf-8"),
        ("SELECT 1; SELECT 2", "Multiple"),
        ("SELECT ?", "parameters"),
        ("nonsense", "syntax"),
        ("", ""),
    ] {
        let outcome = execute(&mut database, &["INSERT INTO t (a) VALUES (1)", sql]);
        assert!(outcome.as_ref().is_err_and(|error| error.contains(reason)), "{sql}: {outcome:?}");
        assert_eq!(execute(&mut database, &["SELECT * FROM t"]), Ok(Rows::new()), "{sql}");
    }
}

#[test]
fn usual_statements_are_executed() {
    let directory = tempfile::tempdir().unwrap();
    let statements = [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a)",
        "CREATE INDEX by_a ON t (lower(a))",
        "CREATE TRIGGER r AFTER INSERT ON t BEGIN UPDATE t SET a = upper(a); END",
        "INSERT INTO t (a) VALUES (json_extract('[\"x\"]', '$[0]'))",
        "ALTER TABLE t RENAME TO u",
        "ALTER TABLE u ADD COLUMN b",
        "CREATE TABLE copy AS SELECT max(a) AS a FROM u WHERE a LIKE 'x'",
        "DROP TABLE u",
        "SELECT a FROM copy",
    ];
    let rows = execute(&mut Database::open(directory.path()).unwrap(), &statements);
    assert_eq!(rows, Ok(vec![vec![Value("X".to_owned().into())]]));
}

#[test]
fn query_changes_nothing_and_has_a_bound() {
    let directory = tempfile::tempdir().unwrap();
    let mut database = Database::open(directory.path()).unwrap();
    execute(&mut database, &["CREATE TABLE t (a)", "INSERT INTO t VALUES (1), (2)"]).unwrap();
    let query = |sql: &str| Database::query(directory.path(), statement(sql));
    assert!(query("SELECT datetime('now'), random()").is_ok());
    assert!(query("DELETE FROM t").is_err());
    assert!(query(&format!("VACUUM INTO '{}/copy'", directory.path().display())).is_err());
    let many = query(&format!("SELECT 1 FROM {}", ["t"; 17].join(", ")));
    assert!(many.is_err_and(|error| error.to_string().contains("LIMIT")));
}

/// A kill may come between a command and the end of its batch.
#[test]
fn applied_index_is_stored_with_each_command() {
    let directory = tempfile::tempdir().unwrap();
    let id = LogId::new(Term(1), LogIndex((5 << 31) + 7));
    let command = encode(&[statement("CREATE TABLE t (a)")].as_slice()).unwrap();
    Database::open(directory.path()).unwrap().apply(id, &command).unwrap();
    assert_eq!(Database::open(directory.path()).unwrap().applied(), Ok(id.index));
}
