//! Responds to ranges. A large one is written part by part.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use raft_server_port::budgets::Class;
use raft_server_store::etcd_types::etcd::range_request::{SortOrder, SortTarget};
use raft_server_store::etcd_types::etcd::{
    KeyValue, RangeRequest, RangeResponse, RangeStreamResponse,
};
use raft_server_store::etcd_types::{Code, Error, check_range};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::call::Call;
use super::encoding::{Encoding, prefix};
use super::output::{self, Response};
use crate::service::RangeParts;

/// How long a client may take for one part. Meanwhile no compaction frees space.
const PART_TIME_MAX: Duration = Duration::from_secs(300);

/// How the parts after the first one are written.
enum Form {
    /// As further fields of one message.
    Fields,
    /// As further items of a list.
    Json,
    /// As messages. The last one also has these fields.
    Messages(RangeResponse),
}

impl Call {
    pub(super) async fn range(self, request: RangeRequest) -> Result<Response, Error> {
        let (response, parts) = self.services().keys.range(self.caller(), request).await?;
        let Some(parts) = parts else { return self.respond_in(Class::Range, &response) };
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
        let form = if encoding == Encoding::Grpc { Form::Fields } else { Form::Json };
        Ok(self.respond_in_parts(first, parts, form))
    }

    /// The same range with a message for each part. Merged, they are the response of [`Self::range`].
    pub(super) async fn range_stream(self, request: RangeRequest) -> Result<Response, Error> {
        check_stream(&request)?;
        let (mut response, parts) = self.services().keys.range(self.caller(), request).await?;
        self.counters.add_streamed(1);
        let Some(parts) = parts else { return self.respond_in(Class::Range, &message(response)) };
        let (kvs, mut first) = (std::mem::take(&mut response.kvs), Vec::new());
        self.encoding.encode(&message(RangeResponse { kvs, ..Default::default() }), &mut first)?;
        Ok(self.respond_in_parts(first, parts, Form::Messages(response)))
    }

    fn respond_in_parts(self, first: Vec<u8>, parts: RangeParts, form: Form) -> Response {
        let (encoding, first) = (self.encoding, self.charged(Class::Stream, first));
        // In a task, which gives the revision up if the client reads nothing.
        let (demand, demands) = mpsc::channel(1);
        let writing = tokio::spawn(self.write_parts(parts, form, demands));
        let failure = stream::once(writing)
            .filter_map(|ended| async { ended.unwrap_or(Err(Error::STOPPED)).err().map(Err) });
        let chunks = stream::unfold(demand, |demand| async {
            let (sender, mut chunk) = oneshot::channel::<Bytes>();
            demand.send(sender).await.ok()?;
            // A demand that is sent just as the task ends stays in the channel.
            let sent = tokio::select! {
                biased;
                sent = &mut chunk => sent.ok(),
                () = demand.closed() => chunk.try_recv().ok(),
            };
            Some((Ok(sent?), demand))
        });
        let rest = chunks.chain(failure);
        output::success(encoding, Some(first), Some(rest.boxed()))
    }

    /// Reads each part only when the client has received the one before.
    async fn write_parts(
        self,
        mut parts: RangeParts,
        form: Form,
        mut demands: mpsc::Receiver<oneshot::Sender<Bytes>>,
    ) -> Result<(), Error> {
        while !parts.has_ended() {
            let demand = timeout(PART_TIME_MAX, demands.recv()).await.ok().flatten();
            let demand = demand.ok_or(Error::TIMED_OUT)?;
            let (kvs, mut chunk) = (parts.next().await?.unwrap_or_default(), Vec::new());
            match &form {
                Form::Fields => chunk = RangeResponse { kvs, ..Default::default() }.encode_to_vec(),
                Form::Json => {
                    append_json(&kvs, b',', &mut chunk)?;
                    if parts.has_ended() {
                        chunk.extend_from_slice(b"]}");
                    }
                }
                // Kubernetes refuses a last message that has `more` and no keys.
                Form::Messages(last) => {
                    let others =
                        if parts.has_ended() { last.clone() } else { RangeResponse::default() };
                    self.encoding.encode(&message(RangeResponse { kvs, ..others }), &mut chunk)?;
                    self.counters.add_streamed(1);
                }
            }
            // It fails only if the client has left.
            let _ = demand.send(self.charged(Class::Stream, chunk));
        }
        Ok(())
    }
}

/// Refuses what etcd does not stream. Clients then send a range.
fn check_stream(request: &RangeRequest) -> Result<(), Error> {
    check_range(request)?;
    let (order, target) = (request.sort_order(), request.sort_target());
    let lacking =
        if order != SortOrder::None && (order, target) != (SortOrder::Ascend, SortTarget::Key) {
            "custom sort orders"
        } else if request.has_filters() {
            "revision filters"
        } else {
            return Ok(());
        };
    Err(Error::new(Code::Unimplemented, format!("RangeStream does not support {lacking}")))
}

const fn message(part: RangeResponse) -> RangeStreamResponse {
    RangeStreamResponse { range_response: Some(part) }
}

/// Appends keys to a list in JSON. `first` stands before the first one.
fn append_json(kvs: &[KeyValue], first: u8, out: &mut Vec<u8>) -> Result<(), Error> {
    kvs.iter().enumerate().try_for_each(|(place, kv)| {
        out.push(if place == 0 { first } else { b',' });
        Encoding::Json.encode(kv, out)
    })
}
