//! The standalone offsets file format: a Java-serialized `HashMap<byte[], byte[]>`. It lets ottla
//! and Java workers use each other's files.
//!
//! Source: `FileOffsetBackingStore`, and the grammar of Java's object streams.

use std::collections::BTreeMap;

pub type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// The stream's magic, the class of the map, and its load factor.
const MAP_HEADER: &[u8] =
    b"\xac\xed\0\x05sr\0\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\0\x02\
                     F\0\x0aloadFactorI\0\x09thresholdxp\x3f\x40\0\0";
/// Precedes the map's 8 bytes of custom data: the bucket count and the entry count.
const COUNTS_BLOCK_HEADER: &[u8] = b"\x77\x08";
/// The first array describes its class, and the others refer to that description.
const FIRST_ARRAY_HEADER: &[u8] = b"ur\0\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\0\0xp";
const NEXT_ARRAY_HEADER: &[u8] = b"uq\0\x7e\0\x02";
const NULL: &[u8] = b"p";
const END: &[u8] = b"x";

pub(super) fn encode(entries: &Entries) -> Vec<u8> {
    let number = |number: usize| (number as u32).to_be_bytes();
    let buckets = (entries.len() * 2).next_power_of_two().max(16);
    // A `HashMap` writes its resize threshold, bucket count and size before the entries.
    let mut bytes = [
        MAP_HEADER,
        &number(buckets / 4 * 3),
        COUNTS_BLOCK_HEADER,
        &number(buckets),
        &number(entries.len()),
    ]
    .concat();

    for (index, array) in entries
        .iter()
        .flat_map(|(key, value)| [key, value])
        .enumerate()
    {
        bytes.extend(
            [
                if index == 0 {
                    FIRST_ARRAY_HEADER
                } else {
                    NEXT_ARRAY_HEADER
                },
                &number(array.len()),
                array,
            ]
            .concat(),
        );
    }

    bytes.extend(END);
    bytes
}

/// Returns `None` for any other format, or truncated input.
pub(super) fn decode(bytes: &[u8]) -> Option<Entries> {
    // Skip the resize threshold and the bucket count.
    let rest = bytes
        .strip_prefix(MAP_HEADER)?
        .get(4..)?
        .strip_prefix(COUNTS_BLOCK_HEADER)?
        .get(4..)?;
    let (count, mut rest) = rest.split_first_chunk()?;
    let mut entries = Entries::new();
    for _ in 0..u32::from_be_bytes(*count) {
        if let (Some(key), Some(value)) = (read_byte_array(&mut rest)?, read_byte_array(&mut rest)?)
        {
            entries.insert(key.to_vec(), value.to_vec());
        }
    }
    (rest == END).then_some(entries)
}

fn read_byte_array<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    if let Some(after) = rest.strip_prefix(NULL) {
        *rest = after;
        return Some(None);
    }
    let (length, after) = rest
        .strip_prefix(NEXT_ARRAY_HEADER)
        .or_else(|| rest.strip_prefix(FIRST_ARRAY_HEADER))?
        .split_first_chunk()?;
    let (array, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *rest = after;
    Some(Some(array))
}

/// Fuzzes the decoder, and checks that a decoded map round-trips.
pub fn fuzz_map(bytes: &[u8]) -> Option<Entries> {
    let entries = decode(bytes)?;
    assert_eq!(decode(&encode(&entries)).as_ref(), Some(&entries));
    Some(entries)
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn javas_bytes_are_read_and_written() {
        // Java's output for the map {"k": "v"}, and for a map that also has a null value.
        let [plain, with_null] = [
            "rO0ABXNyABFqYXZhLnV0aWwuSGFzaE1hcAUH2sHDFmDRAwACRgAKbG9hZEZhY3RvckkACXRocmVzaG9sZHhwP0AAAAAAAAx3CAAAABAAAAABdX\
             IAAltCrPMX+AYIVOACAAB4cAAAAAFrdXEAfgACAAAAAXZ4",
            "rO0ABXNyABFqYXZhLnV0aWwuSGFzaE1hcAUH2sHDFmDRAwACRgAKbG9hZEZhY3RvckkACXRocmVzaG9sZHhwP0AAAAAAAAx3CAAAABAAAAACdX\
             IAAltCrPMX+AYIVOACAAB4cAAAAAFucHVxAH4AAgAAAAFrdXEAfgACAAAAAXZ4",
        ]
        .map(|text| STANDARD.decode(text).expect("Base64"));
        let entries = Entries::from([(b"k".to_vec(), b"v".to_vec())]);
        assert_eq!(encode(&entries), plain);
        assert_eq!(decode(&with_null), Some(entries));
    }

    proptest! {
        #[test]
        fn a_truncated_map_is_rejected(entries in btree_map(vec(any::<u8>(), 0..9), vec(any::<u8>(), 0..9), 0..20), cut: usize, byte: u8) {
            let mut bytes = encode(&entries);
            let cut = cut % bytes.len();
            prop_assert_eq!(decode(&bytes), Some(entries));
            prop_assert_eq!(decode(&bytes[..cut]), None);
            bytes[cut] = byte;
            decode(&bytes);
        }
    }
}
