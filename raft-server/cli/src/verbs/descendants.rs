//! The processes that a command under a lock has started. Only Linux lets a process keep track of them.

use std::collections::HashSet;
use std::fs;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

/// The descendants of this process, apart from the children that it had before.
#[derive(Debug)]
pub(super) struct Descendants {
    spared: HashSet<Pid>,
}

/// Which descendants are killed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reach {
    All,
    /// A daemon has a session of its own, and is meant to outlive the command that has started it.
    Session,
}

/// What `/proc/PID/stat` says about a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Status {
    id: i32,
    parent: i32,
    session: i32,
}

impl Descendants {
    /// From now on, a descendant whose parent ends becomes a child of this process.
    pub(super) fn adopt() -> std::io::Result<Self> {
        #[cfg(target_os = "linux")]
        rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
        Ok(Self { spared: children(Reach::All).into_iter().collect() })
    }

    /// Kills one generation after the other, and returns when all have ended. A process of another user is left.
    pub(super) fn kill(mut self, reach: Reach) {
        loop {
            let mut generation = children(reach);
            generation.retain(|child| !self.spared.contains(child));
            if generation.is_empty() {
                return;
            }
            let mut killed = Vec::new();
            for child in generation {
                // Only a child's id cannot be reused meanwhile, and `/proc` may be that of another namespace.
                match waitpid(Some(child), WaitOptions::NOHANG) {
                    Ok(Some(_)) => {}
                    Ok(None) if kill_process(child, Signal::KILL).is_ok() => killed.push(child),
                    Ok(None) | Err(_) => _ = self.spared.insert(child),
                }
            }
            for child in killed {
                // After an interruption the next round finds it again.
                let _ = waitpid(Some(child), WaitOptions::empty());
            }
        }
    }
}

fn children(reach: Reach) -> Vec<Pid> {
    let read = |name: &str| Status::parse(&fs::read(format!("/proc/{name}/stat")).ok()?);
    let (Some(own), Ok(entries)) = (read("self"), fs::read_dir("/proc")) else { return Vec::new() };
    let all = entries.flatten().filter_map(|entry| read(entry.file_name().to_str()?));
    let children = all.filter(|it| it.parent == own.id);
    let reached = children.filter(|it| reach == Reach::All || it.session == own.session);
    reached.filter_map(|it| Pid::from_raw(it.id)).collect()
}

impl Status {
    /// The name of the program, in parentheses, may contain anything.
    fn parse(line: &[u8]) -> Option<Self> {
        let line = String::from_utf8_lossy(line);
        let (id, rest) = (line.split_once(' ')?.0, line.rsplit_once(") ")?.1);
        let field = |place| rest.split(' ').nth(place)?.parse().ok();
        Some(Self { id: id.parse().ok()?, parent: field(1)?, session: field(3)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_program_does_not_hide_its_parent() {
        let status = Status::parse(b"7 (\xff) S 1 1 1) R 5 7 3 0 -1");
        assert_eq!(status, Some(Status { id: 7, parent: 5, session: 3 }));
    }
}
