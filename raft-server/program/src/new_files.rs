//! Writes certificates, keys and configurations, so that no existing file is lost or left incomplete.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use raft_server_operations::process::exit::{Exit, Failure};

/// The mode of a file that everybody may read.
pub const PUBLIC: u32 = 0o644;
/// The mode of a private key.
pub const PRIVATE: u32 = 0o600;
/// The mode of a script.
pub(crate) const EXECUTABLE: u32 = 0o755;

/// Files that are written together, or not at all.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "it holds private keys")]
pub struct NewFiles(Vec<(PathBuf, Vec<u8>, u32)>);

impl NewFiles {
    /// Adds a file with its Unix mode. Nothing is written yet.
    pub fn add(&mut self, path: PathBuf, content: impl Into<Vec<u8>>, mode: u32) {
        self.0.push((path, content.into(), mode));
    }

    /// Fails if one of the files exists.
    fn check_absent(&self) -> Result<(), Failure> {
        let Some((path, ..)) = self.0.iter().find(|(path, ..)| path.symlink_metadata().is_ok())
        else {
            return Ok(());
        };
        let remedy = "nothing was written: choose another directory with --out";
        Err(Failure::new(Exit::Failure, format!("{} exists already, and {remedy}", path.display())))
    }

    /// Creates the files, and their directories with mode 0700. Fails if one of the files exists.
    pub fn write(&self) -> Result<(), Failure> {
        self.check_absent()?;
        let mut created = Vec::new();
        for (path, content, mode) in &self.0 {
            let written = create_directories(directory_of(path), &mut created)
                .and_then(|()| publish(path, content, *mode))
                .inspect(|()| created.push(path.clone()))
                .and_then(|()| sync_directory_of(path));
            if let Err(error) = written {
                for path in created.iter().rev() {
                    let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
                }
                return Err(unwritable(path, &error));
            }
        }
        Ok(())
    }
}

/// Creates a directory and those above it, and adds the new ones to `created`.
fn create_directories(directory: &Path, created: &mut Vec<PathBuf>) -> io::Result<()> {
    let missing = directory.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists());
    for directory in missing.collect::<Vec<_>>().into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(directory) {
            Ok(()) => created.push(directory.to_owned()),
            Err(_) if directory.is_dir() => {}
            Err(error) => return Err(error),
        }
        sync_directory_of(directory)?;
    }
    Ok(())
}

/// Creates a file that is complete from the moment at which it has its name.
pub(crate) fn publish(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let temporary = temporary_for(path);
    create(&temporary, content, mode)?;
    // A link overwrites nothing, but some file systems have none.
    let published = fs::hard_link(&temporary, path).or_else(|error| {
        if path.symlink_metadata().is_ok() { Err(error) } else { fs::rename(&temporary, path) }
    });
    let _ = fs::remove_file(&temporary);
    published
}

fn temporary_for(path: &Path) -> PathBuf {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{:08x}.new", fastrand::u32(..)));
    temporary.into()
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    File::open(directory_of(path))?.sync_all()
}

/// Replaces a file atomically by one with the same owner and mode, or creates it. A symbolic link keeps leading
/// to it.
pub(crate) fn replace(path: &Path, content: &str) -> Result<(), Failure> {
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let temporary = temporary_for(&target);
    let file =
        create(&temporary, content.as_bytes(), PUBLIC).map_err(|it| unwritable(path, &it))?;
    let replaced = adopt_owner(&file, &target)
        .and_then(|()| fs::rename(&temporary, &target))
        .and_then(|()| sync_directory_of(&target));
    replaced.map_err(|error| {
        let _ = fs::remove_file(&temporary);
        unwritable(path, &error)
    })
}

/// Otherwise a node could not read what root has renewed.
fn adopt_owner(file: &File, earlier: &Path) -> io::Result<()> {
    let Ok(earlier) = fs::metadata(earlier) else { return Ok(()) };
    let own = file.metadata()?;
    if (own.uid(), own.gid()) != (earlier.uid(), earlier.gid()) {
        fchown(file, Some(earlier.uid()), Some(earlier.gid()))?;
    }
    file.set_permissions(earlier.permissions())
}

fn create(path: &Path, content: &[u8], mode: u32) -> io::Result<File> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(content).and_then(|()| file.sync_all()).inspect_err(|_| {
        let _ = fs::remove_file(path);
    })?;
    Ok(file)
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::Failure, format!("cannot write {}: {error}", path.display()))
}
