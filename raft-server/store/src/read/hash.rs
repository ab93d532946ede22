//! A hash of everything that can be read, to compare nodes.

use raft_server_protocol::commands::Revision;

use crate::error::ReadError;
use crate::format::layout::Version;
use crate::storage::versions::Versions;

/// CRC-32C over every version that existed at some revision from `oldest` to `newest`, in the order
/// of keys, the newest version of a key first. It does not depend on when commands were flushed or
/// which versions were swept.
pub(crate) fn hash(
    mut versions: Versions<'_>,
    oldest: Revision,
    newest: Revision,
) -> Result<u32, ReadError> {
    let mut hash = Hash { crc: 0, newest };
    hash.number(oldest.get());
    hash.number(newest.get());
    versions.seek(&[]);
    while let Some(written) = versions.get()? {
        if let Some(version) = &written.version
            && written.superseded.is_none_or(|superseded| superseded > oldest)
        {
            hash.version(written.key, version, written.superseded);
        }
        versions.next()?;
    }
    Ok(hash.crc)
}

struct Hash {
    crc: u32,
    newest: Revision,
}

impl Hash {
    /// Ignores versions that were created after `newest`. A version that was superseded after
    /// `newest` counts as not superseded.
    fn version(&mut self, key: &[u8], version: &Version<'_>, superseded: Option<Revision>) {
        if version.modified > self.newest {
            return;
        }
        let superseded = superseded.filter(|at| *at <= self.newest).unwrap_or(Revision::ZERO);
        self.bytes(key);
        self.number(version.created.get());
        self.number(version.modified.get());
        self.number(version.version);
        self.number(superseded.get());
        self.bytes(version.value);
        if let Some(lease) = version.lease {
            self.number(lease.get().cast_unsigned());
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.crc = crc32c::crc32c_append(self.crc, bytes);
    }

    fn number(&mut self, number: u64) {
        self.crc = crc32c::crc32c_append(self.crc, &number.to_be_bytes());
    }
}
