//! The output of a benchmark: tables in Markdown, printed row by row, and the same figures as JSON.
#![expect(clippy::print_stdout, reason = "the report is the output of a benchmark")]

use std::path::PathBuf;
use std::{env, fs};

use anyhow::Context;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// Makes a [`Row`](crate::report::Row): `row!["clients" => 64, "p99 ms" => 1.5]`.
#[macro_export]
macro_rules! row {
    ($($column:expr => $value:expr),* $(,)?) => {
        vec![$(($column.to_string(), $crate::report::cell(&$value))),*]
    };
}

/// Cells with the names of their columns. All rows of a table have the same columns.
pub type Row = Vec<(String, Value)>;

/// The tables of one run.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    tables: Vec<Table>,
    /// What only the JSON has.
    details: Vec<Value>,
}

#[derive(Debug, Serialize)]
struct Table {
    title: String,
    rows: Vec<Map<String, Value>>,
}

impl Report {
    /// Begins a table. A table without rows is not printed.
    pub fn table(&mut self, title: impl Into<String>) {
        self.tables.push(Table { title: title.into(), rows: Vec::new() });
    }

    /// Prints a row of the current table.
    pub fn row(&mut self, row: Row) {
        let table = self.tables.last_mut().expect("a table was begun");
        let (columns, cells): (Vec<&str>, Vec<String>) =
            row.iter().map(|(column, value)| (column.as_str(), text(value))).unzip();
        if table.rows.is_empty() {
            println!("\n{}\n\n| {} |", table.title, columns.join(" | "));
            println!("|{}", " --- |".repeat(columns.len()));
        }
        println!("| {} |", cells.join(" | "));
        table.rows.push(row.into_iter().collect());
    }

    /// Adds to `details` of the JSON, and prints nothing.
    pub fn detail(&mut self, detail: impl Serialize) {
        self.details.push(json!(detail));
    }

    /// Writes the JSON to `file`, or else to `bench/NAME.json` in the target directory.
    pub fn write(&self, name: &str, file: Option<PathBuf>) -> anyhow::Result<()> {
        let program = env::current_exe()?;
        let target = program.ancestors().nth(2).context("the program is in no target directory")?;
        let file = file.unwrap_or_else(|| target.join(format!("bench/{name}.json")));
        file.parent().map(fs::create_dir_all).transpose()?;
        let written = fs::write(&file, format!("{:#}\n", json!(self)));
        written.with_context(|| format!("cannot write {}", file.display()))?;
        println!("\nwritten to {}", file.display());
        Ok(())
    }
}

/// The value of a cell. `None` and NaN are empty.
pub fn cell(value: &impl Serialize) -> Value {
    json!(value)
}

/// Rounded, with commas between thousands.
pub fn grouped(figure: f64) -> String {
    let mut digits = format!("{figure:.0}");
    for place in (1..digits.len().saturating_sub(2)).rev().step_by(3) {
        digits.insert(place, ',');
    }
    digits
}

/// Fractions have about three significant digits.
fn text(value: &Value) -> String {
    match (value, value.as_f64()) {
        (Value::Null, _) => String::new(),
        (Value::Bool(is_true), _) => if *is_true { "yes" } else { "**no**" }.to_owned(),
        (Value::String(text), _) => text.clone(),
        (_, Some(figure)) if !value.is_f64() || figure == 0.0 || figure >= 100.0 => grouped(figure),
        (_, Some(figure @ 10.0..)) => format!("{figure:.1}"),
        (_, Some(figure)) => format!("{figure:.2}"),
        (_, None) => value.to_string(),
    }
}
