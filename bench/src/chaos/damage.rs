//! Damages a file of a node that does not run.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use fastrand::Rng;

/// Flips a bit of a file below a directory, or cuts the file short. Returns what it has done.
pub(crate) fn damage_a_file(directory: &Path, rng: &mut Rng) -> anyhow::Result<String> {
    let mut files = files_with_data(directory)?;
    files.sort();
    let (path, bytes) = rng.choice(files).context("the node has no files")?;
    let (file, offset) = (File::options().read(true).write(true).open(&path)?, rng.u64(..bytes));
    if rng.bool() {
        file.set_len(offset)?;
        return Ok(format!("{} is cut from {bytes} to {offset} bytes", path.display()));
    }
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ (1 << rng.u8(..8))], offset)?;
    Ok(format!("{} has a flipped bit at byte {offset}", path.display()))
}

/// With their lengths. A node never reads its recordings, or the text that RocksDB logs.
fn files_with_data(directory: &Path) -> anyhow::Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (name, metadata) = (entry.file_name(), entry.metadata()?);
        if name == "recordings" || name.to_string_lossy().starts_with("LOG") {
            continue;
        }
        if metadata.is_dir() {
            files.extend(files_with_data(&entry.path())?);
        } else if metadata.len() > 0 {
            files.push((entry.path(), metadata.len()));
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_changes_a_file_with_data() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        fs::create_dir(path("log")).unwrap();
        for seed in 0..20 {
            for (name, text) in [("log/CURRENT", "data"), ("log/LOG", "text"), ("LOCK", "")] {
                fs::write(path(name), text).unwrap();
            }
            damage_a_file(directory.path(), &mut Rng::with_seed(seed)).unwrap();
            assert_ne!(fs::read(path("log/CURRENT")).unwrap(), b"data", "seed {seed}");
        }
    }
}
