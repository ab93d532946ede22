//! The responses of a call, with faults that name their member.

use prost::Message;

use super::fault::Fault;

pub(super) struct Responses<A> {
    /// The side and the URL, for messages.
    pub(super) origin: String,
    pub(super) stream: raft_server_etcd_client::Responses<A>,
}

impl<A: Message + Default> Responses<A> {
    /// The next fields of a response, and whether they are its last. The future may be dropped at any time.
    pub(super) async fn expect_fields(&mut self) -> Result<(A, bool), Fault> {
        self.stream.expect_fields().await.map_err(|error| Fault::of_call(&self.origin, error))
    }

    /// `None` at the end of the call.
    pub(super) async fn next(&mut self) -> Result<Option<A>, Fault> {
        self.stream.next().await.map_err(|error| Fault::of_call(&self.origin, error))
    }
}
