//! Counts of what happened in random runs: a fault that never happens tests nothing.

/// Defines a struct with a count for each kind of event. `with` adds other such structs as parts.
macro_rules! run_statistics {
    ($(#[$about:meta])* $statistics:ident { $($(#[$doc:meta])* $name:ident,)* }
     $(with { $($(#[$part_doc:meta])* $part:ident: $Part:ty,)* })?) => {
        $(#[$about])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
        #[non_exhaustive]
        pub struct $statistics {
            $($(#[$doc])* pub $name: u64,)*
            $($($(#[$part_doc])* #[serde(default)] pub $part: $Part,)*)?
        }

        impl $statistics {
            /// Adds the counts of other runs.
            pub const fn merge(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
                $($(self.$part.merge(&other.$part);)*)?
            }

            /// The names of the counts that are zero, without those of parts.
            #[must_use]
            pub fn missing(&self) -> Vec<&'static str> {
                self.counts().filter(|&(_, count)| count == 0).map(|(name, _)| name).collect()
            }

            pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
                [$((stringify!($name), self.$name),)*].into_iter()
            }
        }

        impl std::fmt::Display for $statistics {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                $(writeln!(f, "{:>12} {}", self.$name, stringify!($name).replace('_', " "))?;)*
                $($(write!(f, "{}", self.$part)?;)*)?
                Ok(())
            }
        }
    };
}

pub(crate) use run_statistics;
