//! Any bytes as a request of etcd's API to a node that is started as the program starts it.
//!
//! All inputs of a run go to the same node, so that a failure may need earlier ones to be repeated.

use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use prost::Message;
use raft_core::{ClusterId, NodeId};
use raft_server_daemon::config::{Member, with_defaults};
use raft_server_daemon::loopback::ports::LoopbackPorts;
use raft_server_daemon::{Environment, Server, start};
use raft_server_protocol::certificates::{Authority, Validity};
use raft_server_service::service::{Caller, Services};
use raft_server_store::access::Access;
use raft_server_store::etcd_types::etcd::{PutRequest, RangeRequest};
use raft_server_store::etcd_types::{Code, Error, OPS_MAX, check_nesting};
use raft_testkit::altered::Target;
use raft_transport_quic::tls::PeerIdentity;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::timeout;

pub const TARGET: Target = ("running_server", request, samples);

const CLUSTER: ClusterId = ClusterId(1);
const METHODS: u8 = 16;
/// Locks and watches may wait for ever.
const WAIT_MAX: Duration = Duration::from_millis(20);

static NODE: LazyLock<(Runtime, Server, TempDir)> = LazyLock::new(|| {
    let (runtime, directory) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
    let ports: Vec<_> = LoopbackPorts::reserve(2, 0).unwrap().udp().collect();
    let member = Member { id: 1, peer: ports[0].to_string(), client: ports[1].to_string() };
    let mut config = with_defaults(CLUSTER, NodeId(1), vec![member], directory.path()).unwrap();
    config.bootstrap = true;
    let authority = Authority::new("the fuzzer").unwrap();
    let files = config.tls.clone().unwrap();
    std::fs::write(&files.ca, authority.certificate_pem()).unwrap();
    let holder = PeerIdentity::Node { cluster: CLUSTER, node: NodeId(1) };
    let issued = authority.issue(&holder, Validity::ten_years()).unwrap();
    issued.write(&files.certificate, &files.key).unwrap();
    let server = runtime.block_on(start(config, Environment::default())).unwrap();
    runtime.block_on(server.node.wait_for_leader(Duration::from_secs(10))).unwrap();
    (runtime, server, directory)
});

/// The first byte chooses the method. No request stops the node or causes an internal error.
fn request(bytes: &[u8]) {
    let Some((&method, message)) = bytes.split_first() else { return };
    let (services, message) = (|| NODE.1.clients.services(), message.to_vec());
    // The node starts on another thread: the allocations of this one are counted for the input.
    let ended = std::thread::spawn(move || {
        let served = async { timeout(WAIT_MAX, call(&services(), method, &message)).await };
        NODE.0.block_on(served)
    });
    if let Ok(Some(Err(error))) = ended.join().unwrap() {
        assert_ne!(error.code(), Code::Internal, "{error}");
    }
    assert!(NODE.1.node.stopped().now_or_never().is_none(), "the node has stopped");
}

/// `None` if the port would not decode the message.
async fn call(services: &Services, method: u8, message: &[u8]) -> Option<Result<(), Error>> {
    let grants = Access::default().grants_without_certificate();
    let caller = Caller::new(grants, Ipv4Addr::LOCALHOST.into(), true);
    macro_rules! unary {
        ($method:ident) => {
            services.$method(&caller, Message::decode(message).ok()?).await.map(drop)
        };
    }
    Some(match method % METHODS {
        0 => unary!(put),
        1 => unary!(range),
        2 => unary!(delete_range),
        3 => {
            check_nesting(message, OPS_MAX).ok()?;
            unary!(txn)
        }
        4 => unary!(compact),
        5 => unary!(lease_grant),
        6 => unary!(lease_revoke),
        7 => unary!(lease_time_to_live),
        8 => unary!(lock),
        9 => unary!(unlock),
        10 => unary!(campaign),
        11 => unary!(proclaim),
        12 => unary!(resign),
        13 => unary!(leader),
        14 => unary!(hash_kv),
        _ => {
            let requests = stream::iter([Ok(Message::decode(message).ok()?)]);
            services.watch(caller, requests).count().await;
            Ok(())
        }
    })
}

fn samples() -> Vec<Vec<u8>> {
    let put = PutRequest { key: "a".into(), value: "b".into(), ..Default::default() };
    let range = RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
    let messages = [put.encode_to_vec(), range.encode_to_vec(), b"\x08\x05\x10\x01".to_vec()];
    let sample = |method| messages.iter().map(move |it| [&[method][..], it].concat());
    (0..METHODS).flat_map(sample).collect()
}
