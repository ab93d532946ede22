//! Digests of values that are equal on every node, although a hash map has another order on each.

use std::any::type_name;
use std::collections::VecDeque;
use std::fmt::Error;

use raft_core::Prng;
use serde::ser::{self, Serialize, Serializer};

/// For a state: it may miss a difference in order, and never invents one.
pub(crate) fn of_value(value: &(impl Serialize + ?Sized)) -> Option<u64> {
    of_part::<false>(value)
}

/// For an answer, whose order may be all that changes: only hash tables have none.
pub(crate) fn of_answer(value: &(impl Serialize + ?Sized)) -> Option<u64> {
    of_part::<true>(value)
}

fn of_part<const IS_ANSWER: bool>(value: &(impl Serialize + ?Sized)) -> Option<u64> {
    value.serialize(Digest::<IS_ANSWER>::ordered(0)).ok()
}

/// For a value of which only the encoding is known.
pub(crate) fn of_unordered_bytes(bytes: &[u8]) -> u64 {
    bytes.iter().map(|&byte| Prng::new(byte.into()).next_u64()).fold(0, u64::wrapping_add)
}

/// Changes with either number, and with their order.
pub(crate) fn mixed(first: u64, second: u64) -> u64 {
    Prng::new(Prng::new(first).next_u64() ^ second).next_u64()
}

/// The digest of the parts of a value so far.
struct Digest<const IS_ANSWER: bool> {
    value: u64,
    is_ordered: bool,
    /// Of the key whose value follows.
    key: u64,
}

impl<const IS_ANSWER: bool> Digest<IS_ANSWER> {
    const UNORDERED: Self = Self { value: 0, is_ordered: false, key: 0 };

    const fn ordered(variant: u32) -> Self {
        Self { value: variant as u64, is_ordered: true, key: 0 }
    }

    fn add(&mut self, part: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        let part = of_part::<IS_ANSWER>(part).ok_or(Error)?;
        self.value = if self.is_ordered {
            mixed(self.value, if IS_ANSWER { mixed(self.key, part) } else { part })
        } else {
            self.value.wrapping_add(mixed(self.key, part))
        };
        Ok(())
    }
}

/// Serde has one form for lists and sets, so only the name of the type tells them apart. An unknown type may be a set.
fn is_list<T>() -> bool {
    let lists = [type_name::<&Vec<()>>(), type_name::<&VecDeque<()>>(), type_name::<&[()]>()];
    lists.iter().any(|list| type_name::<T>().starts_with(&list[..list.len() - "()>".len()]))
}

/// Whether a collection or an iterator has the order of a hash table, which differs from one instance to the next.
fn is_hashed<T>() -> bool {
    let name = type_name::<T>();
    let keeps_order =
        is_list::<T>() || ["&indexmap::", "&alloc::"].iter().any(|it| name.starts_with(it));
    !keeps_order && (name.contains("hash") || name.contains("Hash"))
}

macro_rules! methods {
    ($result:ty: $($name:ident$(<$part:ident>)?($($parameter:tt: $type:ty),*) => $value:expr;)*) => {
        $(fn $name$(<$part: Serialize + ?Sized>)?(self, $($parameter: $type),*) -> Result<$result, Error> {
            Ok($value)
        })*
    };
}

impl<const IS_ANSWER: bool> Serializer for Digest<IS_ANSWER> {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    methods! { u64:
        serialize_bool(it: bool) => it.into();
        serialize_char(it: char) => it.into();
        serialize_u8(it: u8) => it.into();
        serialize_u16(it: u16) => it.into();
        serialize_u32(it: u32) => it.into();
        serialize_u64(it: u64) => it;
        serialize_u128(it: u128) => of_bytes(&it.to_le_bytes());
        serialize_i8(it: i8) => it.cast_unsigned().into();
        serialize_i16(it: i16) => it.cast_unsigned().into();
        serialize_i32(it: i32) => it.cast_unsigned().into();
        serialize_i64(it: i64) => it.cast_unsigned();
        serialize_i128(it: i128) => of_bytes(&it.to_le_bytes());
        // Processors differ in the bits of a NaN.
        serialize_f32(it: f32) => if it.is_nan() { u64::MAX } else { it.to_bits().into() };
        serialize_f64(it: f64) => if it.is_nan() { u64::MAX } else { it.to_bits() };
        serialize_str(it: &str) => of_bytes(it.as_bytes());
        serialize_bytes(it: &[u8]) => of_bytes(it);
        serialize_none() => 0;
        serialize_some<T>(it: &T) => mixed(1, of_part::<IS_ANSWER>(it).ok_or(Error)?);
        serialize_unit() => 0;
        serialize_unit_struct(_: &str) => 0;
        serialize_unit_variant(_: &str, variant: u32, _: &str) => variant.into();
        serialize_newtype_struct<T>(_: &str, it: &T) => of_part::<IS_ANSWER>(it).ok_or(Error)?;
        serialize_newtype_variant<T>(_: &str, at: u32, _: &str, it: &T) => of_part::<IS_ANSWER>(&(at, it)).ok_or(Error)?;
    }

    methods! { Self:
        serialize_seq(_: Option<usize>) => Self { is_ordered: IS_ANSWER, ..Self::UNORDERED };
        serialize_map(_: Option<usize>) => Self::UNORDERED;
        serialize_tuple(_: usize) => Self::ordered(0);
        serialize_tuple_struct(_: &str, _: usize) => Self::ordered(0);
        serialize_struct(_: &str, _: usize) => Self::ordered(0);
        serialize_tuple_variant(_: &str, variant: u32, _: &str, _: usize) => Self::ordered(variant);
        serialize_struct_variant(_: &str, variant: u32, _: &str, _: usize) => Self::ordered(variant);
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(mut self, items: I) -> Result<u64, Error> {
        self.is_ordered = if IS_ANSWER { !is_hashed::<I>() } else { is_list::<I>() };
        items.into_iter().try_for_each(|item| self.add(&item)).map(|()| self.value)
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        pairs: I,
    ) -> Result<u64, Error> {
        let mut map = Self { is_ordered: IS_ANSWER && !is_hashed::<I>(), ..Self::UNORDERED };
        let add = |(key, value)| ser::SerializeMap::serialize_entry(&mut map, &key, &value);
        pairs.into_iter().try_for_each(add).map(|()| map.value)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

fn of_bytes(bytes: &[u8]) -> u64 {
    mixed(bytes.len() as u64, crc32c::crc32c(bytes).into())
}

macro_rules! compounds {
    ($($kind:ident::$add:ident($($name:ty)?) $({ $further:item })?,)*) => {$(
        impl<const IS_ANSWER: bool> ser::$kind for Digest<IS_ANSWER> {
            type Ok = u64;
            type Error = Error;
            $($further)?

            fn $add<T: Serialize + ?Sized>(&mut self, $(_: $name,)? part: &T) -> Result<(), Error> {
                self.add(part)
            }

            fn end(self) -> Result<u64, Error> {
                Ok(self.value)
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element(),
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(&str),
    SerializeStructVariant::serialize_field(&str),
    SerializeMap::serialize_value() {
        fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
            of_part::<IS_ANSWER>(key).map(|digest| self.key = digest).ok_or(Error)
        }
    },
}

#[cfg(test)]
mod tests {
    use std::collections::{BinaryHeap, HashMap, HashSet};

    use super::*;

    #[test]
    fn order_within_maps_sets_and_heaps_is_ignored() {
        let state = |numbers: Vec<u32>| {
            let map: HashMap<_, HashSet<_>> =
                numbers.iter().map(|&it| (it, (0..it).collect())).collect();
            of_value(&(vec![Some(map)], BinaryHeap::from(numbers))).unwrap()
        };
        assert_eq!(state((0..50).collect()), state((0..50).rev().collect()));
        assert_ne!(state((0..50).collect()), state((1..51).collect()));
    }

    #[test]
    fn exchanged_values_are_noticed() {
        let forms = |[a, b]: [u8; 2]| {
            [
                of_value(&vec![a, b]),
                of_value(&VecDeque::from([a, b])),
                of_value(&[a, b][..]),
                of_value(&(a, b)),
                of_value(&HashMap::from([("x", a), ("y", b)])),
                of_value(&HashMap::from([(a, b)])),
                of_value(&format!("{a}{b}")),
            ]
        };
        for (one, other) in forms([1, 2]).into_iter().zip(forms([2, 1])) {
            assert_ne!(one, other);
        }
    }
}
