//! The counted index of keys: how many keys a range has at a revision, without reading them.
//!
//! All keys are divided into *spans* of about a hundred. A *tally* has the number of keys in each span at one
//! revision. A count takes the spans within its range from the nearest tally, corrects them by the index of
//! changes, and leaves the keys at both ends to the caller. So it costs two binary searches, about a thousand
//! changes and two spans, whatever the size of the range.
//!
//! The index is in memory, and follows from the store: a background thread builds it after a start, and counts
//! read their keys until then. Tallies share what has not changed. When they exceed their memory, old ones are
//! thinned out, and counts at old revisions read more changes.

mod counter;
mod lookup;
mod tally;

pub(super) use counter::{CHANGES_PER_TALLY, Counter};
pub(super) use lookup::Counted;
pub(super) use tally::Tallies;
