//! Nodes over QUIC in one process.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, MemberInfo, Membership, MembershipChange, NodeId};
use raft_server::certificates::{node_files, write_cluster};
use raft_server::typed::TypedHandle;
use raft_server::{BoxError, CapturedState, NewCluster, Node, StopReason, Survivor};
use sqlite_example::{Database, Value};

use crate::kit::statement;

/// Fails a test that would wait for ever.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

pub(crate) fn free_addresses<const COUNT: usize>() -> [SocketAddr; COUNT] {
    let sockets = [(); COUNT].map(|()| UdpSocket::bind("127.0.0.1:0").expect("a port is free"));
    sockets.each_ref().map(|socket| socket.local_addr().expect("it is bound"))
}

fn founders() -> Membership {
    Membership::of_voters([NodeId(1)])
}

/// Node 1 is the only founder, and keeps no entry that it need not keep.
async fn start(
    root: &Path,
    node: u64,
    listen: SocketAddr,
    founder: SocketAddr,
    cluster: Option<NewCluster>,
) -> Result<TypedHandle<Database>, BoxError> {
    let (data, tls) = (root.join(node.to_string()), node_files(root, NodeId(node)));
    let mut settings = Node::settings();
    (settings.compaction.kept_entries_max, settings.compaction.follower_bytes_max) = (0, 0);
    let peers = vec![PeerAddress::new(NodeId(1), founder.to_string())];
    let options = raft_server::QuicOptions::default();
    let mut builder = Node::over_quic_with(&data, &tls, listen, settings, options)?.peers(peers);
    if let Some(cluster) = cluster {
        builder = builder.create_cluster(cluster);
    }
    let node = builder.state_machine(Database::open(&data)?).start().await?;
    let database = TypedHandle::new(node).time_max(WAIT_MAX);
    Ok(database.queries_beside(1, move |query| Database::query(&data, query)))
}

#[tokio::test]
async fn new_member_gets_the_database_as_a_file() -> Result<(), BoxError> {
    let (root, [one, two]) = (tempfile::tempdir()?, free_addresses());
    write_cluster(&root, ClusterId(1), [1, 2].map(NodeId))?;
    let founder = start(root.path(), 1, one, one, Some(NewCluster::empty(founders()))).await?;
    let insert = ("INSERT INTO t VALUES (?)".to_owned(), vec![Value(vec![0, 255].into())]);
    founder.propose(&vec![statement("CREATE TABLE t (a)"), insert.clone()]).await??;
    founder.node().compact().await?;

    let member = start(root.path(), 2, two, one, None).await?;
    let info = MemberInfo { peer_address: two.to_string(), ..MemberInfo::default() };
    let add = MembershipChange::AddLearner { node: NodeId(2), info };
    founder.node().change_membership_within(add, None, WAIT_MAX).await?;
    assert_eq!(member.read(&statement("SELECT a FROM t")).await?, [insert.1]);
    assert!(member.node().status().await.counters.snapshots_restored > 0);
    member.node().shutdown().await;
    founder.node().shutdown().await;
    Ok(())
}

/// A close would move the write-ahead log into the database, and delete the files that have those names now.
#[tokio::test]
async fn shutdown_leaves_the_database_open_if_its_directory_was_exchanged() -> Result<(), BoxError>
{
    let (root, [address]) = (tempfile::tempdir()?, free_addresses());
    write_cluster(&root, ClusterId(1), [NodeId(1)])?;
    let cluster = Some(NewCluster::empty(founders()));
    let database = start(root.path(), 1, address, address, cluster).await?;
    database.propose(&vec![statement("CREATE TABLE t (a)")]).await??;
    let (data, names) = (root.path().join("1"), ["data.sqlite-wal", "data.sqlite-shm"]);
    std::fs::rename(&data, root.path().join("hidden"))?;
    std::fs::create_dir(&data)?;
    // SQLite notices another database file, but not another directory with the same one.
    std::fs::hard_link(root.path().join("hidden/data.sqlite"), data.join("data.sqlite"))?;
    names.iter().try_for_each(|name| std::fs::write(data.join(name), "of the volume"))?;
    database.node().shutdown().await;
    for name in names {
        assert_eq!(std::fs::read_to_string(data.join(name))?, "of the volume");
    }
    assert!(matches!(database.node().stopped().await, StopReason::DirectoryChanged(_)));
    Ok(())
}

/// The state is a set of files, which the scratch database holds until the backup is saved.
#[tokio::test]
async fn database_of_a_survivor_is_salvaged_and_restored() -> Result<(), BoxError> {
    let ([old, new], [one, two]) = ([tempfile::tempdir()?, tempfile::tempdir()?], free_addresses());
    for root in [&old, &new] {
        write_cluster(root, ClusterId(1), [NodeId(1)])?;
    }
    let lost = start(old.path(), 1, one, one, Some(NewCluster::empty(founders()))).await?;
    lost.propose(&vec![statement("CREATE TABLE t (a)")]).await??;
    lost.node().compact().await?;
    lost.propose(&vec![statement("INSERT INTO t VALUES (7)")]).await??;
    lost.node().shutdown().await;

    let (data, scratch, file) =
        (old.path().join("1"), tempfile::tempdir()?, new.path().join("backup"));
    let survivor = Survivor::in_directory(&data)?;
    survivor.salvage(Database::open(&data)?, Database::open(scratch.path())?)?.save(&file)?;
    drop(scratch);
    let cluster = NewCluster::from_backup(founders(), CapturedState::open(&file)?);
    let restored = start(new.path(), 1, two, two, Some(cluster)).await?;
    assert_eq!(restored.read(&statement("SELECT a FROM t")).await?, [[Value(7.into())]]);
    restored.node().shutdown().await;
    Ok(())
}
