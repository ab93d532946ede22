//! Host messages. They are rare, so that each has a unidirectional stream of its own.

use bytes::Bytes;
use quinn::{RecvStream, WriteError};
use raft_core::ports::{HOST_MESSAGE_BYTES_MAX, NotSent};
use tokio::runtime::Handle;

use crate::close::CloseCode;
use crate::connection_context::ConnectionContext;
use crate::peer_connection::PeerConnection;
use crate::stream_kind::StreamKind;
use crate::violation::{Violation, close_violated};

/// The first byte of such a stream. The message is the rest.
pub(crate) const TAG: u8 = 3;

/// Starts a task that sends a message.
pub(crate) fn send(
    connection: &PeerConnection,
    runtime: &Handle,
    payload: Bytes,
) -> Result<(), NotSent> {
    if !connection.hello.has_host_messages || payload.len() > HOST_MESSAGE_BYTES_MAX {
        return Err(NotSent::Unsupported);
    }
    let place =
        connection.host_messages.clone().try_acquire_owned().map_err(|_| NotSent::Unreachable)?;
    let quic = connection.quic.clone();
    runtime.spawn(async move {
        let _place = place;
        let mut stream = quic.open_uni().await?;
        stream.set_priority(StreamKind::Append.priority())?;
        stream.write_all_chunks(&mut [Bytes::from_static(&[TAG]), payload]).await?;
        stream.finish().map_err(WriteError::from)
    });
    Ok(())
}

/// Reads a stream after its tag, and delivers the message. QUIC limits the number of streams.
pub(crate) async fn receive(
    connection: &PeerConnection,
    context: &ConnectionContext,
    mut stream: RecvStream,
) {
    let mut payload = Vec::new();
    // After an error the message is lost with its stream or connection.
    while let Ok(chunk) = stream.read_chunk(usize::MAX, true).await {
        let Some(chunk) = chunk else {
            return context.inbox.deliver_from_host(context.peer, payload.into());
        };
        if payload.len() + chunk.bytes.len() > HOST_MESSAGE_BYTES_MAX {
            let reason = format!("a host message of more than {HOST_MESSAGE_BYTES_MAX} bytes");
            let violation = Violation { code: CloseCode::FrameTooLarge, reason };
            return close_violated(connection, context, &violation);
        }
        payload.extend_from_slice(&chunk.bytes);
    }
}
