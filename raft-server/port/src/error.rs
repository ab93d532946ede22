//! Why a client port cannot be opened, and why a connection is closed.

use std::net::SocketAddr;
use std::time::Duration;

use quinn::{ReadError, WriteError};
use raft_server_protocol::wire::{FrameError, HelloMismatch};
use raft_transport_quic::CloseCode;
use raft_transport_quic::tls::TlsError;

/// The most time from the end of the handshake to the hello of the client.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The most time that a large request may take to arrive, once there is space for it.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a client port cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientApiError {
    /// The address is in use or not permitted.
    #[error("cannot listen for clients at {address} (UDP): {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The operating system refused a thread.
    #[error("a thread for the handshakes of clients could not be started: {0}")]
    Thread(#[source] std::io::Error),
}

/// Why a connection of a client is closed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum ConnectionError {
    #[error("no hello within {} s", HELLO_TIMEOUT.as_secs())]
    HelloTimeout,
    #[error(transparent)]
    Mismatch(#[from] HelloMismatch),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("a request other than a ping on the stream for pings")]
    NotAPing,
    #[error("a request of {bytes} bytes did not arrive within {} s", REQUEST_TIMEOUT.as_secs())]
    RequestTimeout { bytes: usize },
    #[error("{0}")]
    Certificate(String),
    #[error("this node has learned of the roles of its peers: connect again")]
    Roles,
    #[error("this node has learned of a recovery: connect again")]
    Recovery,
    #[error("the client does not read its responses")]
    WriteTimeout,
    #[error("the stream failed: {0}")]
    Read(#[from] ReadError),
    #[error("the stream failed: {0}")]
    Write(#[from] WriteError),
}

impl ConnectionError {
    /// Whether the client has closed the connection or become unreachable, which is not its fault.
    pub(crate) const fn is_lost(&self) -> bool {
        matches!(
            self,
            Self::Read(ReadError::ConnectionLost(_)) | Self::Write(WriteError::ConnectionLost(_))
        )
    }

    /// The code that the connection is closed with.
    pub(crate) const fn code(&self) -> CloseCode {
        match self {
            Self::HelloTimeout | Self::NotAPing => CloseCode::Protocol,
            Self::Mismatch(HelloMismatch::Version { .. }) => CloseCode::Version,
            Self::Mismatch(HelloMismatch::Cluster { .. }) => CloseCode::WrongCluster,
            Self::Frame(FrameError::TooLarge { .. }) => CloseCode::FrameTooLarge,
            Self::Frame(FrameError::Malformed(_) | FrameError::TrailingBytes(_)) => {
                CloseCode::Malformed
            }
            Self::RequestTimeout { .. } | Self::WriteTimeout => CloseCode::Overloaded,
            Self::Certificate(_) => CloseCode::Certificate,
            Self::Roles | Self::Recovery | Self::Read(_) | Self::Write(_) => CloseCode::Shutdown,
        }
    }
}
