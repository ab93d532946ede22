//! Bounds a transaction before it is decoded: an empty operation has two bytes, and takes a hundred times as
//! much memory.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use super::check::{DEPTH_MAX, OPS_MAX};
use super::error::Error;

/// The most comparisons and operations at all depths together, unless three full lists have more.
const PARTS_MAX: usize = 4 * OPS_MAX * OPS_MAX;
/// The fields `success` and `failure` of a transaction, and `request_txn` of an operation.
const BRANCHES: [u32; 2] = [2, 3];
const NESTED: u32 = 4;

/// Checks the binary form of a transaction. What is damaged is left to the decoder.
pub fn check_nesting(txn: &[u8], ops_max: usize) -> Result<(), Error> {
    count_parts(txn, DEPTH_MAX, &mut PARTS_MAX.max(ops_max.saturating_mul(3)))
}

fn count_parts(mut txn: &[u8], depth_max: usize, parts_left: &mut usize) -> Result<(), Error> {
    while let Some((field, mut op)) = next_message(&mut txn) {
        if *parts_left == 0 || depth_max == 0 {
            return Err(Error::TOO_MANY_OPS);
        }
        *parts_left -= 1;
        while BRANCHES.contains(&field)
            && let Some((kind, request)) = next_message(&mut op)
        {
            if kind == NESTED {
                count_parts(request, depth_max - 1, parts_left)?;
            }
        }
    }
    Ok(())
}

/// The next field with a length.
fn next_message<'a>(bytes: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    while !bytes.is_empty() {
        let (field, kind) = decode_key(bytes).ok()?;
        if kind == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(bytes).ok()?).ok()?;
            return Some((field, bytes.split_off(..length)?));
        }
        skip_field(kind, field, bytes, DecodeContext::default()).ok()?;
    }
    None
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;
    use crate::etcd_types::etcd::request_op::Request;
    use crate::etcd_types::etcd::{RequestOp, TxnRequest};

    fn around(inner: TxnRequest) -> TxnRequest {
        let op = RequestOp { request: Some(Request::RequestTxn(inner)) };
        TxnRequest { failure: vec![op], ..TxnRequest::default() }
    }

    #[test]
    fn wide_and_deep_transactions_are_refused_before_they_are_decoded() {
        let wide =
            |ops| TxnRequest { success: vec![RequestOp::default(); ops], ..Default::default() };
        let deep = |depth| (1..depth).fold(wide(1), |inner, _| around(inner));
        for (txn, expected) in [
            (around(wide(PARTS_MAX - 1)), Ok(())),
            (around(wide(PARTS_MAX)), Err(Error::TOO_MANY_OPS)),
            (deep(DEPTH_MAX), Ok(())),
            (deep(DEPTH_MAX + 1), Err(Error::TOO_MANY_OPS)),
        ] {
            assert_eq!(check_nesting(&txn.encode_to_vec(), OPS_MAX), expected);
        }
    }
}
