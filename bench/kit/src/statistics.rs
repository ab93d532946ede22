//! Medians and percentiles, and the order of alternating turns. A figure of no values is NaN, which meets no goal.

/// The middle value, or the mean of the two middle values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let values = sorted(values);
    let Some(upper) = values.get(values.len() / 2) else { return f64::NAN };
    f64::midpoint(values[(values.len() - 1) / 2], *upper)
}

/// The least value that `percent` of the values do not exceed: the minimum for 0, and the maximum for 100.
pub fn percentile(values: impl IntoIterator<Item = f64>, percent: usize) -> f64 {
    let values = sorted(values);
    let rank = (values.len() * percent).div_ceil(100);
    values.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
}

/// The greatest value.
pub fn maximum(values: impl IntoIterator<Item = f64>) -> f64 {
    percentile(values, 100)
}

/// The median and the range of ratios. The range shows how much of a difference is noise.
pub fn spread(ratios: &[f64]) -> String {
    let [least, most] = [0, 100].map(|percent| percentile(ratios.iter().copied(), percent));
    format!("{:.2} ({least:.2} to {most:.2})", median(ratios.iter().copied()))
}

/// The places of the subjects in the order in which a turn measures them.
///
/// No subject always goes first, or always follows the same subject, whose writes may still occupy the disk.
pub fn order(subjects: usize, turn: usize) -> Vec<usize> {
    let mut places: Vec<usize> = (0..subjects).map(|at| (at + turn / 2) % subjects).collect();
    if turn % 2 == 1 {
        places.reverse();
    }
    places
}

/// Measures each subject once in each turn. Returns the results of each subject, by turn.
pub fn alternate<S, T>(
    turns: usize,
    subjects: &mut [S],
    mut measure: impl FnMut(&mut S) -> anyhow::Result<T>,
) -> anyhow::Result<Vec<Vec<T>>> {
    let mut results: Vec<Vec<T>> = subjects.iter().map(|_| Vec::new()).collect();
    for turn in 0..turns {
        for place in order(subjects.len(), turn) {
            results[place].push(measure(&mut subjects[place])?);
        }
    }
    Ok(results)
}

fn sorted(values: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_unstable_by(f64::total_cmp);
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_and_range_do_not_depend_on_the_order_of_the_values() {
        assert_eq!(spread(&[9.0, 1.0, 2.0]), "2.00 (1.00 to 9.00)");
        assert_eq!(spread(&[9.0, 1.0, 3.0, 2.0]), "2.50 (1.00 to 9.00)");
        assert!(median([]).is_nan());
    }
}
