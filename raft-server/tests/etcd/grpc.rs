//! gRPC, in plain text and over TLS.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use raft_core::{ClusterId, NodeId};
use raft_server::certificates::Validity;
use raft_server::kv::messages::etcd::{PutRequest, PutResponse, RangeRequest, RangeResponse};
use raft_transport_quic::tls::PeerIdentity;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

use super::nodes::{Nodes, bytes};
use crate::process::poll::until;
use crate::runtime::runtime;

struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Option<Self> {
        let (sender, connection) =
            handshake(TokioExecutor::new(), TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        Some(Self(sender))
    }

    async fn call<M: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<M, Status> {
        let length = u32::try_from(request.encoded_len()).unwrap().to_be_bytes();
        let body = Full::new([&[0], &length[..], &request.encode_to_vec()].concat().into());
        let request = hyper::Request::post(format!("http://localhost/etcdserverpb.{method}"));
        let response = self
            .0
            .send_request(request.header("content-type", "application/grpc").body(body).unwrap());
        let (head, body) =
            response.await.map_err(|error| Status::unavailable(error.to_string()))?.into_parts();
        if let Some(status) = Status::from_header_map(&head.headers) {
            return Err(status);
        }
        let body = body.collect().await.unwrap();
        assert_eq!(Status::from_header_map(body.trailers().unwrap()).unwrap().code(), Code::Ok);
        let mut message = body.to_bytes();
        let prefix = message.split_to(5);
        assert_eq!(prefix[1..], u32::try_from(message.len()).unwrap().to_be_bytes());
        Ok(M::decode(message).unwrap())
    }

    async fn put(&mut self, key: String, length: usize) -> Result<PutResponse, Status> {
        self.call(
            "KV/Put",
            &PutRequest { key: key.into(), value: vec![7; length].into(), ..Default::default() },
        )
        .await
    }
}

#[test]
fn large_range_arrives_whole_and_large_requests_are_refused() {
    let nodes = Nodes::started(1);
    runtime().block_on(async {
        let mut connection =
            Connection::over(TcpStream::connect(nodes.address(1)).await.unwrap()).await.unwrap();
        for number in 0..9 {
            connection.put(format!("k{number}"), 900_000).await.unwrap();
        }
        let all =
            RangeRequest { key: "k".into(), range_end: "l".into(), limit: 8, ..Default::default() };
        let range: RangeResponse = connection.call("KV/Range", &all).await.unwrap();
        assert_eq!(
            (range.kvs.len(), range.more, range.count, &range.kvs[7].key[..]),
            (8, true, 9, &b"k7"[..])
        );
        let refused = connection.put("k".into(), 1_600_000).await.unwrap_err();
        assert_eq!(
            (refused.code(), refused.message()),
            (Code::InvalidArgument, "etcdserver: request is too large")
        );
        assert_eq!(
            connection.put("k".into(), 2_200_000).await.unwrap_err().code(),
            Code::ResourceExhausted
        );
        assert_eq!(
            connection.call::<()>("KV/Other", &()).await.unwrap_err().code(),
            Code::Unimplemented
        );
    });
    let range = nodes.ok(1, "kv/range", &json!({ "key": bytes("k"), "range_end": bytes("l") }));
    assert_eq!((range["kvs"].as_array().unwrap().len(), &range["count"]), (9, &json!("9")));
}

#[test]
fn by_default_only_clients_with_a_certificate_of_the_cluster_are_served() {
    let mut nodes = Nodes::new(1, "");
    nodes.cluster.start(1);
    let other =
        PeerIdentity::Node { cluster: ClusterId(nodes.cluster.id().0 ^ 1), node: NodeId(1) };
    nodes.cluster.certify("other", &other, Validity::ten_years());
    let put = async |name: Option<&str>| {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap();
        let config = config.dangerous().with_custom_certificate_verifier(Arc::new(AnyNode));
        let mut config = match name
            .map(|name| ["pem", "key"].map(|kind| nodes.cluster.path(&format!("{name}.{kind}"))))
        {
            None => config.with_no_client_auth(),
            Some([certificate, key]) => {
                let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
                config
                    .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap())
                    .unwrap()
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        let stream = TcpStream::connect(nodes.address(1)).await.ok()?;
        let stream = TlsConnector::from(Arc::new(config))
            .connect("localhost".try_into().unwrap(), stream)
            .await
            .ok()?;
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        Connection::over(stream).await?.put("a".into(), 1).await.ok()
    };
    runtime().block_on(async {
        until(async || put(Some("client")).await, || nodes.cluster.log(1)).await;
        assert_eq!((put(None).await, put(Some("other")).await), (None, None));
        if let Some(mut plain) =
            Connection::over(TcpStream::connect(nodes.address(1)).await.unwrap()).await
        {
            plain.put("a".into(), 1).await.unwrap_err();
        }
    });
}

/// The certificates of the tests name no host.
#[derive(Debug)]
struct AnyNode;

type Verified<T> = Result<T, rustls::Error>;

impl ServerCertVerifier for AnyNode {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Verified<ServerCertVerified> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Verified<HandshakeSignatureValid> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        rustls::crypto::ring::default_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}
