//! Any bytes as the listing of a file set.

use std::path::{Component, Path};

use super::listing::{Listing, label};

/// A listing that is accepted names only files of one directory, and has one encoding.
pub(crate) fn listing(bytes: &[u8]) {
    decode(bytes);
    if let Some(checked) = bytes.len().checked_sub(4).map(|length| &bytes[..length]) {
        decode(&[checked, &crc32c::crc32c(checked).to_le_bytes()].concat());
    }
}

fn decode(bytes: &[u8]) {
    let label = label(bytes);
    let Ok(listing) = Listing::decode(bytes) else { return };
    assert_eq!(label, Ok(listing.label()));
    let mut files = Vec::new();
    for file in listing.files() {
        let components: Vec<_> = Path::new(&file.name).components().collect();
        assert_eq!(components, [Component::Normal(file.name.as_ref())]);
        files.push((file.name.clone(), file.size_bytes(), file.is_immutable));
    }
    assert_eq!(Listing::new(listing.label(), files).as_ref(), Ok(&listing));
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let files = vec![("000012.sst".to_owned(), 1 << 26, true), ("CURRENT".to_owned(), 16, false)];
    let listings = [Listing::new(b"", Vec::new()), Listing::new(b"version 1", files)];
    listings.map(|listing| listing.expect("it is valid").bytes().to_vec()).into()
}
