//! Repairs the first request of etcd's Go client 3.4.
//!
//! For `endpoint status`, `hashkv` and `defrag` it opens a connection and sends the whole URL as `:authority`, which
//! hyper refuses. No call of gRPC uses that value, so it is replaced by as many other characters: the tables of header
//! compression keep their sizes on both sides (RFC 7541). Every other authority stays as it is.

use std::ops::Range;

/// A frame of HTTP/2 begins with its length (three bytes), its type, its flags and its stream.
pub(super) const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
/// The flags with which other fields stand before the headers.
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The longest frame before the client knows the settings of the server.
pub(super) const FRAME_BYTES_MAX: usize = 16 << 10;
/// The first byte of `:authority` with a value that follows.
const AUTHORITY: u8 = 0x41;
/// The first byte of a string has whether it is coded, and its length up to this one. The rest of that follows.
const SHORT_BYTES_MAX: u8 = 0x7f;
/// Each length of a Huffman code, with its characters in the order of their codes. URLs have no others.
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

/// What the bytes of a connection begin with.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Frame {
    Incomplete,
    /// A frame of this length before the first request.
    Other(usize),
    /// The first request, which is repaired if necessary; or something that is left to hyper.
    Last,
}

pub(super) fn repair(bytes: &mut Vec<u8>) -> Frame {
    let Some(&[a, b, c, kind, flags, ..]) = bytes.first_chunk::<FRAME_HEAD_BYTES>() else {
        return Frame::Incomplete;
    };
    let length = u32::from_be_bytes([0, a, b, c]) as usize;
    if length > FRAME_BYTES_MAX {
        return Frame::Last;
    }
    let Some(block) = bytes[FRAME_HEAD_BYTES..].get(..length) else { return Frame::Incomplete };
    if kind != HEADERS {
        return Frame::Other(FRAME_HEAD_BYTES + length);
    }
    if flags & PADDED_OR_PRIORITY == 0
        && let Some((url, characters)) = find_url(block)
    {
        let value = filler(characters);
        let length = length - url.len() + value.len();
        // A longer frame would end the connection, not only the request.
        if length <= FRAME_BYTES_MAX {
            bytes.splice(FRAME_HEAD_BYTES + url.start..FRAME_HEAD_BYTES + url.end, value);
            bytes[..3].copy_from_slice(&length.to_be_bytes()[size_of::<usize>() - 3..]);
        }
    }
    Frame::Last
}

/// The place of an authority that is a URL, its length included, and the number of its characters.
fn find_url(block: &[u8]) -> Option<(Range<usize>, usize)> {
    let mut rest = block;
    loop {
        let field = *rest.split_off_first()?;
        match field {
            // A new size of the dynamic table, or a field of the static table.
            0x20..0x3f | 0x81..0xbe => continue,
            // A name of that table, with a value.
            0x41..0x7e => {}
            _ => return None,
        }
        let start = block.len() - rest.len();
        let (is_coded, value) = take_string(&mut rest)?;
        if field == AUTHORITY {
            let text = if is_coded { decode(value)? } else { value.to_vec() };
            let is_url = text.starts_with(b"http://") || text.starts_with(b"https://");
            return is_url.then_some((start..block.len() - rest.len(), text.len()));
        }
    }
}

/// Whether the next string is coded, and its bytes (RFC 7541, 5.2).
fn take_string<'a>(rest: &mut &'a [u8]) -> Option<(bool, &'a [u8])> {
    let first = *rest.split_off_first()?;
    let mut length = usize::from(first & SHORT_BYTES_MAX);
    if first & SHORT_BYTES_MAX == SHORT_BYTES_MAX {
        let more = usize::try_from(prost::encoding::decode_varint(rest).ok()?).ok()?;
        length = length.checked_add(more)?;
    }
    Some((first > SHORT_BYTES_MAX, rest.split_off(..length)?))
}

/// A string of so many characters that is a valid authority.
fn filler(characters: usize) -> Vec<u8> {
    let mut string = vec![u8::try_from(characters).unwrap_or(u8::MAX).min(SHORT_BYTES_MAX)];
    if let Some(more) = characters.checked_sub(SHORT_BYTES_MAX.into()) {
        prost::encoding::encode_varint(more as u64, &mut string);
    }
    string.resize(string.len() + characters, b'x');
    string
}

/// `None` if it has a character that is not in [`CODES`]: a wrong count would put the tables out of step.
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
    use super::*;

    /// `https://www.example.com` (RFC 7541, C.6.1).
    const CODED_URL: &[u8] =
        b"\x91\x9d\x29\xad\x17\x18\x63\xc7\x8f\x0b\x97\xc8\xe9\xae\x82\xae\x43\xd3";

    fn request(path: &[u8], authority: &[u8]) -> Vec<u8> {
        let block = [b"\x83\x86\x44", path, b"\x41", authority, b"\x5f\x01b"].concat();
        let [high, low] = u16::try_from(block.len()).unwrap().to_be_bytes();
        [&[0, high, low, HEADERS, 4, 0, 0, 0, 1], &block[..], b"next"].concat()
    }

    fn assert_repaired(path: &[u8], sent: &[u8], expected: &[u8]) {
        let mut bytes = request(path, sent);
        for length in (0..bytes.len() - 4).rev().take(300) {
            assert_eq!(repair(&mut bytes[..length].to_vec()), Frame::Incomplete);
        }
        assert_eq!(repair(&mut bytes), Frame::Last);
        assert!(bytes == request(path, expected), "{}", sent.escape_ascii());
    }

    #[test]
    fn url_is_replaced_by_as_many_characters() {
        let replaced = |length: &[u8], characters| [length, &vec![b'x'; characters]].concat();
        let long = [b"\x7f\x49http://", &[b'a'; 193][..]].concat();
        for (sent, expected) in [
            (CODED_URL, replaced(&[23], 23)),
            (b"\x08http://a", replaced(&[8], 8)),
            (&long, replaced(&[127, 73], 200)),
        ] {
            assert_repaired(b"\x02/a", sent, &expected);
        }
    }

    /// The port refuses JSON for a host that it does not know.
    #[test]
    fn host_stays_also_if_its_name_begins_like_a_url() {
        assert_eq!(decode(b"\x9d\x29\xae\x4f").unwrap(), b"httpd");
        for host in [&b"\x03a:1"[..], b"\x07httpd:1", b"\x84\x9d\x29\xae\x4f"] {
            assert_repaired(b"\x02/a", host, host);
        }
    }

    #[test]
    fn url_stays_if_its_length_is_unknown_or_the_frame_would_be_too_long() {
        // `http://`, and a brace, whose code has 15 bits.
        let coded = b"\x87\x9d\x29\xae\xe3\x0c\x7f\xfe";
        assert_repaired(b"\x02/a", coded, coded);
        assert_repaired(&filler(FRAME_BYTES_MAX - 28), CODED_URL, CODED_URL);
    }
}
