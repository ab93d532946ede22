//! Reads the output of `strace`.

use std::cell::Cell;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::call::{Call, Operation};

/// The calls that change files, and those that move or share the position in one. Some architectures lack those
/// with a `?`.
pub(super) const CALLS: &str = "?open,openat,dup,?dup2,dup3,fcntl,read,readv,lseek,write,writev,pwrite64,\
    pwritev,pwritev2,truncate,ftruncate,fallocate,fsync,fdatasync,syncfs,?mmap,?rename,?renameat,renameat2,\
    ?link,linkat,?symlink,symlinkat,?unlink,unlinkat,?rmdir,?mkdir,mkdirat";

#[derive(Default)]
pub(super) struct Parser {
    /// The beginning of the call that a thread has not completed.
    unfinished: HashMap<String, String>,
    descriptors: HashMap<usize, Rc<OpenFile>>,
    /// What each descriptor was opened for. A path may lead through it.
    opened: HashMap<usize, PathBuf>,
}

/// What a descriptor shares with its duplicates.
#[derive(Default)]
struct OpenFile {
    /// Where the next read or write begins.
    position: Cell<usize>,
    appends: bool,
    syncs: bool,
}

/// A complete call: `name(arguments) = result`.
struct Line<'a> {
    name: &'a str,
    arguments: Vec<&'a str>,
    result: &'a str,
}

impl Parser {
    /// The call that a line completes. A synchronous write is two calls: a write and a sync.
    pub(super) fn line(&mut self, line: &str) -> Vec<Call> {
        let Some((thread, text)) = line.split_once(' ') else { return Vec::new() };
        let text = text.trim_start();
        let calls = if let Some(begin) = text.strip_suffix(" <unfinished ...>") {
            self.unfinished.insert(thread.to_owned(), begin.to_owned());
            None
        } else if let Some((_, end)) = text.split_once(" resumed>") {
            self.unfinished.remove(thread).and_then(|begin| self.calls(&(begin + end)))
        } else {
            self.calls(text)
        };
        calls.unwrap_or_default()
    }

    fn calls(&mut self, text: &str) -> Option<Vec<Call>> {
        let line = Line::parse(text)?;
        let call = |operation| Call { name: line.name.to_owned(), operation };
        let result = number(line.result);
        let sync =
            || Some(call(Operation::Sync { path: line.file(0)?, is_successful: result.is_some() }));
        if matches!(line.name, "fsync" | "fdatasync") {
            return Some(vec![sync()?]);
        }
        let mut calls = vec![call(self.operation(&line, result?)?)];
        if line.name.contains("write") && (self.open_file(&line)?.syncs || line.has("SYNC")) {
            calls.extend(sync());
        }
        Some(calls)
    }

    fn operation(&mut self, line: &Line<'_>, result: usize) -> Option<Operation> {
        match line.name {
            "open" | "openat" => {
                let (appends, syncs) =
                    (line.has("O_APPEND"), line.has("O_SYNC") || line.has("O_DSYNC"));
                self.descriptors
                    .insert(result, Rc::new(OpenFile { position: Cell::new(0), appends, syncs }));
                let (path, is_truncated) = (file(line.result)?, line.has("O_TRUNC"));
                self.opened.insert(result, path.clone());
                (is_truncated || line.has("O_CREAT"))
                    .then_some(Operation::Create { path, is_truncated })
            }
            "fcntl" if !line.has("F_DUPFD") => None,
            "dup" | "dup2" | "dup3" | "fcntl" => {
                let open = self.open_file(line)?;
                self.descriptors.insert(result, open);
                None
            }
            "read" | "readv" | "lseek" => {
                let position = &self.open_file(line)?.position;
                position.set(if line.name == "lseek" { result } else { position.get() + result });
                None
            }
            "write" | "writev" | "pwrite64" | "pwritev" | "pwritev2" => {
                let open = self.open_file(line)?;
                let offset = match line.name {
                    "write" | "writev" => None,
                    "pwritev2" => number(line.arguments.iter().nth_back(1)?),
                    _ => number(line.arguments.last()?),
                };
                let at =
                    offset.unwrap_or_else(|| open.position.replace(open.position.get() + result));
                let data = line.arguments.iter().filter_map(|text| text.split('"').nth(1));
                let bytes = data.flat_map(decoded).take(result).collect();
                let at = (!open.appends).then_some(at);
                (result > 0).then_some(Operation::Write { path: line.file(0)?, at, bytes })
            }
            _ => line.operation(&self.opened),
        }
    }

    fn open_file(&mut self, line: &Line<'_>) -> Option<Rc<OpenFile>> {
        Some(Rc::clone(self.descriptors.entry(line.number(0)?).or_default()))
    }
}

impl<'a> Line<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (name, rest) = text.split_once('(')?;
        let (arguments, result) = rest.rsplit_once(" = ")?;
        let arguments = arguments.trim_end().strip_suffix(')')?.split(',').map(str::trim).collect();
        Some(Self { name, arguments, result })
    }

    /// The operation of a call that does not depend on earlier ones.
    fn operation(&self, opened: &HashMap<usize, PathBuf>) -> Option<Operation> {
        use Operation::{CreateDirectory, Extend, Link, Remove, Rename, Resize, Unsupported};
        let path = |number| self.path(number).map(|it| resolved(&it, opened).unwrap_or(it));
        Some(match self.name {
            "truncate" => Resize { path: path(0)?, length: self.number(1)? },
            "ftruncate" => Resize { path: self.file(0)?, length: self.number(1)? },
            "fallocate" => match *self.arguments.get(1)? {
                "0" => Extend { path: self.file(0)?, length: self.number(2)? + self.number(3)? },
                "FALLOC_FL_KEEP_SIZE" => return None,
                _ => Unsupported { path: self.file(0)? },
            },
            "mmap" if self.has("PROT_WRITE") && self.has("MAP_SHARED") => {
                Unsupported { path: self.file(4)? }
            }
            "syncfs" => Unsupported { path: self.file(0)? },
            "symlink" | "symlinkat" => Unsupported { path: path(1)? },
            "renameat2" if self.has("RENAME_EXCHANGE") => Unsupported { path: path(1)? },
            "rename" | "renameat" | "renameat2" => Rename { from: path(0)?, to: path(1)? },
            "link" | "linkat" => Link { from: path(0)?, to: path(1)? },
            "unlink" | "unlinkat" | "rmdir" => Remove { path: path(0)? },
            "mkdir" | "mkdirat" => CreateDirectory { path: path(0)? },
            _ => return None,
        })
    }

    fn has(&self, flag: &str) -> bool {
        self.arguments.iter().any(|argument| argument.contains(flag))
    }

    fn number(&self, argument: usize) -> Option<usize> {
        number(self.arguments.get(argument)?)
    }

    fn file(&self, argument: usize) -> Option<PathBuf> {
        file(self.arguments.get(argument)?)
    }

    /// The quoted path with this number. It may be relative to the descriptor before it.
    fn path(&self, number: usize) -> Option<PathBuf> {
        let mut quoted =
            self.arguments.iter().enumerate().filter(|(_, text)| text.starts_with('"'));
        let (argument, text) = quoted.nth(number)?;
        let directory = argument.checked_sub(1).and_then(|before| self.file(before));
        Some(directory.unwrap_or_default().join(path(text)))
    }
}

/// Where a path `/proc/PROCESS/fd/NUMBER/REST` leads.
fn resolved(path: &Path, opened: &HashMap<usize, PathBuf>) -> Option<PathBuf> {
    let mut parts = path.strip_prefix("/proc").ok()?.iter();
    parts.nth(1).filter(|part| *part == "fd")?;
    let directory = opened.get(&parts.next()?.to_str()?.parse().ok()?)?;
    Some(directory.join(parts.as_path()))
}

/// The number that a text begins with; `None` for a negative one, which is an error.
fn number(text: &str) -> Option<usize> {
    let (digits, radix) = text.strip_prefix("0x").map_or((text, 10), |digits| (digits, 16));
    usize::from_str_radix(digits.split(|c: char| !c.is_digit(radix)).next()?, radix).ok()
}

/// The path in `5<path>`. `None` for a removed file: another one may have its name by now.
fn file(descriptor: &str) -> Option<PathBuf> {
    descriptor.split(['<', '>']).nth(1).filter(|_| !descriptor.contains("(deleted)")).map(path)
}

fn path(text: &str) -> PathBuf {
    String::from_utf8_lossy(&decoded(text).collect::<Vec<_>>()).into_owned().into()
}

/// Decodes `\x2f\x61`.
fn decoded(text: &str) -> impl Iterator<Item = u8> {
    let digit = |digit: u8| if digit.is_ascii_digit() { digit & 0xf } else { (digit & 0x7) + 9 };
    let escapes = text.trim_matches('"').as_bytes().as_chunks().0.iter();
    escapes.map(move |&[_, _, high, low]| digit(high) << 4 | digit(low))
}
