//! Close codes of connections, and descriptions of why a connection was closed.

use bytes::Bytes;
use quinn::{Connection, ConnectionError, TransportErrorCode, VarInt};
use raft_core::ports::{ConnectionFailure, PeerRefusal};

/// What helps if connections time out. QUIC cannot tell a node that has stopped from packets that are dropped.
const CHECK_UDP: &str = "check that the other node runs, and that no firewall drops UDP packets between the two \
                         nodes in either direction";

/// The application error code with which a connection is closed. The numbers are part of both
/// protocols. A close also carries a text for logs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum CloseCode {
    /// The node shuts down.
    Shutdown = 0,
    /// The connection has negotiated a protocol that belongs to another port, or none.
    WrongPort = 1,
    /// The certificate contains no identity.
    NoIdentity = 2,
    /// The holder of the certificate belongs to another cluster.
    WrongCluster = 3,
    /// The holder is not the dialled node, or is the accepting node itself.
    WrongNode = 4,
    /// The holder is not a node.
    NotANode = 5,
    /// A frame exceeds the size limit.
    FrameTooLarge = 6,
    /// The content of a frame is not a message.
    Malformed = 7,
    /// The envelope of a message contradicts the certificates: another cluster, sender or
    /// recipient.
    WrongSender = 8,
    /// Another connection of the same pair of nodes is in use or preferred.
    Replaced = 9,
    /// The node was removed from the peer set.
    Removed = 10,
    /// The protocol was violated, or a step of it took too long.
    Protocol = 11,
    /// There are too many connections, or responses are not read.
    Overloaded = 12,
    /// The node is not in the peer set.
    NotAPeer = 13,
    /// The two sides support no common protocol version.
    Version = 14,
    /// The side that receives the close is not the incarnation that the closing side admits.
    WrongIncarnation = 15,
    /// The closing side is not the incarnation that the side that receives the close admits.
    NotAdmitted = 16,
    /// The two nodes were bootstrapped with different memberships.
    OtherBootstrap = 17,
    /// The certificate of the side that receives the close has expired or was revoked, or its authority is
    /// not trusted any more.
    Certificate = 18,
    /// Another process runs as the same node.
    RunsTwice = 19,
}

impl From<CloseCode> for VarInt {
    fn from(code: CloseCode) -> Self {
        Self::from_u32(code as u32)
    }
}

/// Whether the other side has given a connection up before the end of its handshake. It needs the connection
/// no more, as when another one was quicker: this is no failure.
#[must_use]
pub fn is_withdrawn(close: &ConnectionError) -> bool {
    matches!(
        close,
        ConnectionError::ConnectionClosed(close)
            if close.error_code == TransportErrorCode::APPLICATION_ERROR
    )
}

/// Whether the peer has given a dial up just after its handshake, as when another connection was quicker.
pub(crate) fn is_dropped(close: &ConnectionError) -> bool {
    is_withdrawn(close)
        || matches!(
            close,
            ConnectionError::ApplicationClosed(close) if close.error_code == CloseCode::Shutdown.into()
        )
}

/// Whether the peer closed a connection because it prefers another one of the pair.
pub(crate) fn is_replaced(close: &ConnectionError) -> bool {
    matches!(
        close,
        ConnectionError::ApplicationClosed(close) if close.error_code == CloseCode::Replaced.into()
    )
}

/// The refusal of this node that a close by the peer states; `None` if the close states none.
pub(crate) fn refusal_in(close: &ConnectionError) -> Option<PeerRefusal> {
    let ConnectionError::ApplicationClosed(close) = close else { return None };
    let refusals = [
        (CloseCode::NotAPeer, PeerRefusal::NotAPeer),
        (CloseCode::Removed, PeerRefusal::NotAPeer),
        (CloseCode::WrongIncarnation, PeerRefusal::WrongIncarnation),
        (CloseCode::OtherBootstrap, PeerRefusal::OtherBootstrap),
        (CloseCode::Version, PeerRefusal::Version),
    ];
    let found = refusals.into_iter().find(|&(code, _)| close.error_code == code.into());
    found.map(|(_, refusal)| refusal)
}

/// The kind of failure that a close is.
pub(crate) fn failure_in(close: &ConnectionError) -> ConnectionFailure {
    use CloseCode::{
        Certificate, NoIdentity, NotANode, NotAdmitted, RunsTwice, Shutdown, WrongCluster,
        WrongNode, WrongPort,
    };
    // A connection that is merely dropped has the code of a shutdown, and no text.
    let has_code = |code: CloseCode| {
        let ConnectionError::ApplicationClosed(close) = close else { return false };
        close.error_code == code.into() && !close.reason.is_empty()
    };
    let refusals = [
        Certificate,
        NoIdentity,
        NotANode,
        NotAdmitted,
        RunsTwice,
        WrongCluster,
        WrongNode,
        WrongPort,
    ];
    let is_of_tls = matches!(close, ConnectionError::TransportError(it) if is_tls(it.code))
        || matches!(close, ConnectionError::ConnectionClosed(it) if is_tls(it.error_code));
    if is_of_tls || refusals.into_iter().any(has_code) || refusal_in(close).is_some() {
        ConnectionFailure::Refused
    } else if has_code(Shutdown) {
        ConnectionFailure::Stopped
    } else {
        ConnectionFailure::Other
    }
}

/// Closes a connection. An introduction follows the text after a zero byte.
pub(crate) fn close_with(
    connection: &Connection,
    code: CloseCode,
    text: &str,
    introduction: Option<&[u8]>,
) {
    let parts = [text.as_bytes()].into_iter().chain(introduction);
    connection.close(code.into(), &parts.collect::<Vec<_>>().join(&0));
}

/// The introduction in a close by the peer.
pub(crate) fn introduction_in(close: &ConnectionError) -> Option<Bytes> {
    let ConnectionError::ApplicationClosed(close) = close else { return None };
    Some(close.reason.slice(close.reason.iter().position(|&byte| byte == 0)? + 1..))
}

/// Describes why a connection was closed, and by which side.
pub(crate) fn describe_close(close: &ConnectionError) -> String {
    match close {
        ConnectionError::TransportError(error) if is_tls(error.code) => {
            format!("refused here: {}", tls_reason(&error.reason))
        }
        ConnectionError::TransportError(error) => format!("QUIC protocol error: {error}"),
        ConnectionError::ConnectionClosed(close) if is_tls(close.error_code) => {
            let reason = printable(&close.reason);
            // The words of Go, for which operators of etcd search.
            let is_of_certificate = reason.starts_with("invalid peer certificate");
            let alert =
                if is_of_certificate { " (remote error: tls: bad certificate)" } else { "" };
            format!("refused by the other side: {}{alert}", tls_reason(&reason))
        }
        ConnectionError::ConnectionClosed(ended)
            if is_dropped(close) && ended.reason.is_empty() =>
        {
            given_up()
        }
        ConnectionError::ConnectionClosed(close) => {
            format!(
                "closed by the QUIC layer of the other side: {} {}",
                close.error_code,
                printable(&close.reason)
            )
        }
        ConnectionError::ApplicationClosed(ended)
            if is_dropped(close) && ended.reason.is_empty() =>
        {
            given_up()
        }
        ConnectionError::ApplicationClosed(close) if close.reason.is_empty() => {
            format!("closed by the other side with code {}", close.error_code)
        }
        ConnectionError::ApplicationClosed(close) => {
            format!("closed by the other side: {}", printable(&close.reason))
        }
        ConnectionError::Reset => "the other side has restarted".to_owned(),
        ConnectionError::TimedOut => {
            format!("no packet arrived from the other side within the idle timeout; {CHECK_UDP}")
        }
        ConnectionError::LocallyClosed => "closed by this side".to_owned(),
        ConnectionError::VersionMismatch => {
            "the other side supports no common version of QUIC".to_owned()
        }
        ConnectionError::CidsExhausted => "no connection ids are left".to_owned(),
    }
}

/// Describes the close that QUIC sends for a connection that is dropped, mostly at the handshake timeout.
fn given_up() -> String {
    format!(
        "the other side has given the connection up, as it does if no response of this node arrives in time; \
         {CHECK_UDP}"
    )
}

fn is_tls(code: TransportErrorCode) -> bool {
    const CRYPTO_ERRORS: std::ops::Range<u64> = 0x100..0x200;
    CRYPTO_ERRORS.contains(&u64::from(code))
}

/// Removes the text that rustls adds around the text of this crate's verifier.
fn tls_reason(reason: &str) -> &str {
    const OPENING: &str = "invalid peer certificate: Other(OtherError(";
    match reason.strip_prefix(OPENING) {
        Some(inner) => inner.strip_suffix("))").unwrap_or(inner),
        None => reason,
    }
}

/// Shortens a reason and escapes its control characters: the other side chooses it, and it is
/// logged.
fn printable(reason: &[u8]) -> String {
    const SHOWN_CHARS_MAX: usize = 400;
    let text = String::from_utf8_lossy(reason.split(|&byte| byte == 0).next().unwrap_or_default());
    text.chars().take(SHOWN_CHARS_MAX).map(|c| if c.is_control() { '?' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use quinn::{ApplicationClose, ConnectionClose};

    use super::*;

    fn closed(code: CloseCode, reason: &'static str) -> ConnectionError {
        let close = ApplicationClose { error_code: code.into(), reason: reason.into() };
        ConnectionError::ApplicationClosed(close)
    }

    #[test]
    fn close_tells_a_refusal_from_a_stop_and_from_a_timeout() {
        use ConnectionFailure::{Other, Refused, Stopped};
        let closes = [
            closed(CloseCode::WrongCluster, "cluster 7"),
            closed(CloseCode::Shutdown, "the node shuts down"),
            closed(CloseCode::Shutdown, ""),
            ConnectionError::TimedOut,
        ];
        assert_eq!(closes.each_ref().map(failure_in), [Refused, Stopped, Other, Other]);
    }

    /// These are all that a node learns of a firewall that drops packets.
    #[test]
    fn close_after_a_timeout_of_either_side_says_what_to_check() {
        let in_handshake = ConnectionError::ConnectionClosed(ConnectionClose {
            error_code: TransportErrorCode::APPLICATION_ERROR,
            frame_type: None,
            reason: "".into(),
        });
        for close in [closed(CloseCode::Shutdown, ""), in_handshake, ConnectionError::TimedOut] {
            let text = describe_close(&close);
            assert!(text.contains("no firewall drops UDP packets"), "{text}");
        }
        let shutdown = closed(CloseCode::Shutdown, "the node shuts down");
        assert_eq!(describe_close(&shutdown), "closed by the other side: the node shuts down");
        let other = closed(CloseCode::Protocol, "");
        assert_eq!(describe_close(&other), "closed by the other side with code 11");
    }
}
