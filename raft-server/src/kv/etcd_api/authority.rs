//! Repairs the first request of etcd's Go client 3.4.
//!
//! For `endpoint status`, `hashkv` and `defrag` it opens a connection and sends the whole URL as `:authority`, which
//! hyper refuses. No call uses that value, so it is replaced by as many other characters: the tables of header
//! compression keep their sizes on both sides (RFC 7541).

/// A frame of HTTP/2 begins with its length (three bytes), its type, its flags and its stream.
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
/// The flags with which other fields stand before the headers.
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The longest frame before the client knows the settings of the server.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// The first byte of `:authority` with a value that follows.
const AUTHORITY: u8 = 0x41;
/// The first bytes of `http` in the Huffman code.
const CODED_HTTP: [u8; 2] = [0x9d, 0x29];
/// Each length of a code with the lowest one that is longer. URLs have no characters with longer codes.
const CODE_LENGTHS: [(usize, u32); 8] = [
    (5, 0x0a),
    (6, 0x2e),
    (7, 0x7c),
    (8, 0xfe),
    (10, 0x3fd),
    (11, 0x7fd),
    (12, 0xffc),
    (13, 0x1ffe),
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
        && let Some((place, coded_bytes, characters)) = find_url(block)
    {
        let (place, value) = (FRAME_HEAD_BYTES + place, vec![b'x'; characters.into()]);
        let length = length - coded_bytes + value.len();
        bytes.splice(place..=place + coded_bytes, [characters].into_iter().chain(value));
        bytes[..3].copy_from_slice(&length.to_be_bytes()[size_of::<usize>() - 3..]);
    }
    Frame::Last
}

/// The place of the length of an authority that begins with `http`, that length, and the number of its characters.
fn find_url(block: &[u8]) -> Option<(usize, usize, u8)> {
    let mut place = 0;
    loop {
        let field = *block.get(place)?;
        place += 1;
        match field {
            // A field of the static table.
            0x81..0xbe => continue,
            // A name of that table, with a value.
            0x41..0x7e => {}
            _ => return None,
        }
        let (is_coded, length) = (block.get(place)? & 0x80 != 0, usize::from(block[place] & 0x7f));
        let value = block.get(place + 1..)?.get(..length).filter(|_| length < 0x7f)?;
        if field == AUTHORITY {
            let characters = match is_coded {
                true => value.starts_with(&CODED_HTTP).then(|| count_characters(value))?,
                false => value.starts_with(b"http").then_some(length)?,
            };
            return Some((place, length, u8::try_from(characters).ok().filter(|it| *it < 0x7f)?));
        }
        place += 1 + length;
    }
}

fn count_characters(coded: &[u8]) -> usize {
    let bits = |from: usize, length: usize| {
        (from..from + length).try_fold(0, |bits, at| {
            Some(bits << 1 | u32::from(coded.get(at / 8)? >> (7 - at % 8) & 1))
        })
    };
    let (mut place, mut characters) = (0, 0);
    while let Some((length, _)) = CODE_LENGTHS
        .iter()
        .find(|(length, end)| bits(place, *length).is_some_and(|code| code < *end))
    {
        (place, characters) = (place + length, characters + 1);
    }
    characters
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `https://www.example.com` (RFC 7541, C.6.1).
    const CODED_URL: &[u8] =
        b"\x91\x9d\x29\xad\x17\x18\x63\xc7\x8f\x0b\x97\xc8\xe9\xae\x82\xae\x43\xd3";

    fn request(authority: &[u8]) -> Vec<u8> {
        let block = [b"\x83\x86\x44\x02/a\x41", authority, b"\x5f\x01b"].concat();
        [&[0, 0, u8::try_from(block.len()).unwrap(), HEADERS, 4, 0, 0, 0, 1], &block[..], b"next"]
            .concat()
    }

    #[test]
    fn url_is_replaced_by_as_many_characters_and_a_host_stays() {
        let replaced = |length: u8| [vec![length], vec![b'x'; length.into()]].concat();
        for (sent, expected) in [
            (CODED_URL, replaced(23)),
            (b"\x08http://a", replaced(8)),
            (b"\x03a:1", b"\x03a:1".to_vec()),
        ] {
            let whole = request(sent);
            for length in 0..whole.len() - 4 {
                assert_eq!(repair(&mut whole[..length].to_vec()), Frame::Incomplete);
            }
            let mut bytes = whole;
            assert_eq!((repair(&mut bytes), bytes), (Frame::Last, request(&expected)));
        }
    }
}
