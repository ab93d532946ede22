//! What the identity file records about the directory `member` of etcd.

use std::fmt;

const NONE: &str = "none";

/// What `member` holds. The default is an empty or missing directory.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct MemberDirectory {
    /// The random number that a node has put into a directory which it has created, or which a restore has written: two
    /// restores of one snapshot differ in nothing else. The directory of a stopped etcd gets none.
    pub mark: Option<u64>,
    /// The hash of the content of etcd's database.
    pub database: Option<u64>,
    /// The checksum of etcd's log, if that can be read.
    pub log: Option<u64>,
}

impl MemberDirectory {
    /// Whether a node has created it. Only then does deleting it reset the node.
    #[must_use]
    pub const fn is_created_by_node(&self) -> bool {
        self.mark.is_some() && self.database.is_none()
    }

    /// Whether `found` is the directory that was recorded as `self`. A mark is written before it is recorded.
    #[must_use]
    pub fn is_still(&self, found: &Self) -> bool {
        self.database == found.database
            && (self.mark == found.mark || self.mark.is_none() && self.database.is_some())
            && self.log.zip(found.log).is_none_or(|(recorded, found)| recorded == found)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|word| match word {
            NONE => Some(None),
            hex => u64::from_str_radix(hex, 16).ok().map(Some),
        });
        Some(Self { mark: numbers.next()??, database: numbers.next()??, log: numbers.next()?? })
    }
}

impl fmt::Display for MemberDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |it: Option<u64>| it.map_or_else(|| NONE.to_owned(), |it| format!("{it:x}"));
        write!(f, "{} {} {}", text(self.mark), text(self.database), text(self.log))
    }
}
