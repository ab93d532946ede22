//! The checks in real processes find planted mistakes, and name their causes.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, IoSlice, Write};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Instant, UNIX_EPOCH};

use bytes::Bytes;
use raft_core::ports::{ApplyError, QueryError, SnapshotSource, StateMachine, StorageFailure};
use raft_core::{LogId, LogIndex};
use raft_storage::conformance::system_calls::Strace;
use raft_testkit::real_process::{Finding, Subject, check_clock, check_syncs};

/// Stores the index and the sum in the file `state` of a directory.
type Save = fn(&Path, &[u8]) -> io::Result<()>;

/// A sum. It is its own subject.
#[derive(Clone)]
struct Sum {
    /// What a command adds.
    amount: fn(u8) -> u64,
    save: Save,
    directory: PathBuf,
    applied: u64,
    sum: u64,
}

fn saving(save: Save) -> Sum {
    Sum { amount: u64::from, save, directory: PathBuf::new(), applied: 0, sum: 0 }
}

fn adding(amount: fn(u8) -> u64) -> Sum {
    Sum { amount, ..saving(|directory, state| replace(directory, state, "next", ".")) }
}

impl Subject for Sum {
    fn open(&self, directory: &Path) -> Result<Box<dyn StateMachine>, StorageFailure> {
        let state = fs::read(directory.join("state")).unwrap_or_else(|_| vec![0; 16]);
        let [applied, sum] = [0, 1].map(|word| u64::from_le_bytes(state.as_chunks().0[word]));
        Ok(Box::new(Self { directory: directory.to_owned(), applied, sum, ..*self }))
    }

    fn commands(&self) -> Vec<Bytes> {
        (b'a'..=b'x').map(|letter| vec![letter].into()).collect()
    }

    fn queries(&self) -> Vec<Bytes> {
        vec!["sum".into()]
    }
}

impl StateMachine for Sum {
    raft_core::without! {
        replays_to apply_membership staged_bytes state_digest initial_digest defer_digests
        state_check
    }

    fn applied(&mut self) -> Result<LogIndex, StorageFailure> {
        Ok(LogIndex(self.applied))
    }

    fn durable_applied(&mut self) -> Result<LogIndex, StorageFailure> {
        self.applied()
    }

    fn apply(&mut self, _: LogId, command: &Bytes) -> Result<Bytes, ApplyError> {
        self.sum = self.sum.wrapping_add((self.amount)(command[0]));
        Ok(vec![b'0' + u8::from(self.sum > 1 << 20)].into())
    }

    fn flush(&mut self, applied: LogId) -> Result<(), StorageFailure> {
        self.applied = applied.index.get();
        let state = [self.applied, self.sum].map(u64::to_le_bytes);
        (self.save)(&self.directory, state.as_flattened()).map_err(StorageFailure::of)
    }

    fn query(&mut self, _: &Bytes) -> Result<Bytes, QueryError> {
        Ok(self.sum.to_string().into())
    }

    fn capture(&mut self) -> Result<Box<dyn SnapshotSource>, StorageFailure> {
        Ok(Box::new(Bytes::copy_from_slice(&self.sum.to_le_bytes())))
    }

    fn restore(
        &mut self,
        applied: LogId,
        source: &mut dyn SnapshotSource,
    ) -> Result<(), StorageFailure> {
        self.sum = u64::from_le_bytes(source.read_to_end(8)?.try_into().unwrap());
        self.flush(applied)
    }
}

/// Replaces the state by a rename, and syncs one path before it and one after it.
fn replace(directory: &Path, state: &[u8], before: &str, after: &str) -> io::Result<()> {
    fs::write(directory.join("unimportant"), state)?;
    fs::write(directory.join("next"), state)?;
    File::open(directory.join(before))?.sync_all()?;
    fs::rename(directory.join("next"), directory.join("state"))?;
    File::open(directory.join(after))?.sync_all()
}

/// Overwrites the state in pieces of this length.
fn overwrite(directory: &Path, state: &[u8], length: usize) -> io::Result<()> {
    let Ok(mut file) = File::options().write(true).open(directory.join("state")) else {
        return replace(directory, state, "next", ".");
    };
    state.chunks(length).try_for_each(|piece| file.write_all(piece))?;
    file.sync_all()
}

fn can_trace() -> bool {
    Strace::probe().inspect_err(|error| tidy::skip(&error.to_string())).is_ok()
}

#[track_caller]
fn assert_finds<T: std::fmt::Debug>(result: Result<T, Finding>, parts: &[&str]) {
    let report = result.unwrap_err().to_string();
    assert!(parts.iter().all(|part| report.contains(part)), "{parts:?} is not in:\n{report}");
}

#[test]
fn clock_and_hash_order_that_affect_no_result_pass_both_checks() {
    let subject = adding(|command| {
        std::hint::black_box((Instant::now(), UNIX_EPOCH.elapsed().unwrap()));
        (0..u64::from(command)).collect::<HashSet<_>>().iter().sum()
    });
    check_clock(&subject).unwrap();
    assert!(!can_trace() || check_syncs(&subject).unwrap() > 50);
}

#[test]
fn model_follows_appends_duplicates_copies_links_and_moved_directories() {
    let subject = saving(|directory, state| {
        let path = |name| directory.join(name);
        let _ = (fs::remove_dir_all(path("a")), fs::remove_dir_all(path("b")));
        fs::create_dir(path("a"))?;
        let mut file = File::create(path("a/1"))?;
        assert_eq!(file.write_vectored(&[&state[..1], &state[1..4]].map(IoSlice::new))?, 4);
        file.try_clone()?.write_all(&state[4..8])?;
        File::options().append(true).open(path("a/1"))?.write_all(&state[8..])?;
        fs::rename(path("a"), path("b"))?;
        fs::copy(path("b/1"), path("b/2"))?;
        fs::remove_file(path("b/1"))?;
        fs::hard_link(path("b/2"), path("b/1"))?;
        file.write_all(b"to a removed file")?;
        File::open(path("b/2"))?.sync_all()?;
        fs::rename(path("b/1"), path("state"))?;
        File::open(directory)?.sync_all()
    });
    assert!(!can_trace() || check_syncs(&subject).unwrap() > 50);
}

#[test]
fn each_mistake_with_files_is_named() {
    let mistakes: [(Save, &str); 8] = [
        (
            |to, state| replace(to, state, ".", "."),
            "missing sync: state was written and not synced\n",
        ),
        (|to, state| replace(to, state, "next", "state"), "missing sync: the directory ./ was not"),
        (|to, state| overwrite(to, state, 8), "the applied index is not stored atomically"),
        (|to, state| overwrite(to, state, 16), "torn write or missing sync: state was written"),
        (|to, state| fs::write(to.join("state"), state), "After the restart `open` panics"),
        (|_, _| Ok(()), "missing write"),
        (
            |to, _| std::os::unix::fs::symlink("a", to.join("b")).or(Ok(())),
            "cannot check: b is changed through `symlink",
        ),
        (
            |to, _| {
                fs::write(to.join("a"), "")
                    .and_then(|()| fs::rename(to.join("a"), to.join("../machine/b")).or(Ok(())))
            },
            "cannot check: b is changed through other means",
        ),
    ];
    if can_trace() {
        for (save, cause) in mistakes {
            assert_finds(check_syncs(&saving(save)), &[cause]);
        }
    }
}

#[test]
fn wall_clock_is_found_with_the_one_command_that_reads_it() {
    let nanoseconds = |command| {
        u64::from(command == b'q') * u64::from(UNIX_EPOCH.elapsed().unwrap().subsec_nanos())
    };
    assert_finds(
        check_clock(&adding(nanoseconds)),
        &["reads the clock", "  1. \"q\"\nthe output differs"],
    );
    let years = |_| UNIX_EPOCH.elapsed().unwrap().as_secs() / (365 * 86_400);
    assert_finds(
        check_clock(&adding(years)),
        &["reads the clock", "the answer to \"sum\"", "11 years later"],
    );
}

#[test]
fn expiry_and_time_limit_are_found_with_a_fast_clock() {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    let expiry = adding(|_| (FIRST.elapsed().as_secs() > 30 * 86_400).into());
    let time_limit = adding(|_| (Instant::now().elapsed().as_secs() > 5).into());
    for subject in [expiry, time_limit] {
        assert_finds(check_clock(&subject), &["reads the clock", "with a fast clock"]);
    }
}

#[test]
fn hash_order_and_other_causes_are_told_apart() {
    let order = adding(|_| (0..100).collect::<HashSet<_>>().into_iter().next().unwrap());
    assert!(std::panic::catch_unwind(|| check_clock(&order).unwrap()).is_err());
    assert_finds(check_clock(&order), &["random numbers or hash order"]);
    assert_finds(check_clock(&adding(|_| std::process::id().into())), &["between equal processes"]);
    if can_trace() {
        assert_finds(check_syncs(&order), &["cannot check", "`check_clock` finds the cause"]);
    }
}

#[test]
fn check_that_gives_up_does_not_pass() {
    assert_finds(check_clock(&adding(|_| panic!("planted"))), &["`apply` panics: planted"]);
    assert_finds(check_clock(&adding(|_| std::process::exit(0))), &["without a result"]);
    let elsewhere = std::thread::spawn(|| check_clock(&adding(u64::from)));
    assert_finds(elsewhere.join().unwrap(), &["on the thread of a #[test]"]);
}
