//! An open RocksDB database with its directory, and the thread on which a replaced one is closed.

use std::ops::Deref;
use std::sync::OnceLock;

use raft_storage::DeletedFiles;
use raft_storage::data_directory::HeldDirectory;
use rocksdb::Options;
use tokio::runtime::Handle;

use super::directory::OwnedDirectory;
use crate::format::engine::Db;

/// Closing a database waits for the disk. The last read of a replaced one may end in a task, on a thread that also drives
/// Raft. It is closed on a blocking thread of that runtime then.
pub(super) struct OpenFiles(Option<Files>);

/// Fields drop in the order of their declaration: the directory is removed, if it is replaced, and its lock released
/// after the database is closed.
struct Files {
    db: Db,
    /// Of the family that was added. They own its compaction filter, to which RocksDB keeps only a pointer.
    added: OnceLock<Options>,
    _deleted: DeletedFiles,
    /// RocksDB has the path through this handle.
    _held: HeldDirectory,
    directory: OwnedDirectory,
}

impl OpenFiles {
    pub(super) fn new(db: Db, held: HeldDirectory, directory: OwnedDirectory) -> Self {
        Self(Some(Files {
            db,
            added: OnceLock::new(),
            _deleted: DeletedFiles::watch(&held),
            _held: held,
            directory,
        }))
    }

    /// Adds the one column family that a database may lack.
    pub(super) fn add_family(&self, name: &str, options: Options) -> Result<(), rocksdb::Error> {
        self.create_cf(name, self.files().added.get_or_init(|| options))
    }

    pub(super) const fn directory(&self) -> &OwnedDirectory {
        &self.files().directory
    }

    const fn files(&self) -> &Files {
        self.0.as_ref().expect("only the drop takes the files")
    }
}

impl Deref for OpenFiles {
    type Target = Db;

    fn deref(&self) -> &Db {
        &self.files().db
    }
}

impl Drop for OpenFiles {
    fn drop(&mut self) {
        if self.directory().is_removed_when_dropped()
            && let Ok(runtime) = Handle::try_current()
        {
            let files = self.0.take();
            runtime.spawn_blocking(move || drop(files));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use raft_storage::data_directory::shown;
    use tokio::runtime::Builder;

    use crate::test_store::TestDatabase;

    #[test]
    fn close_writes_no_table_file() {
        let written = TestDatabase::new();
        written.write("key", 1);
        let (database, _directory) = written.into_parts();
        let path = shown(database.path());
        let table_files = || {
            let files = path.read_dir().unwrap().map(|it| it.unwrap().path());
            files.filter(|it| it.extension().is_some_and(|it| it == "sst")).count()
        };
        let before = table_files();
        drop(database);
        assert_eq!(table_files(), before);
    }

    #[test]
    fn replaced_database_is_not_closed_in_the_task_that_read_it_last() {
        let (database, _directory) = TestDatabase::new().into_parts();
        let path = shown(database.directory().path());
        database.directory().remove_when_dropped();
        let runtime = Builder::new_current_thread().max_blocking_threads(1).build().unwrap();
        let (release, held) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || held.recv());
        runtime.block_on(async { drop(database) });
        assert!(path.exists());
        drop(release);
        runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
        assert!(!path.exists());
    }
}
