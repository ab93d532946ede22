//! The state machines of the recordings of the library: each is a list of words.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::{LogId, LogIndex};
use raft_server::BoxError;
use raft_server::typed::{
    Capture, DiskMachine, IncomingState, OnDisk, RequestTypes, Scratch, TypedMachine,
};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Words(Vec<String>);

impl TypedMachine for Words {
    type Command = String;
    type Output = ();
    type Query = ();
    type Answer = String;

    fn execute(&mut self, word: String) {
        self.0.push(word);
    }

    fn answer(&self, (): ()) -> String {
        self.0.join(" ")
    }
}

/// An engine that begins empty, so that its state comes from the snapshot and the log.
pub(super) struct Engine {
    words: Words,
    scratch: Scratch,
    has_files: bool,
}

pub(super) fn engine(directory: &Path, has_files: bool) -> OnDisk<Engine> {
    let scratch = Scratch::within(directory).unwrap();
    OnDisk::new(Engine { words: Words::default(), scratch, has_files })
}

fn table(directory: &Path) -> PathBuf {
    directory.join("words")
}

impl RequestTypes for Engine {
    type Command = String;
    type Output = ();
    type Query = ();
    type Answer = String;
}

impl DiskMachine for Engine {
    fn applied(&mut self) -> Result<LogIndex, BoxError> {
        Ok(LogIndex::ZERO)
    }

    fn execute(&mut self, _: LogId, word: String) -> Result<(), BoxError> {
        self.words.execute(word);
        Ok(())
    }

    fn commit(&mut self, _: LogIndex, _: bool) -> Result<(), BoxError> {
        Ok(())
    }

    fn answer(&mut self, (): ()) -> Result<String, BoxError> {
        Ok(self.words.answer(()))
    }

    fn capture(&mut self) -> Result<Capture, BoxError> {
        let words = self.words.0.clone();
        if self.has_files {
            let write = move |to: &Path| Ok(fs::write(table(to), words.join(" "))?);
            return Ok(Capture::written_files(self.scratch.path(), write));
        }
        Ok(Capture::stream(move |out| words.iter().try_for_each(|word| out.value(word))))
    }

    fn restore(&mut self, _: LogIndex, state: IncomingState<'_>) -> Result<(), BoxError> {
        if self.has_files {
            let directory = self.scratch.path();
            state.files(&directory)?;
            self.words.0 =
                fs::read_to_string(table(&directory))?.split(' ').map(Into::into).collect();
        } else {
            let mut stream = state.stream()?;
            self.words.0 =
                std::iter::from_fn(|| stream.value().transpose()).collect::<Result<_, _>>()?;
        }
        Ok(())
    }
}
