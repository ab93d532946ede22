//! Statements, and the refusal of those whose effect could differ between nodes.

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::hooks::{AuthAction::*, AuthContext, Authorization, Authorization::Deny};
use rusqlite::{Connection, Error::UserFunctionError as Refusal, Result, params_from_iter, types};
use serde::{Deserialize, Serialize};

/// One statement of SQL, and its parameters.
pub type Statement = (String, Vec<Value>);
/// What a statement returns.
pub type Rows = Vec<Vec<Value>>;

/// A value of SQLite that can be encoded.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Value(#[serde(with = "Encoded")] pub types::Value);

#[derive(Serialize, Deserialize)]
#[serde(remote = "types::Value")]
enum Encoded {
    Null,
    Integer(i64),
    Real(f64),
    Text(String),
    Blob(Vec<u8>),
}

const ROWS_MAX: usize = 100_000;

/// Replaces each function whose result may differ. An authorizer would miss those in a `DEFAULT`.
pub(crate) fn refuse_varying_functions(connection: &Connection) -> Result<()> {
    let varying = "SELECT name FROM pragma_function_list WHERE type = 's' AND (flags & 0x800 = 0 \
        OR name IN ('date', 'time', 'datetime', 'julianday', 'unixepoch', 'strftime', 'timediff'))";
    let mut names = connection.prepare(varying)?;
    for name in names.query_map([], |row| row.get(0))?.collect::<Result<Vec<String>>>()? {
        let reason = format!("{name}() may differ between nodes: pass its value as a parameter");
        let refuse = move |_: &mut Context<'_>| Err::<i64, _>(Refusal(reason.as_str().into()));
        connection.create_scalar_function(&*name, -1, FunctionFlags::SQLITE_UTF8, refuse)?;
    }
    Ok(())
}

/// Runs statements up to the first error. Returns the rows of the last one.
pub(crate) fn run(connection: &mut Connection, statements: &[Statement]) -> Result<Rows> {
    // After the largest rowid, SQLite chooses the next ones at random.
    let (largest, seen) = std::sync::mpsc::sync_channel(1);
    let watch = move |_, _: &str, _: &str, id| _ = (id == i64::MAX).then(|| largest.try_send(()));
    connection.update_hook(Some(watch))?;
    connection.authorizer(Some(authorize))?;
    let rows = statements.iter().try_fold(Rows::new(), |_, next| rows_of(connection, next));
    connection.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
    seen.try_recv().map_or(rows, |()| Err(Refusal("the largest rowid is reserved".into())))
}

fn rows_of(connection: &Connection, (sql, parameters): &Statement) -> Result<Rows> {
    let mut statement = connection.prepare(sql)?;
    let (columns, parameters) = (statement.column_count(), parameters.iter().map(|value| &value.0));
    let values = |row: &rusqlite::Row<'_>| (0..columns).map(|at| row.get(at).map(Value)).collect();
    let rows = statement.query_map(params_from_iter(parameters), values)?;
    let rows = rows.take(ROWS_MAX + 1).collect::<Result<Rows>>()?;
    if rows.len() > ROWS_MAX { Err(Refusal("too many rows: use LIMIT".into())) } else { Ok(rows) }
}

/// The README gives the reason for each refusal.
fn authorize(context: AuthContext<'_>) -> Authorization {
    match (context.action, context.database_name) {
        (Attach { .. } | Pragma { .. } | Transaction { .. } | Savepoint { .. }, _) => Deny,
        (Recursive | Function { function_name: "sqlite_add_constraint" }, _) => Deny,
        (CreateTable { table_name: "sqlite_stat1" | "sqlite_sequence" }, _) => Deny,
        (Unknown { .. } | CreateVtable { .. }, _) | (Insert { .. }, Some("temp")) => Deny,
        (Read { table_name, .. }, _) if table_name.eq_ignore_ascii_case("dbstat") => Deny,
        (_, _) => Authorization::Allow,
    }
}
