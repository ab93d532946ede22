//! A client for gRPC.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use raft_server::kv::messages::etcd::{PutRequest, PutResponse};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::{Code, Status};

use super::nodes::Nodes;
use crate::process::poll::PATIENCE;

#[derive(Clone)]
pub(super) struct Connection(SendRequest<Full<Bytes>>);

/// The responses of a stream.
pub(super) struct Responses(Incoming, BytesMut);

impl Connection {
    /// Connects to the first node, with the certificate of this name.
    pub(super) async fn with_tls(nodes: &Nodes, name: Option<&str>) -> Option<Self> {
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
        Self::over(stream).await
    }

    pub(super) async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Option<Self> {
        let (sender, connection) =
            handshake(TokioExecutor::new(), TokioIo::new(stream)).await.ok()?;
        tokio::spawn(connection);
        Some(Self(sender))
    }

    /// Connects to a node in plain text. Responses that are not read stop at the window of their stream.
    pub(super) async fn plain(nodes: &Nodes, node: u64, window_bytes: u32) -> Self {
        let stream = TcpStream::connect(nodes.address(node)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let mut builder = Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(window_bytes).initial_connection_window_size(1 << 30);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    pub(super) async fn call<M: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<M, Status> {
        let Responses(body, _) = self.stream(method, std::slice::from_ref(request)).await?;
        let body = body.collect().await.unwrap();
        assert_eq!(Status::from_header_map(body.trailers().unwrap()).unwrap().code(), Code::Ok);
        let mut message = body.to_bytes();
        let prefix = message.split_to(5);
        assert_eq!(prefix[1..], u32::try_from(message.len()).unwrap().to_be_bytes());
        Ok(M::decode(message).unwrap())
    }

    pub(super) async fn stream(
        &mut self,
        method: &str,
        requests: &[impl Message],
    ) -> Result<Responses, Status> {
        let mut body = Vec::new();
        for request in requests {
            body.push(0);
            body.extend(u32::try_from(request.encoded_len()).unwrap().to_be_bytes());
            request.encode(&mut body).unwrap();
        }
        let package = if method.contains('.') { "" } else { "etcdserverpb." };
        let request = hyper::Request::post(format!("http://localhost/{package}{method}"));
        let request = request.header("content-type", "application/grpc");
        let response = self.0.send_request(request.body(Full::new(body.into())).unwrap());
        let (head, body) =
            response.await.map_err(|error| Status::unavailable(error.to_string()))?.into_parts();
        Status::from_header_map(&head.headers)
            .map_or_else(|| Ok(Responses(body, BytesMut::new())), Err)
    }

    /// The body of a page, once its head has arrived.
    pub(super) async fn page(&mut self, path: &str) -> Incoming {
        let request = hyper::Request::get(format!("http://localhost{path}")).body(Full::default());
        self.0.send_request(request.unwrap()).await.unwrap().into_body()
    }

    pub(super) async fn put(&mut self, key: String, length: usize) -> Result<PutResponse, Status> {
        self.call(
            "KV/Put",
            &PutRequest { key: key.into(), value: vec![7; length].into(), ..Default::default() },
        )
        .await
    }
}

impl Responses {
    /// The messages that were not read yet, and the status.
    pub(super) async fn rest<M: Message + Default>(self) -> (Vec<M>, Status) {
        let Self(body, mut bytes) = self;
        let body = timeout(PATIENCE, body.collect()).await.expect("the stream ends").unwrap();
        let status = Status::from_header_map(body.trailers().unwrap()).unwrap();
        bytes.extend_from_slice(&body.to_bytes());
        let mut messages = Vec::new();
        while let Some(&[_, a, b, c, d]) = bytes.first_chunk() {
            let message = bytes.split_to(5 + u32::from_be_bytes([a, b, c, d]) as usize);
            messages.push(M::decode(&message[5..]).unwrap());
        }
        (messages, status)
    }

    pub(super) async fn next<M: Message + Default>(&mut self) -> M {
        loop {
            if let Some(&[_, a, b, c, d]) = self.1.first_chunk()
                && let length = 5 + u32::from_be_bytes([a, b, c, d]) as usize
                && self.1.len() >= length
            {
                return M::decode(&self.1.split_to(length)[5..]).unwrap();
            }
            let frame = timeout(PATIENCE, self.0.frame()).await.expect("a response arrives");
            self.1.extend_from_slice(frame.unwrap().unwrap().data_ref().unwrap());
        }
    }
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
