//! The state machine of one shard.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use raft_core::{GroupId, NodeId};
use raft_server_node::typed::TypedMachine;
use serde::{Deserialize, Serialize};

pub(crate) type Key = u32;

/// The records of a range of keys. The default has no keys: a snapshot replaces it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shard {
    /// The start never changes. A split lowers the end.
    keys: Range<Key>,
    records: BTreeMap<Key, Record>,
    /// The children that some founder may still have to create.
    children: Vec<Child>,
}

/// The upper part of a shard, as it was at the split.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Child {
    pub(crate) founders: BTreeSet<NodeId>,
    pub(crate) shard: Shard,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The number of writes to the key.
    pub(crate) version: u64,
    pub(crate) value: Option<u64>,
}

/// A put, or with `if_version` a compare-and-set.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) value: u64,
    pub(crate) if_version: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Write(Key, Write),
    /// Gives the keys from `at` on to a child. May be repeated.
    Split {
        at: Key,
        founders: BTreeSet<NodeId>,
    },
    /// Drops the copy of a child that all its founders have created.
    Forget(GroupId),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Query {
    Get(Key),
    Children,
}

#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The record after the request.
    Record(Record),
    /// The request had no effect: this shard has only these keys. The next shard begins at their end.
    Redirect(Range<Key>),
    Children(Vec<Child>),
    Done,
}

/// A group is named after the first key of its shard. No two splits can choose the same id then.
pub(crate) fn group_at(first_key: Key) -> GroupId {
    GroupId(first_key.into())
}

impl Shard {
    pub(crate) fn empty(keys: Range<Key>) -> Self {
        Self { keys, ..Self::default() }
    }

    pub(crate) fn group(&self) -> GroupId {
        group_at(self.keys.start)
    }

    fn write(&mut self, key: Key, write: Write) -> Reply {
        if !self.keys.contains(&key) {
            return Reply::Redirect(self.keys.clone());
        }
        let record = self.records.entry(key).or_default();
        if write.if_version.is_none_or(|version| version == record.version) {
            *record = Record { version: record.version + 1, value: Some(write.value) };
        }
        Reply::Record(*record)
    }

    fn split(&mut self, at: Key, founders: BTreeSet<NodeId>) -> Reply {
        if at <= self.keys.start || at > self.keys.end {
            return Reply::Redirect(self.keys.clone());
        }
        if at < self.keys.end {
            let records = self.records.split_off(&at);
            let shard = Self { records, ..Self::empty(at..self.keys.end) };
            self.children.push(Child { founders, shard });
            self.keys.end = at;
        }
        Reply::Done
    }
}

impl TypedMachine for Shard {
    type Command = Command;
    type Output = Reply;
    type Query = Query;
    type Answer = Reply;

    fn execute(&mut self, command: Command) -> Reply {
        match command {
            Command::Write(key, write) => self.write(key, write),
            Command::Split { at, founders } => self.split(at, founders),
            Command::Forget(group) => {
                self.children.retain(|child| child.shard.group() != group);
                Reply::Done
            }
        }
    }

    fn answer(&self, query: Query) -> Reply {
        match query {
            Query::Get(key) if !self.keys.contains(&key) => Reply::Redirect(self.keys.clone()),
            Query::Get(key) => Reply::Record(self.records.get(&key).copied().unwrap_or_default()),
            Query::Children => Reply::Children(self.children.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::LogId;
    use raft_core::ports::StateMachine;
    use raft_server_node::typed::InMemory;

    use super::*;

    const WRITTEN: Reply = Reply::Record(Record { version: 1, value: Some(7) });

    fn put(key: Key) -> Command {
        Command::Write(key, Write { value: 7, if_version: None })
    }

    fn split(at: Key) -> Command {
        Command::Split { at, founders: [NodeId(1)].into() }
    }

    fn parent() -> Shard {
        let mut shard = Shard::empty(10..20);
        for command in [put(14), put(15), split(15)] {
            shard.execute(command);
        }
        shard
    }

    #[test]
    fn parent_redirects_the_keys_that_its_child_has() {
        let mut parent = parent();
        assert_eq!(parent.execute(put(15)), Reply::Redirect(10..15));
        assert_eq!(parent.answer(Query::Get(15)), Reply::Redirect(10..15));
        assert_eq!(parent.answer(Query::Get(14)), WRITTEN);
        assert_eq!(parent.children[0].shard.keys, 15..20);
        assert_eq!(parent.children[0].shard.answer(Query::Get(15)), WRITTEN);
    }

    #[test]
    fn split_that_is_repeated_or_outside_of_the_shard_has_no_effect() {
        let mut shard = parent();
        assert_eq!(shard.execute(split(15)), Reply::Done);
        assert_eq!(shard.execute(split(10)), Reply::Redirect(10..15));
        assert_eq!(shard.execute(split(16)), Reply::Redirect(10..15));
        assert_eq!(shard, parent());
    }

    #[test]
    fn snapshot_has_the_child_until_it_is_forgotten() {
        // A founder that receives a snapshot never applies the split.
        let mut snapshot = InMemory(parent()).capture().unwrap();
        let mut member = InMemory(Shard::default());
        member.restore(LogId::FIRST_STATE, &mut *snapshot).unwrap();
        assert_eq!(member.0.answer(Query::Children), Reply::Children(parent().children));
        member.0.execute(Command::Forget(group_at(15)));
        assert_eq!(member.0.answer(Query::Children), Reply::Children(Vec::new()));
    }
}
