//! The trait of recorded values, and the macros that implement it.

use super::decoder::Decoder;
use super::encoder::Encoder;
use super::malformed::Malformed;

/// A value that a recording can contain.
pub(crate) trait Recorded: Sized {
    fn put(&self, to: &mut Encoder);

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed>;

    /// Passes the address of each list that the value points to. It is here because the macros know all fields.
    #[inline]
    fn visit_lists(&self, _visit: &mut impl FnMut(*const u8)) {}
}

/// Records all fields of a struct, or all variants of an enum with their fields. A list that lacks one does not compile.
///
/// A field that format N adds is listed as `name since N = value`. The value stands in for it in earlier formats, and may use
/// the fields before it. A variant is known by its position, so a new one comes last.
macro_rules! recorded {
    ($name:ident { $($(#[$condition:meta])? $field:ident $(since $since:literal = $earlier:expr)?),* $(,)? }) => {
        impl $crate::recorded::Recorded for $name {
            fn put(&self, to: &mut $crate::recorded::Encoder) {
                let Self { $($(#[$condition])? $field),* } = self;
                $($(#[$condition])? $crate::recorded::recorded!(@put to $field $($since)?);)*
            }

            fn take(from: &mut $crate::recorded::Decoder<'_>) -> Result<Self, $crate::recorded::Malformed> {
                $($(#[$condition])? let $field = $crate::recorded::recorded!(@take from $($since $earlier)?);)*
                Ok(Self { $($(#[$condition])? $field),* })
            }

            #[inline]
            fn visit_lists(&self, visit: &mut impl FnMut(*const u8)) {
                $($(#[$condition])? self.$field.visit_lists(visit);)*
            }
        }
    };
    (enum $name:ident {
        $($variant:ident $(($($value:ident),*))? $({ $($field:ident $(since $since:literal = $earlier:expr)?),* })?),* $(,)?
    }) => {
        const _: () = {
            use $crate::recorded::{Decoder, Encoder, Malformed, Recorded};

            enum VariantNumber { $($variant),* }

            impl Recorded for $name {
                fn put(&self, to: &mut Encoder) {
                    match self {$(
                        Self::$variant $(($($value),*))? $({ $($field),* })? => {
                            to.number(VariantNumber::$variant as u64);
                            $($(Recorded::put($value, to);)*)?
                            $($($crate::recorded::recorded!(@put to $field $($since)?);)*)?
                        }
                    )*}
                }

                fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
                    let tag = from.number()?;
                    $(if tag == VariantNumber::$variant as u64 {
                        $($(let $value = Recorded::take(from)?;)*)?
                        $($(let $field = $crate::recorded::recorded!(@take from $($since $earlier)?);)*)?
                        return Ok(Self::$variant $(($($value),*))? $({ $($field),* })?);
                    })*
                    Err(Malformed)
                }
            }
        };
    };
    (@put $to:ident $field:ident) => { $crate::recorded::Recorded::put($field, $to) };
    (@put $to:ident $field:ident $since:literal) => {
        if $to.format >= $since {
            $crate::recorded::Recorded::put($field, $to);
        }
    };
    (@take $from:ident) => { $crate::recorded::Recorded::take($from)? };
    (@take $from:ident $since:literal $earlier:expr) => {
        if $from.format >= $since { $crate::recorded::Recorded::take($from)? } else { $earlier }
    };
}

/// Records types in the form that they have on the wire. They must contain no command.
macro_rules! recorded_by_serde {
    ($($name:ty),* $(,)?) => {$(
        impl $crate::recorded::Recorded for $name {
            fn put(&self, to: &mut $crate::recorded::Encoder) {
                to.serialized(self);
            }

            fn take(from: &mut $crate::recorded::Decoder<'_>) -> Result<Self, $crate::recorded::Malformed> {
                from.deserialized()
            }
        }
    )*};
}

pub(crate) use {recorded, recorded_by_serde};

#[cfg(test)]
mod tests {
    use alloc::collections::VecDeque;
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;
    use crate::recorded::StandIns;

    #[derive(PartialEq, Debug)]
    struct Grown {
        first: u64,
        added: u64,
        last: Kind,
    }

    #[derive(PartialEq, Debug)]
    enum Kind {
        Old { added: bool, kept: u64 },
    }

    recorded!(Grown { first, added since 2 = first, last });
    recorded!(enum Kind { Old { added since 3 = false, kept } });

    #[test]
    fn only_lists_that_have_memory_are_visited() {
        struct Lists {
            unused: Vec<u64>,
            number: u64,
            list: Vec<u64>,
            queue: VecDeque<u64>,
        }
        recorded!(Lists { unused, number, list, queue });

        let mut lists = Lists { unused: vec![], number: 7, list: vec![1], queue: [2, 3].into() };
        lists.queue.pop_front();
        let mut visited = Vec::new();
        lists.visit_lists(&mut |address| visited.push(address.cast()));
        assert_eq!(visited, [&raw const lists.list[0], &raw const lists.queue[0]]);
    }

    /// Digests of effects and checkpoints are compared in the format of their recording, so both directions count.
    #[test]
    fn earlier_format_lacks_the_fields_that_were_added_later() {
        let grown =
            |added, is_set| Grown { first: 5, added, last: Kind::Old { added: is_set, kept: 7 } };
        for (format, bytes, read) in [
            (1, &[5, 0, 7][..], grown(5, false)),
            (2, &[5, 6, 0, 7], grown(6, false)),
            (3, &[5, 6, 0, 1, 7], grown(6, true)),
        ] {
            let mut to = Encoder::new(None).in_format(format);
            grown(6, true).put(&mut to);
            assert_eq!(to.bytes(), bytes);
            let stand_ins = &mut StandIns::new(0);
            assert_eq!(Grown::take(&mut Decoder::new(bytes, format, stand_ins)), Ok(read));
        }
    }
}
