//! A model of a disk: what a power failure can leave of files whose changes are known.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use raft_core::Prng;

use super::call::Operation;
use super::file::{File, Kept};

/// The files as a process sees them, and what of them is durable. The content of a file is durable after a sync
/// of the file, and its name after a sync of its directory.
#[derive(Clone, Debug)]
pub struct Disk {
    root: PathBuf,
    files: Vec<File>,
    /// The number of the latest directory. The root has zero.
    directories: usize,
    names: Names,
    durable_names: Names,
    unsynced_names: Vec<Renaming>,
}

/// The content of a directory, with relative paths.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Image {
    /// The directories below it.
    pub directories: BTreeSet<PathBuf>,
    /// The files below it.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
}

/// A directory or a file by its number, which a rename does not change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Node {
    Directory(usize),
    File(usize),
}

/// A directory, and a name in it.
type Name = (Node, OsString);
type Names = BTreeMap<Name, Node>;
/// Names that change at once; `None` removes one.
type Renaming = Vec<(Name, Option<Node>)>;

impl Disk {
    /// A disk with one directory, which is empty and durable.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            files: Vec::new(),
            directories: 0,
            names: Names::new(),
            durable_names: Names::new(),
            unsynced_names: Vec::new(),
        }
    }

    /// Performs the next operation of the process.
    pub fn apply(&mut self, operation: &Operation) {
        let node = self.node(operation.path());
        match (operation, node) {
            (Operation::Create { path, .. }, None) => {
                self.rename(&[(path, Some(Node::File(self.files.len())))]);
                self.files.push(File::default());
            }
            (Operation::Create { is_truncated: true, .. }, Some(Node::File(file))) => {
                self.files[file].resize(0)
            }
            (Operation::Resize { length, .. }, Some(Node::File(file))) => {
                self.files[file].resize(*length)
            }
            (Operation::Extend { length, .. }, Some(Node::File(file))) => {
                let file = &mut self.files[file];
                file.resize(file.length().max(*length));
            }
            (Operation::Write { at, bytes, .. }, Some(Node::File(file))) => {
                let end = self.files[file].length();
                self.files[file].write(at.unwrap_or(end), bytes);
            }
            (Operation::Sync { is_successful, .. }, Some(Node::File(file))) => {
                self.files[file].sync(*is_successful)
            }
            (Operation::Sync { is_successful: true, .. }, Some(directory)) => {
                self.sync_directory(directory)
            }
            (Operation::Rename { from, to }, _) => self.rename(&[(from, None), (to, node)]),
            (Operation::Link { to, .. }, _) => self.rename(&[(to, node)]),
            (Operation::Remove { path }, _) => self.rename(&[(path, None)]),
            (Operation::CreateDirectory { path }, _) => {
                self.directories += 1;
                self.rename(&[(path, Some(Node::Directory(self.directories)))]);
            }
            (_, _) => {}
        }
    }

    /// What is below a directory after a power failure at this moment.
    pub fn after_power_failure(&self, directory: &Path, kept: Kept, generator: &mut Prng) -> Image {
        let mut names = self.durable_names.clone();
        let renamings = match kept {
            Kept::Nothing => 0,
            Kept::All => self.unsynced_names.len(),
            Kept::Some => generator.index_below(self.unsynced_names.len() + 1),
        };
        self.unsynced_names[..renamings].iter().for_each(|renaming| apply(&mut names, renaming));
        let mut image = Image::default();
        for (path, node) in self.tree(directory, &names).into_iter().skip(1) {
            match node {
                Node::Directory(_) => _ = image.directories.insert(path),
                Node::File(file) => {
                    image.files.insert(path, self.files[file].after_power_failure(kept, generator));
                }
            }
        }
        image
    }

    /// The files and directories that have changed since their last sync, relative to `directory`. The empty path
    /// is that directory.
    #[must_use]
    pub fn unsynced(&self, directory: &Path) -> Vec<PathBuf> {
        let is_unsynced = |node| match node {
            Node::File(file) => !self.files[file].is_synced(),
            Node::Directory(_) => self.unsynced_names.iter().any(|renaming| is_in(renaming, node)),
        };
        let tree = self.tree(directory, &self.names).into_iter();
        tree.filter_map(|(path, node)| is_unsynced(node).then_some(path)).collect()
    }

    /// A directory, and then all that is below it.
    fn tree(&self, directory: &Path, names: &Names) -> Vec<(PathBuf, Node)> {
        let mut tree = Vec::from_iter(self.node(directory).map(|node| (PathBuf::new(), node)));
        let mut next = 0;
        while let Some((path, parent)) = tree.get(next).cloned() {
            let children =
                names.range((parent, OsString::new())..).take_while(|(name, _)| name.0 == parent);
            tree.extend(children.map(|((_, name), &node)| (path.join(name), node)));
            next += 1;
        }
        tree
    }

    fn node(&self, path: &Path) -> Option<Node> {
        if path == self.root {
            return Some(Node::Directory(0));
        }
        self.names.get(&self.name(path)?).copied()
    }

    fn name(&self, path: &Path) -> Option<Name> {
        Some((self.node(path.parent()?)?, path.file_name()?.to_owned()))
    }

    fn rename(&mut self, changes: &[(&PathBuf, Option<Node>)]) {
        let renaming =
            changes.iter().filter_map(|&(path, node)| Some((self.name(path)?, node))).collect();
        apply(&mut self.names, &renaming);
        self.unsynced_names.push(renaming);
    }

    fn sync_directory(&mut self, directory: Node) {
        for renaming in std::mem::take(&mut self.unsynced_names) {
            if !is_in(&renaming, directory) {
                self.unsynced_names.push(renaming);
                continue;
            }
            apply(&mut self.durable_names, &renaming);
            // After a move between directories, a sync of the other one must not bring back an earlier name.
            for earlier in &mut self.unsynced_names {
                earlier.retain(|(name, _)| renaming.iter().all(|(later, _)| later != name));
            }
        }
    }
}

fn is_in(renaming: &Renaming, directory: Node) -> bool {
    renaming.iter().any(|((parent, _), _)| *parent == directory)
}

fn apply(names: &mut Names, renaming: &Renaming) {
    for (name, node) in renaming {
        match node {
            Some(node) => names.insert(name.clone(), *node),
            None => names.remove(name),
        };
    }
}

impl Image {
    /// Reads a real directory. If it differs from the model with [`Kept::All`], the model has missed a change.
    ///
    /// # Errors
    /// A file or a directory cannot be read.
    pub fn read(directory: &Path) -> io::Result<Self> {
        let (mut image, mut unread) = (Self::default(), vec![PathBuf::new()]);
        while let Some(parent) = unread.pop() {
            for entry in fs::read_dir(directory.join(&parent))? {
                let entry = entry?;
                let path = parent.join(entry.file_name());
                if entry.file_type()?.is_dir() {
                    image.directories.insert(path.clone());
                    unread.push(path);
                } else {
                    image.files.insert(path, fs::read(entry.path())?);
                }
            }
        }
        Ok(image)
    }

    /// Writes the content to an empty directory.
    ///
    /// # Errors
    /// A file or a directory cannot be created.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        self.directories.iter().try_for_each(|path| fs::create_dir_all(directory.join(path)))?;
        self.files.iter().try_for_each(|(path, bytes)| fs::write(directory.join(path), bytes))
    }
}
