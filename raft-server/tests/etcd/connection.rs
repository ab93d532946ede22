//! Connections of the gRPC client to the nodes of a test.

use std::sync::Arc;

use prost::Message;
use raft_server_etcd_client::messages::{PutRequest, PutResponse};
use raft_server_etcd_client::methods::PUT;
use raft_server_etcd_client::{Code, Connection, Error, Options, Responses};
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::nodes::Nodes;
use crate::process::poll::PATIENCE;
use crate::process::tls_files::{builder, presenting};

const OPTIONS: Options =
    Options { connection_window_bytes: 1 << 30, silence_max: Some(PATIENCE), ..Options::DEFAULT };

impl Nodes {
    /// Connects to the first node in plain text.
    pub(super) async fn connect(&self) -> Connection {
        self.connect_with_window(1, OPTIONS.stream_window_bytes).await.unwrap()
    }

    /// Responses that are not read stop at the window of their stream.
    pub(super) async fn connect_with_window(
        &self,
        node: u64,
        bytes: u32,
    ) -> Result<Connection, Error> {
        let options = Options { stream_window_bytes: bytes, ..OPTIONS };
        Connection::open(&format!("http://{}", self.address(node)), options).await
    }

    /// Connects to the first node, with the certificate of this name.
    pub(super) async fn connect_with_tls(&self, name: Option<&str>) -> Option<Connection> {
        let config = builder(rustls::DEFAULT_VERSIONS).dangerous();
        let config = config.with_custom_certificate_verifier(Arc::new(AnyNode));
        let mut config = presenting(config, name.map(|name| self.cluster.path(name)));
        config.alpn_protocols = vec![b"h2".to_vec()];
        let stream = TcpStream::connect(self.address(1)).await.ok()?;
        let stream = TlsConnector::from(Arc::new(config))
            .connect("localhost".try_into().unwrap(), stream)
            .await
            .ok()?;
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        Connection::over(stream, "https://localhost", OPTIONS).await.ok()
    }
}

/// Sets a key to a value of this length.
pub(super) async fn put(at: &Connection, key: &str, length: usize) -> Result<PutResponse, Error> {
    let (key, value) = (key.to_owned().into(), vec![7; length].into());
    at.call(PUT, &PutRequest { key, value, ..Default::default() }).await
}

/// The responses that were not read yet, and the status.
pub(super) async fn rest<A: Message + Default>(mut responses: Responses<A>) -> (Vec<A>, Code) {
    let mut all = Vec::new();
    loop {
        match responses.next().await {
            Ok(Some(response)) => all.push(response),
            Ok(None) => return (all, Code::Ok),
            Err(error) => return (all, error.code()),
        }
    }
}

/// The certificates of the tests name no host.
#[derive(Debug)]
struct AnyNode;

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    raft_transport_quic::signature_methods!();
}
