//! The ranges of keys that a sweep takes one at a time.

/// The keys from `start`, included, to `end`, excluded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Part {
    pub(super) start: Vec<u8>,
    pub(super) end: Option<Vec<u8>>,
}

impl Part {
    pub(super) const ALL: Self = Self { start: Vec::new(), end: None };
}

/// Divides all keys at the bounds of table files, which are given with their level, lowest key and size.
pub(super) fn parts(files: Vec<(i32, Vec<u8>, usize)>, step_bytes: usize) -> Vec<Part> {
    let mut sizes = std::collections::BTreeMap::<i32, usize>::new();
    for (level, _, bytes) in &files {
        *sizes.entry(*level).or_default() += bytes;
    }
    // The files of a level, except the first one, have no common keys.
    let largest = sizes.into_iter().filter(|(level, _)| *level > 0).max_by_key(|(_, bytes)| *bytes);
    let mut files: Vec<(Vec<u8>, usize)> = files
        .into_iter()
        .filter(|(level, ..)| largest.is_some_and(|(largest, _)| largest == *level))
        .map(|(_, start, bytes)| (start, bytes))
        .collect();
    files.sort();
    let (mut parts, mut start, mut part_bytes) = (Vec::new(), Vec::new(), 0);
    for (lowest, bytes) in files {
        if part_bytes > 0 && part_bytes + bytes > step_bytes && lowest > start {
            let end = Some(lowest.clone());
            parts.push(Part { start: std::mem::replace(&mut start, lowest), end });
            part_bytes = 0;
        }
        part_bytes += bytes;
    }
    parts.push(Part { start, end: None });
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_cover_all_keys_in_steps_of_a_bounded_size() {
        assert_eq!(parts(vec![], 100), [Part::ALL]);
        let file = |level, key: u8, size| (level, vec![key], size);
        let large = 50;
        let files = vec![
            file(6, 9, large),
            file(0, 1, 10 * large),
            file(6, 3, large),
            file(6, 5, large),
            file(5, 4, large),
            file(6, 7, large),
        ];
        let bounds = [(vec![], Some(vec![7])), (vec![7], None)];
        assert_eq!(parts(files, 100), bounds.map(|(start, end)| Part { start, end }));
    }
}
