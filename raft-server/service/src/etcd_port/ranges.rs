//! Responds to ranges. A large one is written part by part.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{KeyValue, RangeRequest, RangeResponse};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::call::Call;
use super::encoding::{Encoding, prefix};
use super::output::{self, Response};
use crate::service::RangeParts;

/// How long a client may take for one part. Meanwhile no compaction frees space.
const PART_TIME_MAX: Duration = Duration::from_secs(30);

impl Call {
    pub(super) async fn range(self, request: RangeRequest) -> Result<Response, Error> {
        let (response, parts) = self.services().range(&self.caller, request).await?;
        let Some(parts) = parts else { return self.respond(&response) };
        let (encoding, mut first) = (self.encoding, Vec::new());
        if encoding == Encoding::Grpc {
            // Protocol buffers may be concatenated: later keys are appended to the first ones.
            first.extend(prefix(response.encoded_len() + parts.bytes())?);
            response.encode_raw(&mut first);
        } else {
            encoding.encode(&RangeResponse { kvs: Vec::new(), ..response.clone() }, &mut first)?;
            first.pop();
            first.extend_from_slice(br#","kvs":"#);
            append_json(&response.kvs, b'[', &mut first)?;
        }
        let first = self.charged(first);
        // In a task, which gives the revision up if the client reads nothing.
        let (sender, mut chunks) = mpsc::channel(1);
        let writing = tokio::spawn(self.write_parts(parts, sender));
        let failure = stream::once(writing)
            .filter_map(|ended| async { ended.unwrap_or(Err(Error::STOPPED)).err().map(Err) });
        let rest = stream::poll_fn(move |cx| chunks.poll_recv(cx)).map(Ok).chain(failure);
        Ok(output::success(encoding, Some(first), Some(rest.boxed())))
    }

    async fn write_parts(
        self,
        mut parts: RangeParts,
        chunks: mpsc::Sender<Bytes>,
    ) -> Result<(), Error> {
        loop {
            let room = timeout(PART_TIME_MAX, chunks.reserve()).await.ok().and_then(Result::ok);
            let room = room.ok_or(Error::TIMED_OUT)?;
            let mut chunk = Vec::new();
            match (parts.next().await?, self.encoding) {
                (Some(kvs), Encoding::Grpc) => {
                    chunk = RangeResponse { kvs, ..Default::default() }.encode_to_vec()
                }
                (Some(kvs), Encoding::Json) => append_json(&kvs, b',', &mut chunk)?,
                (None, Encoding::Grpc) => return Ok(()),
                (None, Encoding::Json) => {
                    room.send(Bytes::from_static(b"]}"));
                    return Ok(());
                }
            }
            room.send(self.charged(chunk));
        }
    }
}

/// Appends keys to a list in JSON. `first` stands before the first one.
fn append_json(kvs: &[KeyValue], first: u8, out: &mut Vec<u8>) -> Result<(), Error> {
    kvs.iter().enumerate().try_for_each(|(place, kv)| {
        out.push(if place == 0 { first } else { b',' });
        Encoding::Json.encode(kv, out)
    })
}
