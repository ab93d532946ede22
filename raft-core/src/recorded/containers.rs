//! The recorded form of collections, pairs, and commands.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::decoder::Decoder;
use super::encoder::Encoder;
use super::form::Recorded;
use super::malformed::Malformed;

/// All bytes that a node holds are commands.
impl Recorded for Bytes {
    fn put(&self, to: &mut Encoder) {
        to.command(self, None);
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let number = from.number()?;
        from.command(number)
    }
}

impl<T: Recorded> Recorded for Option<T> {
    fn put(&self, to: &mut Encoder) {
        to.number(u64::from(self.is_some()));
        self.iter().for_each(|value| value.put(to));
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        bool::take(from)?.then(|| T::take(from)).transpose()
    }
}

impl<A: Recorded, B: Recorded> Recorded for (A, B) {
    fn put(&self, to: &mut Encoder) {
        self.0.put(to);
        self.1.put(to);
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        Ok((A::take(from)?, B::take(from)?))
    }
}

macro_rules! recorded_pointers {
    ($($name:ident),*) => {$(
        impl<T: Recorded> Recorded for $name<T> {
            fn put(&self, to: &mut Encoder) {
                T::put(self, to);
            }

            fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
                T::take(from).map(Self::new)
            }
        }
    )*};
}

macro_rules! recorded_lists {
    ($($name:ident: $first:expr),*) => {$(
        impl<T: Recorded> Recorded for $name<T> {
            fn put(&self, to: &mut Encoder) {
                to.number(self.len() as u64);
                self.iter().for_each(|item| item.put(to));
            }

            fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
                (0..from.count()?).map(|_| T::take(from)).collect()
            }

            #[inline]
            fn visit_lists(&self, visit: &mut impl FnMut(*const u8)) {
                if self.capacity() > 0 {
                    let first: fn(&Self) -> *const T = $first;
                    visit(first(self).cast());
                }
            }
        }
    )*};
}

recorded_pointers!(Arc, Box);
recorded_lists!(Vec: Self::as_ptr, VecDeque: |list| list.as_slices().0.as_ptr());

impl<K: Recorded + Ord, V: Recorded> Recorded for BTreeMap<K, V> {
    fn put(&self, to: &mut Encoder) {
        to.number(self.len() as u64);
        for (key, value) in self {
            key.put(to);
            value.put(to);
        }
    }

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
        let mut map = Self::new();
        for _ in 0..from.count()? {
            map.insert(K::take(from)?, V::take(from)?);
        }
        Ok(map)
    }
}
