//! A node of a replicated SQLite. Each line of its input is a statement.
#![expect(clippy::print_stdout, reason = "the output of the program")]

use std::{path::Path, time::Duration, time::UNIX_EPOCH};

use raft_core::{ClusterId, Membership, NodeId, ports::PeerAddress};
use raft_server::certificates::{node_files, write_cluster};
use raft_server::{BoxError, NewCluster, Node, QuicOptions, StopReason, typed::TypedHandle};
use sqlite_example::{Database, Rows, Value};

const USAGE: &str = "usage: sqlite-example DIRECTORY [NODE ADDRESS_1 ADDRESS_2 ADDRESS_3 [create]]";

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut arguments: Vec<String> = std::env::args().skip(1).collect();
    let creates = arguments.pop_if(|last| last == "create").is_some();
    let nodes = [1, 2, 3].map(NodeId);
    let (root, id, addresses) = match arguments.as_slice() {
        [root] => return Ok(write_cluster(root, ClusterId(0x5971), nodes)?),
        [root, id, one, two, three] => (root, id.parse::<u8>()?, [one, two, three]),
        _ => return Err(USAGE.into()),
    };
    let listen = addresses.get(usize::from(id).wrapping_sub(1)).ok_or(USAGE)?.parse()?;
    let peers = nodes.into_iter().zip(addresses).map(|(id, at)| PeerAddress::new(id, at)).collect();
    let (data, tls) = (Path::new(root).join(id.to_string()), node_files(root, NodeId(id.into())));
    let (settings, options) = (Node::settings(), QuicOptions::default());
    let mut builder = Node::over_quic_with(&data, &tls, listen, settings, options)?.peers(peers);
    if creates {
        builder = builder.create_cluster(NewCluster::empty(Membership::of_voters(nodes)));
    }
    let node = builder.state_machine(Database::open(&data)?).start().await?;
    let database = TypedHandle::new(node).queries_beside(4, move |it| Database::query(&data, it));

    tokio::spawn(keep_clock(database.clone()));
    tokio::spawn(print_changes(database.clone()));
    let text = |row: &Vec<Value>| format!("{:?}", Vec::from_iter(row.iter().map(|it| &it.0)));
    for line in std::io::stdin().lines() {
        match request(&database, line?).await {
            Ok(rows) => println!("ok {}", rows.iter().map(text).collect::<String>()),
            Err(error) => println!("error: {error}"),
        }
    }
    database.node().shutdown().await;
    Ok(())
}

async fn request(database: &TypedHandle<Database>, sql: String) -> Result<Rows, BoxError> {
    if sql.trim_start().to_uppercase().starts_with("SELECT") {
        return Ok(database.read(&(sql, vec![])).await?);
    }
    Ok(database.propose(&vec![(sql, vec![])]).await??)
}

/// The leader writes its time into a table, which commands may read. The fence keeps a deposed leader
/// from writing an old time after its successor's.
async fn keep_clock(database: TypedHandle<Database>) -> Result<(), BoxError> {
    let create = "CREATE TABLE IF NOT EXISTS clock (id INTEGER PRIMARY KEY, node, seconds)";
    let node = Value(i64::try_from(database.node().identity().node.get())?.into());
    loop {
        let leading = database.node().leading().await?;
        let now = vec![node.clone(), Value(UNIX_EPOCH.elapsed()?.as_secs_f64().into())];
        let tick = vec![(create.into(), vec![]), ("REPLACE INTO clock VALUES (1,?,?)".into(), now)];
        // The next tick replaces one that fails.
        let _ = database.propose_in_term(leading.term(), &tick).await;
        let _ = tokio::time::timeout(Duration::from_secs(60), leading.ended()).await;
    }
}

/// Prints every command that is committed from now on, also one that SQLite rejects. Ends the
/// process when the node has stopped.
async fn print_changes(database: TypedHandle<Database>) {
    let mut changes = database.commands(database.node().status().await.raft.applied_index.next());
    while let Ok((id, command)) = changes.next().await.inspect_err(|error| eprintln!("{error}")) {
        println!("change {}: {command:?}", id.index);
    }
    let reason = database.node().stopped().await;
    eprintln!("the node has stopped: {reason}");
    std::process::exit(i32::from(!matches!(reason, StopReason::Shutdown)));
}
