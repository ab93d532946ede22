//! A member whose records are damaged never runs again, and the other groups of its host do.

use std::fs;

use raft_core::{GroupId, NodeId};
use raft_server_groups::{GroupError, GroupHost, Start};
use raft_storage::{FileLogOptions, FileLogStore, MemSnapshotStores};
use raft_transport_mem::Hub;

use crate::cluster::{CLUSTER, PATIENCE, builder, create, member, read, write};
use crate::machine::Text;

#[tokio::test]
async fn damaged_member_is_replaced_while_the_other_groups_run() {
    let (hub, directory) = (Hub::new(), tempfile::tempdir().unwrap());
    let on_disk = async || {
        let (hub, options) = (hub.clone(), FileLogOptions::default());
        let (store, identity) =
            FileLogStore::open_host(&directory, CLUSTER, NodeId(3), options).unwrap();
        let builder = GroupHost::builder(identity).store(store).snapshots(MemSnapshotStores::new());
        builder.connect(move |inbox| Ok(hub.join(NodeId(3), inbox))).start().await.unwrap()
    };
    let in_memory =
        async |node| builder(&hub, node).settings(GroupHost::settings()).start().await.unwrap();
    let hosts = [in_memory(1).await, in_memory(2).await, on_disk().await];
    create(&hosts, 0..2).await;
    write(&hosts[2], 0, "unlucky").await;
    write(&hosts[2], 1, "a").await;
    hosts[2].shutdown().await;
    let path = directory.path().join("segments/00000000");
    let mut bytes = fs::read(&path).unwrap();
    let at = bytes.windows(7).position(|it| it == b"unlucky").unwrap();
    bytes[at] = 0;
    fs::write(path, bytes).unwrap();

    let (host, group) = (on_disk().await, GroupId(0));
    host.mark_fixed(group).await.unwrap();
    let failed = host.recover(|_| Ok(Text::default())).await.failed;
    assert!(matches!(failed[..], [(GroupId(0), GroupError::Damaged(_))]), "{failed:?}");
    assert!(failed[0].1.to_string().contains("may be the last copy"));
    assert_eq!(read(&host, 1).await, "a");
    host.create(group, Start::join(), Text::default()).await.unwrap_err();

    host.destroy(group).await.unwrap();
    let joined = host.create(group, Start::join(), Text::default()).await.unwrap().identity();
    assert!(joined.incarnation > hosts[2].identity_of(group).incarnation);
    member(&hosts[0], 0).replace_member(NodeId(3), joined.incarnation, PATIENCE).await.unwrap();
    assert_eq!(read(&host, 0).await, "unlucky");
}
