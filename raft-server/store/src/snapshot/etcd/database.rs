//! What a database of etcd says about itself, without converting it.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use prost::Message;
use ring::digest::{Context, SHA256};

use super::bolt::BoltFile;
use super::error::EtcdSnapshotError as Error;
use super::schema;
use crate::etcd_types::etcd::AlarmMember;

/// The first version whose Raft takes its voters from the bucket `members`.
pub(super) const VOTERS_IN_DATABASE: (u64, u64) = (3, 7);

/// A member, as etcd stores it in its database and in its log.
#[derive(Clone, PartialEq, Eq, Debug, serde::Deserialize)]
pub struct EtcdMember {
    /// Its id in etcd.
    #[serde(default)]
    pub id: u64,
    /// Empty until it has started.
    #[serde(default)]
    pub name: String,
    /// Where the other members dial it.
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    /// Whether it has no vote.
    #[serde(default, rename = "isLearner")]
    pub is_learner: bool,
}

/// The database of a stopped member, or a snapshot. etcd cannot open it meanwhile.
#[derive(Debug)]
pub struct EtcdDatabase(BoltFile);

impl EtcdDatabase {
    /// Reads its meta pages.
    ///
    /// # Errors
    /// When the file cannot be read, is in use, is of another kind, or is damaged.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let (file, length) = open_locked(path)?;
        BoltFile::open(file, length).map(Self)
    }

    /// Its records of members, with the learners. They [may be stale](Self::has_current_members).
    ///
    /// # Errors
    /// When it is damaged.
    pub fn members(&self) -> Result<Vec<EtcdMember>, Error> {
        let mut members = Vec::new();
        self.0.for_each(schema::MEMBERS, |key, value| {
            members.push(serde_json::from_slice(value).map_err(|_| invalid(schema::MEMBERS, key))?);
            Ok(())
        })?;
        Ok(members)
    }

    /// Whether etcd takes its voters from [`members`](Self::members), as it does from release 3.7 on. Earlier releases
    /// may have stale records there.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn has_current_members(&self) -> Result<bool, Error> {
        Ok(self.cluster_version()? >= VOTERS_IN_DATABASE)
    }

    /// Its alarms.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn alarms(&self) -> Result<Vec<AlarmMember>, Error> {
        let mut alarms = Vec::new();
        self.0.for_each(schema::ALARMS, |key, _| {
            alarms.push(AlarmMember::decode(key).map_err(|_| invalid(schema::ALARMS, key))?);
            Ok(())
        })?;
        Ok(alarms)
    }

    /// The index of the last entry of etcd's log that it contains; zero if it states none.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn applied(&self) -> Result<u64, Error> {
        let index = self.record(schema::META, schema::APPLIED, |it| it.try_into().ok())?;
        Ok(index.map_or(0, u64::from_be_bytes))
    }

    /// A hash of the records that an import reads. Two restores of one snapshot agree in it, although their pages may
    /// be in another order. Data directories record it, and peers compare it, so it is the same in every release.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn content_hash(&self) -> Result<u64, Error> {
        use schema::{AUTH, KEYS, LEASES, META, ROLES, USERS};
        let mut context = Context::new(&SHA256);
        for bucket in [KEYS, META, LEASES, AUTH, USERS, ROLES] {
            self.0.for_each(bucket, |key, value| {
                if bucket != META || schema::COMPACTIONS.contains(&key) {
                    for part in [bucket.as_bytes(), key, value] {
                        context.update(&(part.len() as u64).to_be_bytes());
                        context.update(part);
                    }
                }
                Ok(())
            })?;
        }
        let digest = context.finish();
        Ok(u64::from_be_bytes(std::array::from_fn(|place| digest.as_ref()[place])))
    }

    /// The major and minor version; zero until the members have agreed on one. `storageVersion` does not tell the
    /// release: 3.4 and 3.5 leave it in a snapshot that they restore.
    pub(super) fn cluster_version(&self) -> Result<(u64, u64), Error> {
        let version = self.record(schema::CLUSTER, schema::CLUSTER_VERSION, |value| {
            let mut numbers = str::from_utf8(value).ok()?.split('.').map(|it| it.parse().ok());
            numbers.next()?.zip(numbers.next()?)
        })?;
        Ok(version.unwrap_or_default())
    }

    pub(super) fn removed_members(&self) -> Result<BTreeSet<u64>, Error> {
        let mut ids = BTreeSet::new();
        self.0.for_each(schema::REMOVED_MEMBERS, |key, _| {
            let id = str::from_utf8(key).ok().and_then(|it| u64::from_str_radix(it, 16).ok());
            ids.insert(id.ok_or_else(|| invalid(schema::REMOVED_MEMBERS, key))?);
            Ok(())
        })?;
        Ok(ids)
    }

    /// The voters of `confState`.
    pub(super) fn voters(&self) -> Result<Option<BTreeSet<u64>>, Error> {
        #[derive(serde::Deserialize)]
        struct Roles {
            voters: Option<BTreeSet<u64>>,
        }
        let parse = |value: &[u8]| serde_json::from_slice::<Option<Roles>>(value).ok();
        let roles = self.record(schema::META, schema::ROLES_OF_MEMBERS, parse)?;
        Ok(roles.flatten().and_then(|it| it.voters))
    }

    /// The value of a key. `parse` returns `None` for an invalid one.
    fn record<T>(
        &self,
        bucket: &str,
        wanted: &[u8],
        parse: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let mut found = None;
        self.0.for_each(bucket, |key, value| {
            if key == wanted {
                found = Some(parse(value).ok_or_else(|| invalid(bucket, key))?);
            }
            Ok(())
        })?;
        Ok(found)
    }
}

/// Returns the file and its length.
pub(super) fn open_locked(path: &Path) -> Result<(File, u64), Error> {
    let file = File::open(path).map_err(Error::Read)?;
    // etcd locks its database, and reuses pages while it runs.
    let lock = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockShared);
    if lock == Err(rustix::io::Errno::WOULDBLOCK) {
        let advice = "etcd is using it: stop etcd, or save a snapshot";
        return Err(Error::Read(std::io::Error::other(advice)));
    }
    let length = file.metadata().map_err(Error::Read)?.len();
    Ok((file, length))
}

pub(super) fn invalid(bucket: &str, key: &[u8]) -> Error {
    let key = key[..key.len().min(64)].escape_ascii();
    Error::damaged(format!("the record \"{key}\" of the bucket `{bucket}` is invalid"))
}
