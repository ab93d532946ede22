//! Why a call fails.

pub use tonic::Code;

/// Why a connection or a call has failed. A request that was sent may have taken effect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server has ended the call with this status code and text.
    #[error("{1}")]
    Status(Code, String),
    /// The connection or the stream has failed, or the server violates the protocol.
    #[error(transparent)]
    Broken(Box<dyn std::error::Error + Send + Sync>),
    /// The server has responded with this HTTP status, and without a gRPC status.
    #[error("the server responds with HTTP status {0}")]
    NotGrpc(http::StatusCode),
    /// Nothing has arrived for [`Options::silence_max`](crate::Options::silence_max).
    #[error("the server does not respond")]
    Silent,
    /// A response announces this length, which is above 256 MiB.
    #[error("the server sends a response of {0} bytes")]
    TooLong(usize),
}

impl Error {
    /// The server's status code; `Unavailable` if the server has sent none.
    pub const fn code(&self) -> Code {
        if let Self::Status(code, _) = self { *code } else { Code::Unavailable }
    }

    pub(crate) fn broken(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Broken(cause.into())
    }
}
