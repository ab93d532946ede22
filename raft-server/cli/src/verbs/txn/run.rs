//! `txn`: a transaction as text.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use raft_server_client::Revisioned;
use raft_server_operations::config::saved_text;
use raft_server_program::verbs::{ClusterArgs, Ended, VerbError};
use raft_server_protocol::commands::{Txn, TxnOp};

use super::parse;
use crate::output::connect;
use crate::verbs::stdin::Wanted;
use crate::verbs::{deletion, stdin};

/// A transaction on standard input. A byte of a command has four characters at most.
const INPUT: Wanted =
    Wanted { what: "the transaction", bytes_max: 16 << 20, remedy: "split it into several" };

/// The part of `--help` that documents the syntax of a transaction.
pub(crate) const HELP: &str = "\
Syntax:
  if COMPARISON and COMPARISON ... then OPERATION ; OPERATION ... else OPERATION ; ...
  OPERATION ; OPERATION ...                   without comparisons

Comparisons (the relation is = != < or >):
  value(KEY) = VALUE       version(KEY) = N      exists(KEY)
  created(KEY) < REVISION  modified(KEY) > REVISION  missing(KEY)
Operations:
  put KEY VALUE
  get KEY   get KEY --prefix   get START END
  del KEY   del KEY --prefix   del START END

A line break separates operations like `;`. `#` after a blank starts a comment. Quote keys and
values that contain blanks, quotes or one of ( ) ; # = ! < >, and those that are keywords:
'literal', or \"with escapes \\n \\t \\\\ \\\" \\x00\".

Of several arguments, each that is a key or a value is taken as it is, with any quotes, so that no
variable is changed or executed.
  raft-server txn put note \"$text\" ';' put time \"$now\"

Example:
  raft-server txn 'if missing(lock) then put lock me else get lock'

Exit codes: 0 if all comparisons were true, 3 if one was false and the `else` operations were
applied; the others are listed in `raft-server get --help`.";

#[derive(Args, Debug)]
pub(crate) struct TxnArgs {
    /// The transaction [default: standard input]
    #[arg(allow_negative_numbers = true)]
    text: Vec<OsString>,
    /// Permit `del` with an empty prefix, or an empty start of its range
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn run(args: TxnArgs) -> Result<Ended, VerbError> {
    let txn = transaction(args.text)?;
    for operation in txn.then.iter().chain(&txn.otherwise) {
        if let TxnOp::DeleteRange(delete) = operation
            && !args.all
        {
            deletion::check_start(&delete.range)?;
        }
    }
    let is_conditional = !txn.compare.is_empty();
    let (client, printer) = connect(&args.cluster)?;
    let Revisioned { revision, value } = client.txn(txn).await?;
    printer.txn(revision, &value, is_conditional).map_err(VerbError::Print)?;
    Ok(if value.succeeded { Ended::Done } else { Ended::No })
}

/// Parses the arguments, or standard input if there are none.
fn transaction(mut arguments: Vec<OsString>) -> Result<Txn, VerbError> {
    let parsed = if arguments.len() > 1 {
        parse::parse_arguments(arguments)
    } else {
        let bytes = match arguments.pop() {
            Some(text) => text.into_vec(),
            None => stdin::read(INPUT)?,
        };
        let text = saved_text::decode(bytes).ok_or_else(|| {
            VerbError::Usage("the transaction is not UTF-8: write other bytes as \\x00".to_owned())
        })?;
        parse::parse(&text)
    };
    parsed.map_err(|error| VerbError::Usage(error.to_string()))
}
