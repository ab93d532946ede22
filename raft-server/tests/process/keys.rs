//! Writes and reads of the native protocol.

use bytes::Bytes;
use raft_server::kv::client::Client;
use raft_server::kv::state_machine::Put;

use super::cluster::Cluster;

/// A put that does not return the previous value.
pub(crate) fn put_of(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Put {
    Put { key: key.into(), value: value.into(), prev_kv: false }
}

/// Writes the keys `key NUMBER`.
pub(crate) async fn write_keys(client: &Client, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        client.put(put_of(format!("key {number}"), "value")).await.unwrap();
    }
}

/// Checks that the keys of [`write_keys`] exist.
pub(crate) async fn expect_written(client: &Client, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        let read = client.get(format!("key {number}").into()).await.unwrap();
        assert!(read.value.is_some(), "key {number} is lost");
    }
}

/// The same for a thread without a runtime.
impl Cluster {
    pub(crate) fn write_keys(&self, numbers: impl IntoIterator<Item = u64>) {
        self.call(async |client| write_keys(client, numbers).await);
    }

    pub(crate) fn expect_written(&self, numbers: impl IntoIterator<Item = u64>) {
        self.call(async |client| expect_written(client, numbers).await);
    }
}
