//! Replaces each `:authority` that h2 would refuse, and takes out the [pings](super::estimate_ping) that wait.
//!
//! gRPC's C core sends all addresses of its target, as in `a:1,b:2`, and etcd's Go client 3.4 sends a whole URL. No
//! call uses that value, and etcd serves both.
//!
//! The replacement has one character, so the dynamic table of header compression (RFC 7541) has shorter entries in h2
//! than in the client. That is harmless: indexes count from the newest entry, and h2 evicts an entry no earlier than
//! the client does. Only the replacement of an empty value is longer. If h2 then lacks the oldest entry of a full
//! table, it closes the connection; it never reads another field in its place.

use std::borrow::Cow;

use hyper::http::uri::Authority;

use super::estimate_ping::{HeldPing, PING};

/// A frame of HTTP/2 begins with its length (three bytes), its type, its flags and its stream.
pub(super) const FRAME_HEAD_BYTES: usize = 9;
/// The longest payload that h2 accepts.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// The type of the first frame of a header block.
pub(super) const HEADERS: u8 = 1;
/// The type of its further frames.
pub(super) const CONTINUATION: u8 = 9;
/// h2 closes a connection with more of them in a row.
const CONTINUATIONS_MAX: usize = 6;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The index of `:authority` in the static table.
const AUTHORITY_INDEX: usize = 1;
/// That entry as a whole field. Its value is empty.
const EMPTY_AUTHORITY: u8 = 0x81;
/// The index of the newest entry of the dynamic table.
const NEWEST_INDEX: usize = 62;
/// The name as a literal, and whether that is in Huffman code. A text has only one valid code.
const AUTHORITY_NAMES: [(bool, &[u8]); 2] =
    [(false, b":authority"), (true, b"\xb8\x3b\x53\x39\xec\x32\x7d\x7f")];
/// A string with its length. It is a valid authority, and the name of no host.
const REPLACEMENT: &[u8] = b"\x01-";
/// A field with that value, which the dynamic table does not get.
const REPLACED_FIELD: &[u8] = b"\x01\x01-";
/// Each length of a Huffman code, with its characters in the order of their codes. A valid authority has no others.
const CODES: [(usize, &[u8]); 8] = [
    (5, b"012aceiost"),
    (6, b" %-./3456789=A_bdfghlmnpru"),
    (7, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, b"&*,;XZ"),
    (10, b"!\"()?"),
    (11, b"'+|"),
    (12, b"#>"),
    (13, b"\0$@[]~"),
];

/// A filter for the bytes that the client of an HTTP/2 connection sends.
///
/// It reads the heads of frames and the lengths of header fields. It copies bytes only after a replacement, or if a
/// read ends within the head of a frame or within a header block.
pub(super) struct AuthorityFix {
    /// So many of the next bytes pass unread. `None` after malformed input, which is left to h2 with all that follows.
    passing_bytes: Option<usize>,
    /// The beginning of a frame's head or of a header block.
    incomplete: Vec<u8>,
    /// Which entries of the dynamic table are named `:authority`; the lowest bit is the newest. The table has 4,096
    /// bytes, and an entry takes at least 32. A client refers to no evicted entry, so evictions need not be followed.
    authorities: u128,
    ping: HeldPing,
}

/// What the bytes at the start of a frame begin with.
enum Frames {
    /// So many bytes that need no repair. Not all of them need to have arrived.
    Unchanged(usize),
    /// A header block or a ping of this length, and the frames that replace it.
    Repaired(usize, Vec<u8>),
}

/// Why frames cannot be read.
enum Unreadable {
    Incomplete,
    Malformed,
}

impl AuthorityFix {
    /// For a connection whose frames follow a preface of this length.
    pub(super) const fn new(preface_bytes: usize, ping: HeldPing) -> Self {
        Self { passing_bytes: Some(preface_bytes), incomplete: Vec::new(), authorities: 0, ping }
    }

    /// Takes the next bytes of the client. h2 is to get the returned number of them, and then the returned bytes.
    pub(super) fn filter(&mut self, read: &[u8]) -> (usize, Vec<u8>) {
        if self.incomplete.is_empty() {
            let (unchanged, following, rest) = self.scan(read);
            self.incomplete = rest.to_vec();
            return (unchanged, following);
        }
        let mut bytes = std::mem::take(&mut self.incomplete);
        bytes.extend_from_slice(read);
        let (unchanged, following, rest) = self.scan(&bytes);
        let passed = [&bytes[..unchanged], following.as_slice()].concat();
        self.incomplete = if rest.len() == bytes.len() { bytes } else { rest.to_vec() };
        (0, passed)
    }

    /// The bytes that are held back, for the end of the connection.
    pub(super) fn into_incomplete(self) -> Vec<u8> {
        self.incomplete
    }

    /// The number of bytes before the first repair, what follows them for h2, and the incomplete rest.
    fn scan<'a>(&mut self, mut rest: &'a [u8]) -> (usize, Vec<u8>, &'a [u8]) {
        let (mut unchanged, mut following, mut is_changed) = (0, Vec::new(), false);
        while !rest.is_empty() {
            if self.passing_bytes == Some(0) {
                match self.next_frames(rest) {
                    Ok(Frames::Unchanged(length)) => self.passing_bytes = Some(length),
                    Ok(Frames::Repaired(length, frames)) => {
                        following.extend(frames);
                        (rest, is_changed) = (&rest[length..], true);
                    }
                    Err(Unreadable::Incomplete) => break,
                    Err(Unreadable::Malformed) => self.passing_bytes = None,
                }
            }
            let length = self.passing_bytes.unwrap_or(usize::MAX).min(rest.len());
            if is_changed {
                following.extend_from_slice(&rest[..length]);
            } else {
                unchanged += length;
            }
            rest = &rest[length..];
            self.passing_bytes = self.passing_bytes.map(|passing| passing - length);
        }
        (unchanged, following, rest)
    }

    fn next_frames(&mut self, bytes: &[u8]) -> Result<Frames, Unreadable> {
        let head = Head::read(bytes)?;
        if bytes.starts_with(&PING[..FRAME_HEAD_BYTES])
            && bytes.get(..PING.len()).ok_or(Unreadable::Incomplete)? == PING
            && self.ping.hold()
        {
            return Ok(Frames::Repaired(PING.len(), Vec::new()));
        }
        if head.kind != HEADERS {
            return Ok(Frames::Unchanged(FRAME_HEAD_BYTES + head.length));
        }
        let block = Block::read(bytes)?;
        let fields = self.repair(&block.fields).ok_or(Unreadable::Malformed)?;
        Ok(match fields {
            Cow::Borrowed(_) => Frames::Unchanged(block.sent_bytes),
            Cow::Owned(fields) => Frames::Repaired(block.sent_bytes, block.frames_with(&fields)),
        })
    }

    /// The fields of a header block with valid authorities (RFC 7541 §6). `None` if they are malformed.
    fn repair<'a>(&mut self, fields: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        let (mut rest, mut repaired, mut copied) = (fields, Vec::new(), 0);
        let mut replace = |from: &[u8], to: &[u8], replacement: &[u8]| {
            repaired.extend_from_slice(&fields[copied..fields.len() - from.len()]);
            repaired.extend_from_slice(replacement);
            copied = fields.len() - to.len();
        };
        while let Some(&first) = rest.first() {
            let (prefix_max, is_literal, enters_table) = match first {
                // A literal that the table does not get, and a new size of the table.
                0x00..=0x1f => (0x0f, true, false),
                0x20..=0x3f => (0x1f, false, false),
                // A literal that the table gets, and the index of a whole field.
                0x40..=0x7f => (0x3f, true, true),
                0x80..=0xff => (0x7f, false, false),
            };
            let field = rest;
            let index = take_integer(&mut rest, prefix_max)?;
            if first == EMPTY_AUTHORITY {
                replace(field, rest, REPLACED_FIELD);
            }
            if !is_literal {
                continue;
            }
            let is_authority = match index {
                0 => AUTHORITY_NAMES.contains(&take_string(&mut rest)?),
                _ => self.names_authority(index),
            };
            let value = rest;
            let (is_coded, text) = take_string(&mut rest)?;
            if is_authority && !is_valid(is_coded, text) {
                replace(value, rest, REPLACEMENT);
            }
            if enters_table {
                self.authorities = (self.authorities << 1) | u128::from(is_authority);
            }
        }
        if repaired.is_empty() {
            return Some(Cow::Borrowed(fields));
        }
        repaired.extend_from_slice(&fields[copied..]);
        Some(Cow::Owned(repaired))
    }

    fn names_authority(&self, index: usize) -> bool {
        let Some(age) = index.checked_sub(NEWEST_INDEX) else { return index == AUTHORITY_INDEX };
        let bits = u32::try_from(age).ok().and_then(|age| self.authorities.checked_shr(age));
        bits.is_some_and(|bits| bits & 1 == 1)
    }
}

/// The head of a frame (RFC 9113 §4.1).
#[derive(Clone, Copy)]
struct Head {
    length: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl Head {
    fn read(bytes: &[u8]) -> Result<Self, Unreadable> {
        let head = bytes.first_chunk::<FRAME_HEAD_BYTES>().ok_or(Unreadable::Incomplete)?;
        let [a, b, c, kind, flags, stream @ ..] = *head;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(Unreadable::Malformed);
        }
        Ok(Self { length, kind, flags, stream })
    }

    /// Takes the frame with this head, and returns its payload.
    fn take_payload<'a>(self, rest: &mut &'a [u8]) -> Result<&'a [u8], Unreadable> {
        let frame = rest.split_off(..FRAME_HEAD_BYTES + self.length);
        Ok(&frame.ok_or(Unreadable::Incomplete)?[FRAME_HEAD_BYTES..])
    }

    fn write(self, frames: &mut Vec<u8>) {
        frames.extend_from_slice(&self.length.to_be_bytes()[size_of::<usize>() - 3..]);
        frames.extend([self.kind, self.flags]);
        frames.extend(self.stream);
    }
}

/// The headers of a request (RFC 9113 §4.3).
struct Block<'a> {
    /// That of the first frame.
    head: Head,
    priority: &'a [u8],
    fields: Cow<'a, [u8]>,
    /// The length of all frames.
    sent_bytes: usize,
}

impl<'a> Block<'a> {
    fn read(bytes: &'a [u8]) -> Result<Self, Unreadable> {
        let (head, mut rest) = (Head::read(bytes)?, bytes);
        let mut first = head.take_payload(&mut rest)?;
        if head.flags & PADDED != 0 {
            let padding = usize::from(*first.split_off_first().ok_or(Unreadable::Malformed)?);
            first = &first[..first.len().checked_sub(padding).ok_or(Unreadable::Malformed)?];
        }
        let priority_bytes = if head.flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES };
        let priority = first.split_off(..priority_bytes).ok_or(Unreadable::Malformed)?;
        let (mut last, mut further) = (head, Vec::new());
        while last.flags & END_HEADERS == 0 {
            last = Head::read(rest)?;
            let continues = last.kind == CONTINUATION && last.stream == head.stream;
            if !continues || further.len() == CONTINUATIONS_MAX {
                return Err(Unreadable::Malformed);
            }
            further.push(last.take_payload(&mut rest)?);
        }
        let mut fields = Cow::Borrowed(first);
        for fragment in further {
            fields.to_mut().extend_from_slice(fragment);
        }
        Ok(Self { head, priority, fields, sent_bytes: bytes.len() - rest.len() })
    }

    /// The frames of this block with other fields, and without padding. Flow control does not count them.
    fn frames_with(&self, fields: &[u8]) -> Vec<u8> {
        let payload = [self.priority, fields].concat();
        let mut head = Head { flags: self.head.flags & !(PADDED | END_HEADERS), ..self.head };
        let (mut chunks, mut frames) = (payload.chunks(FRAME_BYTES_MAX).peekable(), Vec::new());
        while let Some(chunk) = chunks.next() {
            let end = if chunks.peek().is_none() { END_HEADERS } else { 0 };
            Head { length: chunk.len(), flags: head.flags | end, ..head }.write(&mut frames);
            frames.extend_from_slice(chunk);
            (head.kind, head.flags) = (CONTINUATION, 0);
        }
        frames
    }
}

/// An integer that begins in the low bits of a byte, which hold at most `prefix_max` (RFC 7541 §5.1).
fn take_integer(rest: &mut &[u8], prefix_max: u8) -> Option<usize> {
    let prefix = *rest.split_off_first()? & prefix_max;
    if prefix < prefix_max {
        return Some(usize::from(prefix));
    }
    let more = usize::try_from(prost::encoding::decode_varint(rest).ok()?).ok()?;
    more.checked_add(usize::from(prefix))
}

/// Whether the next string is in Huffman code, and its bytes (RFC 7541 §5.2).
fn take_string<'a>(rest: &mut &'a [u8]) -> Option<(bool, &'a [u8])> {
    let is_coded = *rest.first()? >= 0x80;
    let length = take_integer(rest, 0x7f)?;
    Some((is_coded, rest.split_off(..length)?))
}

/// Whether h2 accepts an authority.
fn is_valid(is_coded: bool, text: &[u8]) -> bool {
    let parses = |text: &[u8]| Authority::try_from(text).is_ok();
    if is_coded { decode(text).is_some_and(|text| parses(&text)) } else { parses(text) }
}

/// `None` if it has a character that is not in [`CODES`].
fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let bits = |from: usize, length: usize| {
        (from..from + length).try_fold(0, |bits, at| {
            Some(bits << 1 | usize::from(coded.get(at / 8)? >> (7 - at % 8) & 1))
        })
    };
    let (mut place, mut text) = (0, Vec::new());
    let next = |place: usize| {
        // Codes are consecutive, and those of each length begin where the shorter ones end.
        let (mut end, mut shorter) = (0, 0);
        CODES.into_iter().find_map(|(length, characters)| {
            let first = end << (length - shorter);
            (end, shorter) = (first + characters.len(), length);
            Some((length, *characters.get(bits(place, length)?.checked_sub(first)?)?))
        })
    };
    while let Some((length, character)) = next(place) {
        place += length;
        text.push(character);
    }
    let padding = 8 * coded.len() - place;
    (padding < 8 && bits(place, padding)? == (1 << padding) - 1).then_some(text)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use tokio::io::AsyncWriteExt;
    use tokio::time::timeout;

    use super::super::http2;
    use super::super::preface::{Begun, PREFACE};
    use super::*;

    const END_STREAM: u8 = 0x01;
    const SETTINGS: u8 = 4;
    /// `POST`, `http` and `/`.
    const TARGET: &[u8] = b"\x83\x86\x84";
    /// What gRPC's C core sends while its table lacks the authority.
    const LIST: &[u8] = b"\x40\x0a:authority\x07a:1,b:2";

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        Head { length: payload.len(), kind, flags, stream: [0, 0, 0, stream] }.write(&mut bytes);
        bytes.extend_from_slice(payload);
        bytes
    }

    fn request(stream: u8, fields: &[u8]) -> Vec<u8> {
        frame(HEADERS, END_STREAM | END_HEADERS, stream, &[TARGET, fields].concat())
    }

    /// What h2 gets if the bytes arrive in reads of this length.
    fn filtered(sent: &[u8], read_bytes: usize) -> Vec<u8> {
        let (mut fix, mut passed) = (AuthorityFix::new(0, HeldPing::default()), Vec::new());
        for read in sent.chunks(read_bytes) {
            let (unchanged, following) = fix.filter(read);
            passed.extend_from_slice(&read[..unchanged]);
            passed.extend(following);
        }
        passed
    }

    /// Each request has its fields after [`TARGET`], and the authority with which h2 is to serve it.
    async fn assert_served(requests: &[(&[u8], &str)]) {
        let (mut client, server) = tokio::io::duplex(1 << 16);
        client.write_all(PREFACE).await.unwrap();
        client.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
        for (stream, (fields, _)) in (1..=u8::MAX).step_by(2).zip(requests) {
            client.write_all(&request(stream, fields)).await.unwrap();
        }
        let stream = Begun::read(server, HeldPing::default()).await.unwrap();
        let mut connection = http2::builder().handshake::<_, Bytes>(stream).await.unwrap();
        let mut served = Vec::new();
        // The time is virtual: it passes once h2 has nothing left to do.
        while let Ok(Some(accepted)) = timeout(Duration::from_secs(1), connection.accept()).await {
            served.push(accepted.unwrap().0.uri().authority().unwrap().to_string());
        }
        let expected: Vec<&str> = requests.iter().map(|(_, authority)| *authority).collect();
        assert_eq!(served, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn refused_authority_is_served_in_every_representation_and_request() {
        assert_served(&[
            (b"\x01\x03a:1", "a:1"),
            (LIST, "-"),
            (b"\xbe", "-"),
            // With the name of the newest entry, and then of the second one.
            (b"\x7e\x07c:1,d:2\x40\x01k\x01v", "-"),
            (b"\x0f\x30\x07e:1,f:2", "-"),
            (b"\x00\x0a:authority\x07a:1,b:2", "-"),
            (b"\x11\x0ahttp://a:1", "-"),
            // `a:1,b:2` and its name in Huffman code, and `{a}`, which has long codes.
            (b"\x40\x88\xb8\x3b\x53\x39\xec\x32\x7d\x7f\x86\x1d\xc0\xfd\x47\x70\x5f", "-"),
            (b"\x41\x85\xff\xfc\x3f\xff\x7f", "-"),
            (b"\x41\x02\xff\xfe", "-"),
            (b"\x41\x00", "-"),
            (b"\x81", "-"),
            (b"\x41\x84\x9d\x29\xae\x4f", "httpd"),
        ])
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn indexes_agree_after_the_client_has_evicted_a_replaced_authority() {
        // A value of 4,050 bytes, which leaves no room for another entry in the table of the client.
        let mut long = b"\x41\x7f\xd3\x1e".to_vec();
        long.resize(long.len() + 4050, b':');
        assert_served(&[
            (long.as_slice(), "-"),
            (b"\x41\x03a:1", "a:1"),
            (LIST, "-"),
            (b"\xbf", "a:1"),
            (b"\xbe", "-"),
        ])
        .await;
    }

    /// The second field has the name of the first one, and the data look like a request.
    #[test]
    fn other_fields_and_frames_pass_without_a_copy() {
        let fields = b"\x41\x03a:1\x40\x01k\x07a:1,b:2\x7e\x07c:1,d:2";
        let sent = [request(1, fields), frame(0, 0, 1, &request(3, LIST))].concat();
        assert_eq!(
            AuthorityFix::new(0, HeldPing::default()).filter(&sent),
            (sent.len(), Vec::new())
        );
    }

    #[test]
    fn block_is_repaired_wherever_its_frames_and_the_reads_end() {
        let (priority, data) = (&b"\0\0\0\0\x0f"[..], frame(0, END_STREAM, 1, b"data"));
        let repaired = [priority, &b"\x40\x0a:authority\x01-"[..]].concat();
        let expected =
            [frame(HEADERS, PRIORITY | END_HEADERS, 1, &repaired), data.clone()].concat();
        for end in 0..=LIST.len() {
            let padded = [&b"\x02"[..], priority, &LIST[..end], &b"\0\0"[..]].concat();
            let first = frame(HEADERS, PADDED | PRIORITY, 1, &padded);
            let second = frame(CONTINUATION, END_HEADERS, 1, &LIST[end..]);
            let sent = [first, second, data.clone()].concat();
            for read_bytes in 1..=sent.len() {
                assert_eq!(filtered(&sent, read_bytes), expected, "{end}, {read_bytes}");
            }
        }
    }

    #[test]
    fn one_ping_of_an_estimate_is_held_wherever_the_reads_end() {
        let (other, data) = (frame(6, 0, 0, &[0; 8]), frame(0, 0, 1, PING));
        let sent = [&other, &data, PING, &data, PING].concat();
        for read_bytes in 1..=sent.len() {
            assert_eq!(filtered(&sent, read_bytes), [&other, &data, &data, PING].concat());
        }
    }

    #[test]
    fn repaired_block_that_exceeds_a_frame_is_continued() {
        let mut fields = vec![0x83; FRAME_BYTES_MAX];
        fields[0] = EMPTY_AUTHORITY;
        let sent = frame(HEADERS, END_STREAM | END_HEADERS, 1, &fields);
        let repaired = [REPLACED_FIELD, &fields[1..]].concat();
        let (first, second) = repaired.split_at(FRAME_BYTES_MAX);
        let expected =
            [frame(HEADERS, END_STREAM, 1, first), frame(CONTINUATION, END_HEADERS, 1, second)];
        assert_eq!(filtered(&sent, sent.len()), expected.concat());
    }

    #[test]
    fn block_without_an_end_is_left_to_h2() {
        let mut sent = frame(HEADERS, 0, 1, LIST);
        sent.extend(frame(CONTINUATION, 0, 1, b"\x83").repeat(CONTINUATIONS_MAX + 1));
        assert_eq!(filtered(&sent, 5), sent);
    }
}
