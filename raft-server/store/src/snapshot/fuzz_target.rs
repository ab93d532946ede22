//! Any bytes as a captured state.

use bytes::Bytes;
use raft_core::{ClusterId, GroupId, LogId, LogIndex, Term};
use raft_server_protocol::commands::Revision;

use super::format::{Header, Section, TITLE, kind_of};
use super::writer::Writer;
use super::{CapturedSummary, version_key};
use crate::format::layout::{SessionRecord, State, Version, session_key};

/// Bytes of the header without its checksum, and of a checksum.
const HEADER_BYTES: usize = TITLE.len() + 4 + 16 + 8 + State::BYTES;
const CRC_BYTES: usize = 4;

/// Reads the bytes as they are, and with the checksums that belong to them.
pub(crate) fn captured_state(bytes: &[u8]) {
    for bytes in [bytes.to_vec(), sealed(bytes)] {
        let length = bytes.len() as u64;
        if let Ok(summary) = CapturedSummary::read(&mut Bytes::from(bytes)) {
            assert!(summary.superseded + summary.sessions <= length, "each record has a length");
        }
    }
}

/// The bytes with the checksums that belong to them.
pub(crate) fn sealed(bytes: &[u8]) -> Vec<u8> {
    let mut sealed = bytes.to_vec();
    let (mut crc, mut at, mut length) = (0, 0, HEADER_BYTES);
    while let Some(piece) = sealed.get(at..).and_then(|rest| rest.get(..length)) {
        crc = crc32c::crc32c_append(crc, piece);
        at += length;
        let Some(checksum) = sealed.get_mut(at..at + CRC_BYTES) else { break };
        checksum.copy_from_slice(&crc.to_be_bytes());
        at += CRC_BYTES;
        // A frame: its kind, its length, its records.
        let Some(&[_, a, b, c, d]) = sealed.get(at..at + 5) else { break };
        length = 5_usize.saturating_add(u32::from_be_bytes([a, b, c, d]) as usize);
    }
    sealed
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let applied = LogId::new(Term(2), LogIndex(9));
    let state = State { applied, revision: Revision(5), keys: 1, ..State::default() };
    let header = Header { cluster: ClusterId(5), group: GroupId(0), state, is_upgraded: false };
    let mut versions = Vec::new();
    for at in [3, 5] {
        let (modified, mut record) = (Revision(at), Vec::new());
        Version {
            created: Revision(3),
            modified,
            version: at,
            lease: None,
            value: crate::format::value::Value::Inline(b"value"),
        }
        .encode(&mut record);
        Writer::record(&version_key::encode(b"key", modified), &record, &mut versions);
    }
    let (mut sessions, mut record) = (Vec::new(), Vec::new());
    SessionRecord { serial: 3, used_at: LogIndex(8), owner: None, output: b"" }.encode(&mut record);
    Writer::record(&session_key(4), &record, &mut sessions);

    let (mut empty, mut writer) = (Vec::new(), Writer::default());
    writer.header(&Header { state: State::default(), ..header }, &mut empty);
    writer.end(&[0, 0], &mut empty);
    let (mut filled, mut writer) = (Vec::new(), Writer::default());
    writer.header(&header, &mut filled);
    writer.frame(kind_of(Section::Versions), &versions, &mut filled);
    writer.frame(kind_of(Section::Sessions), &sessions, &mut filled);
    writer.end(&[2, 1], &mut filled);
    vec![empty, filled]
}
