//! Altered samples in a few seconds.

use super::ALL;
use crate::altered;

#[test]
fn altered_inputs_are_refused_or_processed_by_the_rules() {
    let measure = |run: &mut dyn FnMut()| allocation_counter::measure(run).bytes_max;
    let (traces, others): (Vec<_>, Vec<_>) =
        ALL.iter().copied().partition(|(name, ..)| *name == "trace_file");
    altered::check(&others, 3_000, measure);
    altered::check(&traces, 300, measure);
}
