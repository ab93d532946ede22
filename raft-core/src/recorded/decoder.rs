//! Reads recorded values.

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::encoder::{Context, ENVELOPES_MAX, Envelope};
use super::malformed::Malformed;
use super::stand_in::StandIns;

/// Takes values from the start of a slice.
#[derive(Debug)]
pub(crate) struct Decoder<'a> {
    pub(crate) rest: &'a [u8],
    pub(crate) context: Context,
    pub(crate) format: u64,
    stand_ins: &'a mut StandIns,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(bytes: &'a [u8], format: u64, stand_ins: &'a mut StandIns) -> Self {
        Self { rest: bytes, context: Context::default(), format, stand_ins }
    }

    pub(crate) fn number(&mut self) -> Result<u64, Malformed> {
        self.deserialized()
    }

    /// The number of the items that follow. Each has at least one byte.
    pub(crate) fn count(&mut self) -> Result<usize, Malformed> {
        let count = usize::try_from(self.number()?).ok();
        count.filter(|&count| count <= self.rest.len()).ok_or(Malformed)
    }

    pub(crate) fn raw(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        self.rest.split_off(..length).ok_or(Malformed)
    }

    pub(crate) fn deserialized<T: DeserializeOwned>(&mut self) -> Result<T, Malformed> {
        let (value, rest) = postcard::take_from_bytes(self.rest).map_err(|_| Malformed)?;
        self.rest = rest;
        Ok(value)
    }

    /// The stand-in for a command that begins with this number.
    pub(crate) fn command(&mut self, number: u64) -> Result<Bytes, Malformed> {
        let length = usize::try_from(number >> 2).map_err(|_| Malformed)?;
        if number & 2 == 0 {
            return self.stand_ins.without_checksum(length);
        }
        let (mut word, written) = ([0; 4], self.raw(length.min(4))?);
        word[..written.len()].copy_from_slice(written);
        self.stand_ins.with_checksum(length, u32::from_le_bytes(word))
    }

    pub(crate) fn envelope(&mut self) -> Result<Envelope, Malformed> {
        if let Some(at) = self.number()?.checked_sub(1) {
            let known = usize::try_from(at).ok().and_then(|at| self.context.envelopes.get(at));
            return known.copied().ok_or(Malformed);
        }
        let envelope = self.deserialized()?;
        if self.context.envelopes.len() < ENVELOPES_MAX {
            self.context.envelopes.push(envelope);
        }
        Ok(envelope)
    }
}
