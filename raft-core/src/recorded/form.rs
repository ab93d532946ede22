//! The trait of recorded values, and the macros that implement it.

use super::decoder::Decoder;
use super::encoder::Encoder;
use super::malformed::Malformed;

/// A value that a recording can contain.
pub(crate) trait Recorded: Sized {
    fn put(&self, to: &mut Encoder);

    fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed>;
}

/// Records all fields of a struct, or all variants of an enum with their fields. A list that lacks one does not compile.
macro_rules! recorded {
    ($name:ident { $($(#[$condition:meta])? $field:ident),* $(,)? }) => {
        impl $crate::recorded::Recorded for $name {
            fn put(&self, to: &mut $crate::recorded::Encoder) {
                let Self { $($(#[$condition])? $field),* } = self;
                $($(#[$condition])? $crate::recorded::Recorded::put($field, to);)*
            }

            fn take(from: &mut $crate::recorded::Decoder<'_>) -> Result<Self, $crate::recorded::Malformed> {
                Ok(Self { $($(#[$condition])? $field: $crate::recorded::Recorded::take(from)?),* })
            }
        }
    };
    (enum $name:ident { $($variant:ident $(($($value:ident),*))? $({ $($field:ident),* })?),* $(,)? }) => {
        const _: () = {
            use $crate::recorded::{Decoder, Encoder, Malformed, Recorded};

            enum VariantNumber { $($variant),* }

            impl Recorded for $name {
                fn put(&self, to: &mut Encoder) {
                    match self {$(
                        Self::$variant $(($($value),*))? $({ $($field),* })? => {
                            to.number(VariantNumber::$variant as u64);
                            $($(Recorded::put($value, to);)*)?
                            $($(Recorded::put($field, to);)*)?
                        }
                    )*}
                }

                fn take(from: &mut Decoder<'_>) -> Result<Self, Malformed> {
                    let tag = from.number()?;
                    $(if tag == VariantNumber::$variant as u64 {
                        $($(let $value = Recorded::take(from)?;)*)?
                        $($(let $field = Recorded::take(from)?;)*)?
                        return Ok(Self::$variant $(($($value),*))? $({ $($field),* })?);
                    })*
                    Err(Malformed)
                }
            }
        };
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
