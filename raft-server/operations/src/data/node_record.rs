//! The identity file of a data directory: to which node the directory belongs, and how that node
//! became a member.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use raft_core::ports::BootstrapFingerprint;
use raft_core::{Identity, LogId, LogIndex, MemberInfo, Membership, NodeId, Term};
use raft_server_node::RolesStanding;
use raft_storage::data_directory::{DirectoryError, IdentityFile, IdentityRecord, Stage};

use super::member_directory::MemberDirectory;
use crate::config::Member;

/// The first word of the file.
const KIND: &str = "raft-server";
/// The name of the file.
pub const IDENTITY_FILE: &str = "IDENTITY";
/// The directory in a data directory in which a restore is prepared.
pub const DRAFT_DIRECTORY: &str = "restoring";
/// The format of the file.
const FORMAT: u32 = 1;
/// The value of a fact that does not apply.
const NONE: &str = "none";
/// The fact that a recovery adds.
const RECOVERED_AT: &str = "recovered_at";
/// The fact that names the history which a recovery begins.
const ORIGIN: &str = "origin";
/// The fact that names the history which has yielded.
const YIELDED: &str = "yielded";
/// The fact that the node has joined without roles, until it knows that no member has any.
const ROLES: &str = "roles";
/// The fact with the addresses of the members.
const ADDRESSES: &str = "addresses";
/// The fact with the content of etcd's directory `member`.
const MEMBER: &str = "member_directory";
/// The fact with the number of the last run.
const RUN: &str = "run";
/// The fact that the last start had `--force-new-cluster`.
const FORCED: &str = "forced";
/// The fact that the node is a witness.
const WITNESS: &str = "witness";
/// Held while a running node changes its record.
static UPDATE: Mutex<()> = Mutex::new(());

/// What the identity file of a data directory states. It is written before the log and the
/// state machine are created, and is the only record of the incarnation then.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeRecord {
    /// The node and its incarnation.
    pub identity: Identity,
    /// [`Stage::Creating`] until the log and the state machine exist and the log is bootstrapped:
    /// until then the node has not started.
    pub stage: Stage,
    /// The fingerprint of the membership that this node was bootstrapped with. If it joined a running
    /// cluster, that of the cluster, or `None` until the cluster has admitted it.
    pub bootstrap: Option<u64>,
    /// How often the cluster was recovered after it had lost its quorum, as far as this node was
    /// part of that.
    pub epoch: u64,
    /// The last entry of the log when the last recovery began. The recovered cluster appends entries
    /// after it. `None` without a recovery, or after one by release 0.1.0.
    pub recovered_at: Option<LogId>,
    /// The origin of the history that the last recovery began, the same at all its survivors. Identities of other origins
    /// in the log are void. `None` without a recovery, or after one by a release up to 0.1.2.
    pub origin: Option<u64>,
    /// The history of this node, if it has yielded. The node then starts only with a confirmation: a supervisor may restart it
    /// while the earlier history is out of contact.
    pub yielded: Option<u64>,
    /// The ids in `members` of the configuration at the last start.
    pub members: BTreeSet<NodeId>,
    /// The addresses that these members have in the membership, as far as the configuration has had them. Empty
    /// if release 0.1.0 wrote the record.
    pub addresses: Vec<Member>,
    /// What the directory `member` held when this node began, or at its first start with etcd's flags. `None` until then.
    pub member: Option<MemberDirectory>,
    /// The last number that the node has put into `member`, at a start or a stop with etcd's flags. 0 until then.
    pub run: u64,
    /// Whether the last start with etcd's flags had `--force-new-cluster`. That flag has no effect while this holds.
    pub is_forced: bool,
    /// Whether the node is a witness. It never changes.
    pub is_witness: bool,
    /// Whether the node may serve clients without roles.
    pub roles: RolesStanding,
}

impl NodeRecord {
    /// Reads the record of a data directory; `None` if there is none.
    ///
    /// # Errors
    /// When the file cannot be read, is damaged, or has another format.
    pub fn read(data_dir: &Path) -> Result<Option<Self>, DirectoryError> {
        let file = file(data_dir);
        let Some(record) = file.read_record()? else { return Ok(None) };
        let parsed = Self::parse(&record);
        parsed.map(Some).map_err(|detail| DirectoryError::Damaged { path: file.path(), detail })
    }

    /// Changes the record of a running node, if there is one; durable on return.
    ///
    /// # Errors
    /// When the file cannot be read or written.
    pub fn update(data_dir: &Path, change: impl FnOnce(&mut Self)) -> Result<(), DirectoryError> {
        let _lock = UPDATE.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(mut record) = Self::read(data_dir)? else { return Ok(()) };
        change(&mut record);
        record.write(data_dir)
    }

    /// Writes the record; durable on return.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn write(&self, data_dir: &Path) -> Result<(), DirectoryError> {
        let members: Vec<_> = self.members.iter().map(ToString::to_string).collect();
        let bootstrap = self.bootstrap.map_or_else(|| NONE.to_owned(), |it| format!("{it:016x}"));
        let recovered_at = self.recovered_at.map(|last| format!("{} {}", last.term, last.index));
        let addresses = self.addresses.iter().map(ToString::to_string);
        // An address in the log may be any text.
        let addresses: Vec<_> = addresses.filter(|it| !it.contains(char::is_whitespace)).collect();
        let roles = match self.roles {
            RolesStanding::Settled => None,
            RolesStanding::Joining => Some("joining"),
            RolesStanding::Lacking => Some("lacking"),
        };
        let facts = [
            Some(("bootstrap", bootstrap)),
            Some(("epoch", self.epoch.to_string())),
            recovered_at.map(|last| (RECOVERED_AT, last)),
            self.origin.map(|origin| (ORIGIN, format!("{origin:016x}"))),
            self.yielded.map(|history| (YIELDED, format!("{history:016x}"))),
            Some(("members", members.join(" "))),
            (!addresses.is_empty()).then(|| (ADDRESSES, addresses.join(" "))),
            self.member.map(|member| (MEMBER, member.to_string())),
            (self.run > 0).then(|| (RUN, format!("{:x}", self.run))),
            self.is_forced.then(|| (FORCED, "yes".to_owned())),
            self.is_witness.then(|| (WITNESS, "yes".to_owned())),
            roles.map(|standing| (ROLES, standing.to_owned())),
        ];
        let facts = facts.into_iter().flatten();
        file(data_dir).write_record(&IdentityRecord {
            identity: self.identity,
            stage: self.stage,
            facts: facts.map(|(name, value)| (name.to_owned(), value)).collect(),
        })
    }

    /// Whether a bootstrap was interrupted: the next start has to repeat it.
    #[must_use]
    pub fn is_bootstrapping(&self) -> bool {
        self.stage == Stage::Creating && self.bootstrap.is_some()
    }

    /// Whether its first start has created the stores.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.stage == Stage::Ready
    }

    /// Whether the node is known to have imported the file with this hash.
    #[must_use]
    pub fn is_import_of(&self, hash: &[u8]) -> bool {
        let fingerprint = |skipped| Some(imported_fingerprint(&self.addresses, skipped, hash));
        // The number of skipped revisions is not recorded. Operators choose round ones.
        let decimal = (0..17).flat_map(|zeros| (0..100).map(move |it| it * 10_u64.pow(zeros)));
        let binary = (0..u64::BITS).map(|zeros| 1_u64 << zeros);
        decimal.chain(binary).any(|skipped| fingerprint(skipped) == self.bootstrap)
    }

    /// What the peers compare: nodes that were bootstrapped with different memberships, or of which
    /// one missed a recovery of the cluster, refuse each other.
    pub(crate) fn fingerprint(&self) -> Option<u64> {
        let bootstrap = self.bootstrap?;
        Some(if self.epoch == 0 {
            bootstrap
        } else {
            extended(bootstrap, &self.epoch.to_be_bytes())
        })
    }

    fn parse(record: &IdentityRecord) -> Result<Self, String> {
        let fact = |name| record.fact(name).ok_or_else(|| format!("`{name}` is missing"));
        let wrong = |name: &str, value: &str| format!("`{name} {value}` cannot be read");
        let number = |name, hex| u64::from_str_radix(hex, 16).map_err(|_| wrong(name, hex));
        let bootstrap = match fact("bootstrap")? {
            NONE => None,
            hex => Some(number("bootstrap", hex)?),
        };
        let recovered_at = match record.fact(RECOVERED_AT) {
            None => None,
            Some(last) => Some(log_id(last).ok_or_else(|| wrong(RECOVERED_AT, last))?),
        };
        let member = |text| MemberDirectory::parse(text).ok_or_else(|| wrong(MEMBER, text));
        let (epoch, members) = (fact("epoch")?, fact("members")?);
        let addresses = record.fact(ADDRESSES).unwrap_or_default();
        let ids = members.split_whitespace().map(|id| id.parse().map(NodeId));
        Ok(Self {
            identity: record.identity,
            stage: record.stage,
            bootstrap,
            epoch: epoch.parse().map_err(|_| wrong("epoch", epoch))?,
            recovered_at,
            origin: record.fact(ORIGIN).map(|hex| number(ORIGIN, hex)).transpose()?,
            yielded: record.fact(YIELDED).map(|hex| number(YIELDED, hex)).transpose()?,
            members: ids.collect::<Result<_, _>>().map_err(|_| wrong("members", members))?,
            addresses: addresses.split_whitespace().filter_map(|it| it.parse().ok()).collect(),
            member: record.fact(MEMBER).map(member).transpose()?,
            run: record.fact(RUN).map_or(Ok(0), |hex| number(RUN, hex))?,
            is_forced: record.fact(FORCED).is_some(),
            is_witness: record.fact(WITNESS).is_some(),
            roles: match record.fact(ROLES) {
                None => RolesStanding::Settled,
                Some("joining") => RolesStanding::Joining,
                Some("lacking") => RolesStanding::Lacking,
                Some(other) => return Err(wrong(ROLES, other)),
            },
        })
    }
}

/// An entry as a fact states it: its term and its index.
fn log_id(text: &str) -> Option<LogId> {
    let (term, index) = text.split_once(' ')?;
    Some(LogId::new(Term(term.parse().ok()?), LogIndex(index.parse().ok()?)))
}

/// The configuration of a new cluster of these members: every member votes.
pub fn first_membership(members: &[Member]) -> Membership {
    let info = |member: &Member| MemberInfo {
        peer_address: member.peer.clone(),
        client_address: member.client.clone(),
        ..MemberInfo::default()
    };
    let nodes: BTreeMap<_, _> =
        members.iter().map(|member| (NodeId(member.id), info(member))).collect();
    Membership { voters: nodes.keys().copied().collect(), nodes, ..Membership::default() }
}

/// The fingerprint of a new cluster of these members.
pub fn fingerprint_of(members: &[Member]) -> u64 {
    BootstrapFingerprint::of(&first_membership(members)).0
}

/// The fingerprint of a cluster that was restored from a snapshot. Members that skip another number of revisions
/// would differ in what they store, so they must refuse each other.
pub(crate) fn restored_fingerprint(members: &[Member], skipped_revisions: u64) -> u64 {
    match skipped_revisions {
        0 => fingerprint_of(members),
        skipped => extended(fingerprint_of(members), &skipped.to_be_bytes()),
    }
}

/// The fingerprint of a cluster that was imported from a snapshot of etcd with this hash. The databases of two
/// members of etcd may be at different revisions, so nodes that import different files must refuse each other.
pub fn imported_fingerprint(members: &[Member], skipped_revisions: u64, hash: &[u8]) -> u64 {
    extended(restored_fingerprint(members, skipped_revisions), hash)
}

/// Whether a restore into a data directory has begun and is not complete. The record comes last.
pub(crate) fn is_restoring(data_dir: &Path) -> bool {
    data_dir.join(DRAFT_DIRECTORY).exists() && !data_dir.join(IDENTITY_FILE).exists()
}

fn extended(fingerprint: u64, bytes: &[u8]) -> u64 {
    BootstrapFingerprint(fingerprint).with(bytes).0
}

fn file(data_dir: &Path) -> IdentityFile {
    IdentityFile::new(data_dir, KIND, FORMAT)
}

#[cfg(test)]
mod tests {
    use raft_core::{ClusterId, GroupId, Incarnation};

    use super::*;

    fn record() -> NodeRecord {
        let (cluster, group, node) = (ClusterId(7), GroupId(0), NodeId(1));
        NodeRecord {
            identity: Identity { cluster, group, node, incarnation: Incarnation(5) },
            stage: Stage::Ready,
            bootstrap: Some(0xab),
            epoch: 0,
            recovered_at: None,
            origin: None,
            yielded: None,
            members: [1, 2, 3].map(NodeId).into(),
            addresses: Vec::new(),
            member: None,
            run: 0,
            is_forced: false,
            is_witness: false,
            roles: RolesStanding::Settled,
        }
    }

    #[test]
    fn written_record_is_read_back() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(NodeRecord::read(directory.path()).unwrap(), None);
        let recovered_at = Some(LogId::new(Term(4), LogIndex(17)));
        let addresses = vec!["1=a:1/a:2".parse().unwrap(), "2=[::1]:1/b:2".parse().unwrap()];
        let recovered = NodeRecord {
            bootstrap: None,
            epoch: 3,
            recovered_at,
            origin: Some(0xcd),
            yielded: Some(0xef),
            addresses,
            member: Some(MemberDirectory { mark: Some(1), database: None, log: Some(2) }),
            run: 26,
            is_forced: true,
            roles: RolesStanding::Lacking,
            ..record()
        };
        for record in [record(), recovered] {
            record.write(directory.path()).unwrap();
            assert_eq!(NodeRecord::read(directory.path()).unwrap(), Some(record));
        }
    }

    #[test]
    fn imported_file_is_recognized_with_any_round_number_of_skipped_revisions() {
        for skipped in [0, 1000, 25_000_000, 1_000_000_000, 1 << 32] {
            let bootstrap = Some(imported_fingerprint(&[], skipped, b"file"));
            let record = NodeRecord { bootstrap, ..record() };
            assert!(record.is_import_of(b"file") && !record.is_import_of(b"other"), "{skipped}");
        }
    }

    #[test]
    fn fingerprint_differs_with_the_members_and_the_epoch() {
        let member = |text: &str| text.parse::<Member>().unwrap();
        let one = [member("1=a:1/a:2"), member("2=b:1/b:2")];
        let other = [member("1=a:1/a:2"), member("3=b:1/b:2")];
        assert_eq!(fingerprint_of(&one), fingerprint_of(&one.clone()));
        assert_ne!(fingerprint_of(&one), fingerprint_of(&other));
        assert_eq!(record().fingerprint(), Some(0xab), "part of the exchange between releases");
        assert_ne!(NodeRecord { epoch: 1, ..record() }.fingerprint(), record().fingerprint());
        assert_eq!(NodeRecord { bootstrap: None, ..record() }.fingerprint(), None);
    }
}
