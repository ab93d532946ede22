//! The wire form of requests, and the properties of requests that the server looks at.

use bytes::{BufMut, Bytes};
use prost::Message;

use crate::messages::range_request::{SortOrder, SortTarget};
use crate::messages::request_op::Request;
use crate::messages::{RangeRequest, TxnRequest};

/// A message begins with whether it is compressed, and its length.
pub(crate) const PREFIX_BYTES: usize = 5;

/// Messages as they appear in the body of a call.
///
/// # Panics
/// If a message has 4 GiB or more.
pub fn encode(messages: &[impl Message]) -> Bytes {
    let mut body = Vec::new();
    for message in messages {
        let length = message.encoded_len();
        body.reserve(PREFIX_BYTES + length);
        body.put_u8(0);
        body.put_u32(length.try_into().expect("a message is shorter than 4 GiB"));
        message.encode(&mut body).expect("a vector grows as needed");
    }
    body.into()
}

impl RangeRequest {
    /// Whether its order is another than that of the keys.
    pub fn is_sorted(&self) -> bool {
        self.sort_target() != SortTarget::Key || self.sort_order() == SortOrder::Descend
    }

    /// Whether it selects keys by their revisions.
    pub fn has_filters(&self) -> bool {
        let mods = [self.min_mod_revision, self.max_mod_revision];
        mods != [0, 0] || [self.min_create_revision, self.max_create_revision] != [0, 0]
    }
}

impl TxnRequest {
    /// The operations of both branches.
    pub fn ops(&self) -> impl Iterator<Item = &Request> {
        self.success.iter().chain(&self.failure).filter_map(|op| op.request.as_ref())
    }

    /// Whether an operation of any branch, nested ones included, has a property.
    pub fn any(&self, has: &dyn Fn(&Request) -> bool) -> bool {
        self.ops().any(|op| has(op) || matches!(op, Request::RequestTxn(nested) if nested.any(has)))
    }
}
