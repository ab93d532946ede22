//! The recorded form of numbers.

use core::time::Duration;

use super::decoder::Decoder;
use super::encoder::Encoder;
use super::form::{Recorded, recorded, recorded_by_serde};
use super::malformed::Malformed;
use crate::types::{
    FetchId, ForwardingId, Identity, Incarnation, LogId, LogIndex, NodeId, PersistId, ReadIndexId,
    RequestId, Round, Term, Timestamp,
};

recorded_by_serde!(bool, u8, u32, usize, Duration, Identity);
recorded!(LogId { term, index });

impl Recorded for u64 {
    fn put(&self, to: &mut Encoder) {
        to.number(*self);
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        from.number()
    }
}

macro_rules! recorded_as_number {
    ($($name:ident),*) => {$(
        impl Recorded for $name {
            fn put(&self, to: &mut Encoder) {
                to.number(self.0);
            }

            fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
                from.number().map(Self)
            }
        }
    )*};
}

recorded_as_number!(FetchId, ForwardingId, Incarnation, LogIndex, NodeId, PersistId);
recorded_as_number!(ReadIndexId, Round, Term, Timestamp);

/// As the difference from the previous one: hosts count their requests.
impl Recorded for RequestId {
    #[inline]
    fn put(&self, to: &mut Encoder) {
        let previous = core::mem::replace(&mut to.context.request, *self);
        to.number(self.0.wrapping_sub(previous.0));
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        from.context.request.0 = from.context.request.0.wrapping_add(from.number()?);
        Ok(from.context.request)
    }
}
