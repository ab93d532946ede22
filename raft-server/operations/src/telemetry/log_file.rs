//! A file of the log, and its rotation.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use time::OffsetDateTime;

use crate::config::LogRotation;

const PRIVATE: u32 = 0o600;

/// A file to which lines are appended.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    /// Its length when it was opened, and what was written since.
    bytes: u64,
    rotation: Option<LogRotation>,
}

impl LogFile {
    /// Opens or creates it. Only a regular file is rotated, and no link or device such as `/dev/stdout`.
    ///
    /// Lines name users and addresses, so only this user may read a new file. One that is open to all is closed, with its rotated
    /// files. Access for the group alone stays: an operator has chosen it.
    pub(super) fn open(path: &Path, rotation: Option<LogRotation>) -> io::Result<Self> {
        let file = File::options().append(true).create(true).mode(PRIVATE).open(path)?;
        let is_regular = fs::symlink_metadata(path)?.is_file();
        let (bytes, rotation) = (file.metadata()?.len(), rotation.filter(|_| is_regular));
        let log = Self { path: path.to_owned(), file, bytes, rotation };
        if is_regular {
            let rotated = log.rotated_files().unwrap_or_default();
            for path in rotated.iter().chain([&log.path]).filter(|it| is_open_to_all(it)) {
                // The file may belong to another user, who has then chosen its mode.
                let _ = fs::set_permissions(path, PermissionsExt::from_mode(PRIVATE));
            }
        }
        Ok(log)
    }

    /// Appends a whole line.
    pub(super) fn append(&mut self, line: &[u8], now: SystemTime) -> io::Result<()> {
        let length = line.len() as u64;
        if let Some(rotation) = self.rotation
            && self.bytes > 0
            && self.bytes + length > rotation.bytes_max
        {
            // After a failure the lines go on to the open file, and the next attempt follows as many bytes later.
            self.bytes = 0;
            let _ = self.rotate(rotation, now.duration_since(UNIX_EPOCH).unwrap_or_default());
        }
        // Lost lines do not count. Otherwise a full disk would replace the rotated files with empty ones.
        self.file.write_all(line)?;
        self.bytes += length;
        Ok(())
    }

    fn rotate(&mut self, rotation: LogRotation, now: Duration) -> io::Result<()> {
        let mut time = now;
        while self.rotated_at(time).exists() {
            time += Duration::from_millis(1);
        }
        // Lines name keys and users, so the new file is no more open than this one.
        let mode = self.file.metadata()?.mode() & 0o777;
        // Somebody may have removed the file, so a new one is opened in any case.
        let renamed = fs::rename(&self.path, self.rotated_at(time));
        self.file = File::options().append(true).create(true).mode(mode).open(&self.path)?;
        renamed?;

        let mut rotated = self.rotated_files()?;
        rotated.sort();
        let excess = rotation.files_max.map_or(0, |kept| rotated.len().saturating_sub(kept));
        let oldest = rotation.age_max.map(|age| self.rotated_at(now.saturating_sub(age)));
        for (number, path) in rotated.iter().enumerate() {
            if number < excess || oldest.as_ref().is_some_and(|oldest| path < oldest) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// The files that have the name of this one with a time in it.
    fn rotated_files(&self) -> io::Result<Vec<PathBuf>> {
        let (start, end) = self.name_parts();
        let shape = |time: &str| time.replace(|c: char| c.is_ascii_digit(), "0");
        let mut found = Vec::new();
        for entry in fs::read_dir(self.path.with_file_name("."))? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let time =
                name.strip_prefix(start.as_str()).and_then(|it| it.strip_suffix(end.as_str()));
            if time.is_some_and(|time| shape(time) == "0000-00-00T00-00-00.000") {
                found.push(self.path.with_file_name(name));
            }
        }
        Ok(found)
    }

    /// The name that etcd gives a file that is rotated so long after the Unix epoch. Names sort by time.
    fn rotated_at(&self, time: Duration) -> PathBuf {
        let seconds = OffsetDateTime::from_unix_timestamp(time.as_secs().cast_signed());
        let (utc, (start, end)) =
            (seconds.unwrap_or(OffsetDateTime::UNIX_EPOCH), self.name_parts());
        let (year, month, day) = (utc.year(), u8::from(utc.month()), utc.day());
        let ((hour, minute, second), millis) = (utc.to_hms(), time.subsec_millis());
        self.path.with_file_name(format!(
            "{start}{year:04}-{month:02}-{day:02}T{hour:02}-{minute:02}-{second:02}.{millis:03}{end}"
        ))
    }

    /// What is before and after the time in such a name.
    fn name_parts(&self) -> (String, String) {
        let start = format!("{}-", self.path.file_stem().unwrap_or_default().display());
        (start, self.path.extension().map(|it| format!(".{}", it.display())).unwrap_or_default())
    }
}

/// Whether a path names a regular file to which every user has access.
pub(crate) fn is_open_to_all(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.mode() & 0o007 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    /// The names and contents of the files after one line on each of four days.
    fn files_after(files_max: Option<usize>, age_max: Option<Duration>) -> Vec<String> {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("a-0.log"), "other").unwrap();
        let rotation = LogRotation { bytes_max: 1, files_max, age_max };
        let mut file = LogFile::open(&directory.path().join("a.log"), Some(rotation)).unwrap();
        for day in 0..4_u32 {
            file.append(day.to_string().as_bytes(), UNIX_EPOCH + DAY * day).unwrap();
        }
        let describe = |entry: fs::DirEntry| {
            format!("{} {}", entry.file_name().display(), fs::read_to_string(entry.path()).unwrap())
        };
        let mut files: Vec<_> =
            fs::read_dir(directory.path()).unwrap().flatten().map(describe).collect();
        files.sort();
        files
    }

    #[test]
    fn rotation_deletes_only_its_own_files_beyond_their_number_or_age() {
        let expected = [
            "a-0.log other",
            "a-1970-01-03T00-00-00.000.log 1",
            "a-1970-01-04T00-00-00.000.log 2",
            "a.log 3",
        ];
        assert_eq!(files_after(Some(2), None), expected);
        assert_eq!(files_after(None, Some(DAY)), expected);
        assert_eq!(files_after(None, None).len(), 5);
    }

    #[test]
    fn files_are_private_unless_an_operator_has_opened_them_to_a_group() {
        let directory = tempfile::tempdir().unwrap();
        let [path, rotated] =
            ["a.log", "a-1970-01-03T00-00-00.000.log"].map(|it| directory.path().join(it));
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        LogFile::open(&path, None).unwrap();
        assert_eq!(mode(&path), 0o600);
        fs::write(&rotated, "").unwrap();
        for (before, after) in [(0o644, 0o600), (0o640, 0o640)] {
            for path in [&path, &rotated] {
                fs::set_permissions(path, PermissionsExt::from_mode(before)).unwrap();
            }
            LogFile::open(&path, None).unwrap();
            assert_eq!([mode(&path), mode(&rotated)], [after; 2]);
        }
    }

    #[test]
    fn lost_lines_cause_no_rotation_and_a_private_file_stays_private() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.log");
        File::options().append(true).create(true).mode(0o600).open(&path).unwrap();
        let rotation = LogRotation { bytes_max: 1, files_max: None, age_max: None };
        let mut file = LogFile::open(&path, Some(rotation)).unwrap();
        let writable = std::mem::replace(&mut file.file, File::open(&path).unwrap());
        for _ in 0..2 {
            file.append(b"a", UNIX_EPOCH).unwrap_err();
        }
        file.file = writable;
        for _ in 0..2 {
            file.append(b"a", UNIX_EPOCH).unwrap();
        }
        assert_eq!(file.rotated_files().unwrap().len(), 1);
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o077, 0);
    }
}
