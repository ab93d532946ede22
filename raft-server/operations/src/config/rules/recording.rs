//! The sizes of the flight recorder.

use super::findings::{Findings, Problem};
use crate::config::defaults::{
    RECORDING_BYTES, RECORDING_BYTES_MAX, RECORDING_BYTES_MIN, RECORDINGS,
};
use crate::config::quantity::Size;
use crate::config::settings::Settings;

/// The bytes of the ring, and those of the directory.
pub(super) fn sizes(settings: &Settings, findings: &mut Findings) -> (u64, u64) {
    let ring = settings.recording_bytes.map_or(RECORDING_BYTES, |size| size.0);
    if ring != 0 && !(RECORDING_BYTES_MIN..=RECORDING_BYTES_MAX).contains(&ring) {
        findings.problems.push(Problem::RecordingBytes(Size(ring)));
    }
    let usual = ring.saturating_mul(RECORDINGS);
    let directory = settings.recording_directory_bytes.map_or(usual, |size| size.0);
    if directory != 0 && directory / 2 < ring {
        findings.problems.push(Problem::RecordingDirectoryBytes(Size(directory)));
    }
    (ring, directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ring_has_a_range_and_the_directory_has_room_for_two() {
        let checked = |text: &str| {
            let mut findings = Findings::default();
            (sizes(&toml::from_str(text).unwrap(), &mut findings), findings.problems.len())
        };
        assert_eq!(checked(""), ((16 << 20, 128 << 20), 0));
        assert_eq!(checked("recording_bytes = 0"), ((0, 0), 0));
        assert_eq!(checked("recording_directory_bytes = 0"), ((16 << 20, 0), 0));
        for wrong in ["bytes = '1KiB'", "bytes = '1GiB'", "directory_bytes = '31MiB'"] {
            assert_eq!(checked(&format!("recording_{wrong}")).1, 1, "{wrong}");
        }
    }
}
