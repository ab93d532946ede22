//! Reads a snapshot of etcd, and sorts its content into the records of this store.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::path::Path;

use prost::Message;
use raft_core::{LogId, LogIndex, Term};
use raft_server_protocol::commands::Revision;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::bolt::BoltFile;
use super::database::{EtcdDatabase, invalid, open_locked};
use super::error::EtcdSnapshotError as Error;
use super::imported_state::{ImportedState, ImportedSummary, ImportedVersion};
use super::schema::{self, Position};
use super::scratch::ScratchFile;
use super::sorter::{Sorted, Sorter};
use crate::ReadError;
use crate::access::LOCKED;
use crate::etcd_types::LeaseId;
use crate::etcd_types::etcd::KeyValue;
use crate::etcd_types::etcd::permission::Type;
use crate::etcd_types::follow::{Following, Users};
use crate::etcd_types::store::change::Kind;
use crate::etcd_types::store::{Change, Changes, Lease, Role, Status, User};
use crate::format::layout::Version;
use crate::format::record_keys;
use crate::format::record_keys::{FOLLOWING, LEASE, ROLE, STATUS, USER};
use crate::format::value::Value;
use crate::tables::lease_table::IMPORTED_OWNER;

/// The length of a database is a multiple of this, which tells whether a hash follows.
const SECTOR_BYTES: u64 = 512;
const HASH_BYTES: u64 = SHA256_OUTPUT_LEN as u64;
/// The bytes that are hashed at a time.
const READ_BYTES: usize = 1 << 20;

/// A file of `etcdctl snapshot save`, or the database `member/snap/db` of a stopped member, of etcd 3.4 to 3.7.
#[derive(Debug)]
pub struct EtcdSnapshot {
    database: BoltFile,
    hash: [u8; SHA256_OUTPUT_LEN],
    is_verified: bool,
    is_followed: bool,
}

impl EtcdSnapshot {
    /// Reads the file once, and verifies its hash if it has one. `progress` receives the bytes so far.
    ///
    /// # Errors
    /// When the file cannot be read, is of another kind, is truncated, or has a wrong hash.
    pub fn open(path: &Path, mut progress: impl FnMut(u64)) -> Result<Self, Error> {
        let (file, length) = open_locked(path)?;
        let end = length - length % SECTOR_BYTES;
        let database = BoltFile::open(file.try_clone().map_err(Error::Read)?, length)?;
        if ![0, HASH_BYTES].contains(&(length - end)) {
            return Err(Error::damaged("it ends neither with a page nor with a hash"));
        }
        let (mut context, mut buffer) = (Context::new(&SHA256), vec![0; READ_BYTES]);
        for offset in (0..end).step_by(READ_BYTES) {
            buffer.truncate(usize::try_from(end - offset).unwrap_or(usize::MAX));
            file.read_exact_at(&mut buffer, offset).map_err(Error::Read)?;
            context.update(&buffer);
            progress(offset + buffer.len() as u64);
        }
        let (digest, is_verified) = (context.finish(), end < length);
        let hash = std::array::from_fn(|place| digest.as_ref()[place]);
        if is_verified {
            let mut stated = [0; SHA256_OUTPUT_LEN];
            file.read_exact_at(&mut stated, end).map_err(Error::Read)?;
            if stated != hash {
                return Err(Error::damaged("its SHA-256 is not that of its content"));
            }
        }
        Ok(Self { database, hash, is_verified, is_followed: false })
    }

    /// The records of members in such a file, each with its name and its peer URLs. Reads only these records, which
    /// [may be stale](EtcdDatabase::has_current_members).
    ///
    /// # Errors
    /// When the file cannot be read, is of another kind, or is damaged.
    pub fn members(path: &Path) -> Result<Vec<(String, Vec<String>)>, Error> {
        let members = EtcdDatabase::open(path)?.members()?;
        Ok(members.into_iter().map(|member| (member.name, member.peer_urls)).collect())
    }

    /// The SHA-256 of the database.
    #[must_use]
    pub const fn hash(&self) -> [u8; SHA256_OUTPUT_LEN] {
        self.hash
    }

    /// Whether the file has a hash. Without one, a changed byte of a key or value is not detected.
    #[must_use]
    pub const fn is_verified(&self) -> bool {
        self.is_verified
    }

    /// The same snapshot for a store that goes on to follow the cluster which saved it, and takes no other writes.
    #[must_use]
    pub fn followed(self, is_followed: bool) -> Self {
        Self { is_followed, ..self }
    }

    /// Its users and roles, as an import stores them.
    ///
    /// # Errors
    /// When the snapshot is damaged.
    pub fn users(&self) -> Result<Users, Error> {
        let status = self.status()?;
        let (is_enabled, revision) = (status.is_auth_enabled, status.auth_revision);
        Ok(Users { is_enabled, revision, users: self.read_users()?, roles: self.read_roles()? })
    }

    /// Checks every record, and sorts them into files in `directory`, which exists and is empty. The caller removes
    /// it after the state is dropped. The same snapshot always gives the same state. `progress` receives the bytes
    /// of the versions so far.
    ///
    /// # Errors
    /// When the snapshot is damaged, or the disk fails or is full.
    pub fn convert(
        &self,
        directory: &Path,
        progress: impl FnMut(u64),
    ) -> Result<ImportedState, Error> {
        let sorter = |name| ScratchFile::create(directory.join(name), 0).map(Sorter::new);
        let compact_revision = self.compact_revision()?;
        let (mut versions, newest) = self.sort_versions(sorter("versions")?, progress)?;
        let mut records = sorter("records")?;
        let leases = self.add_leases(&mut records)?;
        let status = self.status()?;
        records.push(record_keys::table(STATUS, &[]), status.encode_to_vec())?;
        if self.is_followed {
            records
                .push(record_keys::table(FOLLOWING, &[]), Following::default().encode_to_vec())?;
        }
        let (users, roles) = (self.read_users()?, self.read_roles()?);
        for user in &users {
            records.push(record_keys::table(USER, user.name.as_bytes()), user.encode_to_vec())?;
        }
        for role in &roles {
            records.push(record_keys::table(ROLE, role.name.as_bytes()), role.encode_to_vec())?;
        }
        let summary = ImportedSummary {
            // Each lease needs an index of its own, below those of later grants.
            applied: LogId::new(Term(1), LogIndex(leases.len() as u64 + 1)),
            revision: newest.max(compact_revision).max(Revision(1)),
            compact_revision,
            keys: add_indexes(&mut versions, compact_revision, &leases, &mut records)?,
            leases: leases.len() as u64,
            users: users.len() as u64,
            roles: roles.len() as u64,
            is_auth_enabled: status.is_auth_enabled,
        };
        versions.rewind()?;
        Ok(ImportedState::new(summary, versions, records.finish()?))
    }

    /// A compaction that has only begun counts: etcd refuses reads before it.
    fn compact_revision(&self) -> Result<Revision, Error> {
        let mut revision = Revision::ZERO;
        self.database.for_each(schema::META, |key, value| {
            if schema::COMPACTIONS.contains(&key) {
                let position = Position::decode(value).ok_or_else(|| invalid(schema::META, key))?;
                revision = revision.max(position.revision);
            }
            Ok(())
        })?;
        Ok(revision)
    }

    /// Returns the versions in the order of their keys, and the newest revision.
    fn sort_versions(
        &self,
        mut sorter: Sorter,
        mut progress: impl FnMut(u64),
    ) -> Result<(Sorted, Revision), Error> {
        let (mut last, mut bytes) = (None::<Position>, 0);
        let exists = self.database.for_each(schema::KEYS, |key, value| {
            let is_later = |it: &Position| {
                let before = last.map_or((Revision::ZERO, u32::MAX), |it| (it.revision, it.number));
                before < (it.revision, it.number)
            };
            let position = Position::decode(key).filter(is_later);
            let position = *last.insert(position.ok_or_else(|| invalid(schema::KEYS, key))?);
            bytes += (key.len() + value.len()) as u64;
            progress(bytes);
            // `etcdutl snapshot restore --bump-revision` writes a revision without a key.
            if value.is_empty() {
                return Ok(());
            }
            let version: KeyValue = decode(schema::KEYS, key, value)?;
            let record = record_of(&version, position).ok_or_else(|| invalid(schema::KEYS, key))?;
            sorter.push(ImportedVersion::order(&version.key, position), record)
        })?;
        if !exists {
            return Err(Error::OtherKind);
        }
        Ok((sorter.finish()?, last.unwrap_or_default().revision))
    }

    /// Returns their ids.
    fn add_leases(&self, records: &mut Sorter) -> Result<BTreeSet<i64>, Error> {
        let mut ids = BTreeSet::new();
        self.database.for_each(schema::LEASES, |key, value| {
            let schema::Lease { id, ttl } = decode(schema::LEASES, key, value)?;
            if id == 0 || key != id.to_be_bytes() {
                return Err(invalid(schema::LEASES, key));
            }
            ids.insert(id);
            let (owner, granted_at) = (IMPORTED_OWNER.to_owned(), ids.len() as u64);
            let lease = Lease { id, ttl, owner, granted_at, ending_from: None };
            records.push(record_keys::table(LEASE, key), lease.encode_to_vec())
        })?;
        Ok(ids)
    }

    fn status(&self) -> Result<Status, Error> {
        let mut status = Status::default();
        self.database.for_each(schema::AUTH, |key, value| {
            match (key, value) {
                (schema::AUTH_ENABLED, [flag @ (0 | 1)]) => status.is_auth_enabled = *flag == 1,
                (schema::AUTH_ENABLED, _) => return Err(invalid(schema::AUTH, key)),
                (schema::AUTH_REVISION, _) => {
                    let revision = value.try_into().ok().map(i64::from_be_bytes);
                    let revision = revision.and_then(|revision| u64::try_from(revision).ok());
                    let revision = revision.ok_or_else(|| invalid(schema::AUTH, key))?;
                    status.auth_revision = revision.saturating_sub(1);
                }
                _ => {}
            }
            Ok(())
        })?;
        Ok(status)
    }

    fn read_users(&self) -> Result<Vec<User>, Error> {
        let mut users = Vec::new();
        self.database.for_each(schema::USERS, |key, value| {
            let schema::User { name, mut password_hash, mut roles, options } =
                decode(schema::USERS, key, value)?;
            if name.is_empty() || name.as_bytes() != key {
                return Err(invalid(schema::USERS, key));
            }
            // etcd may have a hash for such a user, and refuses its password all the same.
            if options.is_some_and(|options| options.no_password) {
                password_hash.clear();
            } else if password_hash.is_empty() {
                LOCKED.clone_into(&mut password_hash);
            }
            roles.sort();
            roles.dedup();
            users.push(User { name, password_hash, roles, generation: 1 });
            Ok(())
        })?;
        Ok(users)
    }

    fn read_roles(&self) -> Result<Vec<Role>, Error> {
        let mut roles = Vec::new();
        self.database.for_each(schema::ROLES, |key, value| {
            let mut role: Role = decode(schema::ROLES, key, value)?;
            // etcd stores an empty key or a kind that it does not know, and grants nothing for them.
            role.permissions
                .retain(|it| !it.key.is_empty() && Type::try_from(it.perm_type).is_ok());
            if role.name.as_bytes() != key {
                return Err(invalid(schema::ROLES, key));
            }
            // etcd may have several permissions for the same keys, which add up.
            role.permissions.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
            role.permissions.dedup_by(|next, last| {
                let is_same = (&next.key, &next.range_end) == (&last.key, &last.range_end);
                if is_same && next.perm_type != last.perm_type {
                    last.perm_type = Type::Readwrite.into();
                }
                is_same
            });
            roles.push(role);
            Ok(())
        })?;
        Ok(roles)
    }
}

/// Adds the index of changes, and that of the keys of leases. Returns the number of keys.
fn add_indexes(
    versions: &mut Sorted,
    compact_revision: Revision,
    leases: &BTreeSet<i64>,
    records: &mut Sorter,
) -> Result<u64, Error> {
    let (mut keys, mut exists) = (0, false);
    while let Some(imported) = ImportedVersion::next(versions)? {
        let ImportedVersion { key, at, number, record, superseded } = imported;
        let version = (!record.is_empty()).then(|| Version::decode(&record));
        let version = version.transpose().map_err(ReadError::from)?;
        if let Some(newest) = version.filter(|_| superseded.is_none()) {
            keys += 1;
            // A key whose lease is missing stays, as in etcd.
            if let Some(lease) = newest.lease.filter(|lease| leases.contains(&lease.get())) {
                records.push(record_keys::attached(lease.get(), &key), Vec::new())?;
            }
        }
        // Keys are counted by the kinds, so they must agree with the versions. Those that the compact revision has
        // superseded may be missing.
        let existed = exists || at == compact_revision && version.is_none_or(|it| it.version > 1);
        exists = version.is_some() && superseded.is_some();
        let kind = match (existed, version) {
            (false, None) => continue,
            (false, Some(_)) => Kind::Created,
            (true, None) => Kind::Deleted,
            (true, Some(_)) => Kind::Updated,
        };
        if at >= compact_revision {
            let replaced = if superseded == Some(at) { record } else { Vec::new() };
            let change = Change { key: key.into(), kind: kind.into(), version: replaced.into() };
            let part = Changes { changes: vec![change] };
            records.push(record_keys::change(at, number).to_vec(), part.encode_to_vec())?;
        }
    }
    Ok(keys)
}

/// The record of a version, which is empty for a deletion. `None` if it contradicts its position.
fn record_of(version: &KeyValue, position: Position) -> Option<Vec<u8>> {
    let (mut record, modified) = (Vec::new(), position.revision);
    if !position.is_deletion {
        let positive = |number: i64| u64::try_from(number).ok().filter(|number| *number > 0);
        let created = Revision(positive(version.create_revision)?);
        if version.mod_revision != modified.field() || created > modified {
            return None;
        }
        let (lease, value) = (LeaseId::new(version.lease), Value::Inline(&version.value));
        let version = positive(version.version).filter(|it| *it <= schema::NUMBER_MAX)?;
        Version { created, modified, version, lease, value }.encode(&mut record);
    }
    (!version.key.is_empty()).then_some(record)
}

fn decode<M: Message + Default>(bucket: &str, key: &[u8], value: &[u8]) -> Result<M, Error> {
    M::decode(value).map_err(|_| invalid(bucket, key))
}
