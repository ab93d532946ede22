//! Paths through the handle of a directory, and the names by which users know them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The name of each directory, by its descriptor. An entry stays until the number is used for another directory, because an
/// error may be shown after its store is closed.
static NAMES: Mutex<BTreeMap<u32, PathBuf>> = Mutex::new(BTreeMap::new());

const PROCESSES: &str = "/proc/";

/// A path as the user has given it. Only a path through a [`HeldDirectory`](super::HeldDirectory) changes.
#[must_use]
pub fn shown(path: &Path) -> PathBuf {
    let named = split(path).and_then(|(descriptor, rest)| {
        let name = names().get(&descriptor)?.clone();
        Some(if rest.as_os_str().is_empty() { name } else { name.join(rest) })
    });
    named.unwrap_or_else(|| path.to_owned())
}

/// A message with every path in it [as the user has given it](shown).
#[must_use]
pub fn shown_in(text: &str) -> Cow<'_, str> {
    shown_escaped_in(text, str::to_owned)
}

/// As [`shown_in`], for a text such as JSON, in which a name has to be escaped.
pub fn shown_escaped_in(text: &str, escape: impl Fn(&str) -> String) -> Cow<'_, str> {
    let (mut shown, mut copied) = (String::new(), 0);
    for (at, _) in text.match_indices(PROCESSES) {
        let Some((descriptor, place)) = descriptor_at(text, at) else { continue };
        let Some(name) = names().get(&descriptor).cloned() else { continue };
        let has_slash = text[place.end..].starts_with('/');
        // A name may be empty, or end with a slash.
        let name = if has_slash { name.join("") } else { name };
        shown += &text[copied.min(at)..at];
        shown += &escape(&name.to_string_lossy());
        copied = place.end + usize::from(has_slash);
    }
    if copied == 0 { text.into() } else { (shown + &text[copied..]).into() }
}

pub(super) fn register(descriptor: u32, name: PathBuf) {
    names().insert(descriptor, name);
}

/// The descriptor of this process through which a path leads, and the rest of the path.
pub(super) fn split(path: &Path) -> Option<(u32, &Path)> {
    let text = path.strip_prefix(PROCESSES).ok().map(|_| path.to_string_lossy())?;
    let (descriptor, place) = descriptor_at(&text, 0)?;
    Some((descriptor, path.strip_prefix(&text[place]).ok()?))
}

/// The directory in `/proc` by which other processes know this one.
pub(super) fn own_process() -> Option<PathBuf> {
    std::fs::read_link("/proc/self").ok()
}

/// Reads `/proc/PROCESS/fd/NUMBER` at a position, if it names this process.
fn descriptor_at(text: &str, at: usize) -> Option<(u32, Range<usize>)> {
    let (process, rest) = text[at..].strip_prefix(PROCESSES)?.split_once('/')?;
    let rest = rest.strip_prefix("fd/")?;
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    let descriptor = rest[..digits].parse().ok()?;
    let is_own = process == "self" || own_process()? == Path::new(process);
    is_own.then_some((descriptor, at..text.len() - rest.len() + digits))
}

/// Each change of the map is complete, so it is consistent after a panic under the lock.
fn names() -> MutexGuard<'static, BTreeMap<u32, PathBuf>> {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No process has so many descriptors, so other tests do not use these numbers.
    #[test]
    fn only_paths_through_known_descriptors_of_this_process_are_replaced() {
        register(4_000_000_001, "my data".into());
        register(4_000_000_002, "".into());
        register(4_000_000_003, "/data/".into());
        for (text, expected) in [
            ("in /proc/self/fd/4000000001: é", "in my data: é"),
            ("/proc/self/fd/4000000001/a to /proc/self/fd/4000000003/b", "my data/a to /data/b"),
            ("/proc/self/fd/4000000002/a", "a"),
        ] {
            assert_eq!(shown_in(text), expected);
        }
        for text in ["/proc/self/fd/4000000004/a", "/proc/0/fd/4000000001", "/proc/self/fd/", ""] {
            assert_eq!(shown_in(text), text);
            assert_eq!(shown(Path::new(text)), Path::new(text));
        }
        assert_eq!(shown(Path::new("/proc/self/fd/4000000001/a")), Path::new("my data/a"));
    }
}
