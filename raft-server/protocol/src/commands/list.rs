//! Lists in commands and requests.
//!
//! A short element takes many times as much memory as it has bytes in a request. So a list with
//! more elements than any command may have is refused while it is decoded, not after it is in memory.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::rules::Rules;

/// Deserializes a list of at most [`Rules::list_length_max`] elements.
pub(crate) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(ListVisitor(PhantomData))
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = Vec<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let length_max = Rules::CURRENT.list_length_max;
        write!(formatter, "a list of at most {length_max} elements")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Vec<T>, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = sequence.next_element()? {
            if elements.len() == Rules::CURRENT.list_length_max {
                return Err(A::Error::invalid_length(elements.len() + 1, &self));
            }
            elements.push(element);
        }
        Ok(elements)
    }
}

#[cfg(test)]
mod tests {
    use serde::de::value::{Error, SeqDeserializer};

    use super::*;

    #[test]
    fn longer_list_is_refused_with_the_limit() {
        let list = |length| {
            let elements = std::iter::repeat_n(0_u8, length);
            ListVisitor::<u8>(PhantomData).visit_seq(SeqDeserializer::<_, Error>::new(elements))
        };
        let length_max = Rules::CURRENT.list_length_max;
        assert_eq!(list(length_max).unwrap().len(), length_max);
        let error = list(length_max + 1).unwrap_err().to_string();
        assert_eq!(error, "invalid length 65537, expected a list of at most 65536 elements");
    }
}
