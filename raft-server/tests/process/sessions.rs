//! Sessions of clients that outlive a history, and of clients that share a cluster.

use raft_server::kv::protocol::{RequestBody, ResponseBody};
use raft_server::kv::state_machine::{
    Command, Op, Outcome, Output, SessionId, SessionSerial, StoreRefusal,
};
use raft_server_fixtures::raw_client::RawClient;
use raft_server_fixtures::tls::CLUSTER;
use raft_transport_quic::tls::TlsIdentity;

use super::cluster::Cluster;
use super::keys::put_of;
use super::poll::PATIENCE;
use super::program::{copy_directory, finish};
use crate::runtime::block_on;

const EXPIRED: Outcome = Outcome::Refused(StoreRefusal::SessionExpired);

/// Sends a command to the only node, again while that refuses it.
fn send(cluster: &Cluster, identity: &TlsIdentity, command: &Command) -> Output {
    let output = async {
        let (mut client, _) = RawClient::open(cluster.ports(1).client, identity).await;
        loop {
            let response = client.call(1, RequestBody::Command(command.clone())).await;
            if let ResponseBody::Output(output) = response {
                return output;
            }
            assert!(matches!(response, ResponseBody::Refused(_)), "{response:?}");
        }
    };
    block_on(async { tokio::time::timeout(PATIENCE, output).await.unwrap() })
}

fn open(cluster: &Cluster) -> SessionId {
    let output = send(cluster, &cluster.client_tls(), &Command::without_session(Op::OpenSession));
    let Outcome::SessionOpened { session } = output.outcome else { panic!("{output:?}") };
    session
}

fn put_in(session: SessionId, serial: u64) -> Command {
    Command { session: Some(SessionSerial { session, serial }), op: Op::Put(put_of("a", "v")) }
}

fn started(mut cluster: Cluster, bootstraps: bool) -> Cluster {
    cluster.start_with(1, bootstraps);
    cluster.elected();
    cluster
}

/// Each history opens sessions at the indexes at which the first one has lost some.
#[test]
fn no_later_history_gives_out_a_lost_session_id_and_saved_sessions_stay_valid() {
    let mut first = started(Cluster::with_id(CLUSTER, 1), true);
    let saved = open(&first);
    let written = send(&first, &first.client_tls(), &put_in(saved, 1));
    let (backup, copy) = (first.path("backup").display().to_string(), first.path("copy"));
    first.succeed(&["snapshot", "save", &backup]);
    first.terminate(1);
    copy_directory(&first.data_dir(1), &copy);
    let mut first = started(first, false);
    let lost = [(); 12].map(|()| open(&first));
    first.kill(1);

    std::fs::remove_dir_all(first.data_dir(1)).unwrap();
    std::fs::rename(copy, first.data_dir(1)).unwrap();
    first.recover(1, &["--apply", "--force"]).expect(0, &["applied."]);
    let restored = Cluster::with_id(CLUSTER, 1);
    finish(&mut restored.command_on(1, &["snapshot", "restore", &backup, "--same-cluster-id"]))
        .success();
    let anew = Cluster::with_id(CLUSTER, 1);
    for (cluster, is_anew) in [(first, false), (restored, false), (anew, true)] {
        let cluster = started(cluster, is_anew);
        let opened = [(); 12].map(|()| open(&cluster));
        assert!(opened.iter().all(|it| !lost.contains(it) && *it != saved), "{opened:?}, {lost:?}");
        let send = |command| send(&cluster, &cluster.client_tls(), &command);
        assert!(lost.iter().all(|it| send(put_in(*it, 1)).outcome == EXPIRED));
        if !is_anew {
            assert_eq!(send(put_in(saved, 1)), written);
            assert!(send(put_in(saved, 2)).revision > written.revision);
        }
    }
}

/// The owner's write would be taken for a retry.
#[test]
fn client_cannot_use_the_session_of_another_one() {
    let cluster = started(Cluster::with_id(CLUSTER, 1), true);
    let session = open(&cluster);
    let other = TlsIdentity::load(&cluster.tls_files("node-1")).unwrap();
    assert_eq!(send(&cluster, &other, &put_in(session, 1)).outcome, EXPIRED);
    assert_eq!(send(&cluster, &cluster.client_tls(), &put_in(session, 1)).revision.get(), 1);
}
