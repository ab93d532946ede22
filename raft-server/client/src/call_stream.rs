//! The stream of one call.

use std::sync::Arc;

use quinn::RecvStream;
use raft_server_protocol::wire::{
    CALL_MARK, Call, FrameReader, REQUEST_BYTES_MAX, Reply, read_message, write_frame_within,
};

use crate::connection::{NodeConnection, RequestError};

/// The replies of a call. The node ends the call when this is dropped.
#[derive(Debug)]
pub(crate) struct CallStream {
    connection: Arc<NodeConnection>,
    receive: RecvStream,
    reader: FrameReader,
}

impl CallStream {
    /// Sends a call and waits for its first reply.
    pub(crate) async fn open(
        connection: &Arc<NodeConnection>,
        call: &Call,
    ) -> Result<(Reply, Self), RequestError> {
        let is_recording = matches!(call, Call::Recording(_));
        if !connection.extensions().calls || is_recording && !connection.has_calls_in_sessions() {
            let lacks = if is_recording || matches!(call, Call::Overview | Call::LogLevel(_)) {
                "this command: upgrade it"
            } else {
                "watches and leases: upgrade all members"
            };
            return Err(RequestError::NotSent(format!(
                "node {} runs a release without {lacks}",
                connection.server_hello().node
            )));
        }
        let mut bytes = CALL_MARK.to_vec();
        write_frame_within(&mut bytes, call, REQUEST_BYTES_MAX).map_err(RequestError::Frame)?;
        let _due = connection.expect_reply();
        let is_renewal = matches!(call, Call::Renew(_));
        let writing = if is_renewal { None } else { Some(connection.begin_call().await) };
        let opened = connection.quic().open_bi().await;
        let (mut send, receive) =
            opened.map_err(|error| RequestError::NotSent(error.to_string()))?;
        // A call that is incomplete is not served.
        send.write_all(&bytes).await.map_err(|error| RequestError::NotSent(error.to_string()))?;
        drop((send, writing, bytes));
        let reader = FrameReader::default();
        let mut stream = Self { connection: Arc::clone(connection), receive, reader };
        let reply = stream.next().await.map_err(RequestError::Lost)?;
        Ok((reply, stream))
    }

    pub(crate) const fn connection(&self) -> &Arc<NodeConnection> {
        &self.connection
    }

    /// The next reply, or why there is none. Loses nothing if it is dropped.
    pub(crate) async fn next(&mut self) -> Result<Reply, String> {
        let invalid = |error| format!("invalid data from the node: {error}");
        loop {
            if let Some(frame) = self.reader.next_frame().map_err(invalid)? {
                return read_message(&frame).map_err(invalid);
            }
            let chunk = self.receive.read_chunk(usize::MAX, true).await;
            let chunk = chunk.map_err(|error| error.to_string())?;
            self.reader.extend(&chunk.ok_or("the node closed the stream")?.bytes);
            self.connection.record_received();
        }
    }
}
