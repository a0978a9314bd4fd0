//! The fast path for batches in which all records have the same schema id prefix.
//!
//! It parses just enough of each record to reach the ids, because a second full parse would
//! dominate the cost of validation. Anything unusual falls back to the slow path.

use crate::wire::{Framed, SchemaId};

/// The magic byte 0 and a 4-byte schema id.
type Prefix = [u8; 5];

/// Returns the schema id shared by all keys and the id shared by all values in uncompressed
/// `records`. An id is `None` if that part is unchecked or always null.
/// Returns `None` if the ids differ or the records need a full parse.
pub(super) fn common_ids(
    mut records: &[u8],
    checks_keys: bool,
    checks_values: bool,
) -> Option<[Option<SchemaId>; 2]> {
    let mut of_keys = None;
    let mut of_values = None;
    while !records.is_empty() {
        let (_attributes, mut record) = read_nullable_bytes(&mut records)??.split_first()?;
        let _timestamp_delta = read_zigzag_varint(&mut record)?;
        let _offset_delta = read_zigzag_varint(&mut record)?;

        let key = read_nullable_bytes(&mut record)?;
        let value = read_nullable_bytes(&mut record)?;
        if (checks_keys && !has_same_prefix(key, &mut of_keys))
            || (checks_values && !has_same_prefix(value, &mut of_values))
        {
            return None;
        }

        // The shift zigzag-decodes the header count.
        for _ in 0..read_zigzag_varint(&mut record)? >> 1 {
            // A header starting with `__` may carry a different schema id, so use the slow path.
            if let [b'_', b'_', ..] = read_nullable_bytes(&mut record)?? {
                return None;
            }
            read_nullable_bytes(&mut record)?;
        }
    }

    let id = |prefix: Option<Prefix>| match prefix {
        Some(prefix) => Framed::with_header(None, &prefix).map(|framed| Some(framed.id)),
        None => Some(None),
    };
    Some([id(of_keys)?, id(of_values)?])
}

#[inline(always)]
fn has_same_prefix(bytes: Option<&[u8]>, first: &mut Option<Prefix>) -> bool {
    match (bytes, &*first) {
        (None, _) => true,
        (Some(bytes), Some(prefix)) => bytes.first_chunk() == Some(prefix),
        (Some(bytes), None) => {
            *first = bytes.first_chunk().copied();
            first.is_some()
        }
    }
}

/// Reads length-prefixed bytes. A negative length means null.
#[inline(always)]
fn read_nullable_bytes<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = read_zigzag_varint(bytes)?;
    if length & 1 == 1 {
        return Some(None);
    }
    let (taken, rest) = bytes.split_at_checked(length >> 1)?;
    *bytes = rest;
    Some(Some(taken))
}

/// Reads a varint of up to three bytes without zigzag-decoding it, so bit 0 is the sign.
#[inline(always)]
fn read_zigzag_varint(bytes: &mut &[u8]) -> Option<usize> {
    let (number, rest) = match *bytes {
        [low @ ..0x80, rest @ ..] => (usize::from(*low), rest),
        [low, high @ ..0x80, rest @ ..] => {
            (usize::from(low & 0x7f) | usize::from(*high) << 7, rest)
        }
        [low, middle, high @ ..0x80, rest @ ..] => (
            usize::from(low & 0x7f) | usize::from(middle & 0x7f) << 7 | usize::from(*high) << 14,
            rest,
        ),
        _ => return None,
    };
    *bytes = rest;
    Some(number)
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::batch::{BatchBuilder, BatchView, RecordHeader};
    use ottla_wire::protocol::compression::Compression;
    use proptest::prelude::*;

    use super::*;
    use crate::wire::Part;

    fn bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
        let usual = prop_oneof![0..200_usize, Just(20_000)]
            .prop_map(|size| Some([&[0, 0, 0, 0, 7][..], &vec![1; size]].concat()));
        prop_oneof![12 => usual, 2 => Just(None), 1 => prop::collection::vec(0..2_u8, 0..7).prop_map(Some)]
    }

    fn header() -> impl Strategy<Value = Option<&'static str>> {
        prop_oneof![12 => Just(None), 3 => Just(Some("trace")), 1 => Just(Some(Part::Value.header()))]
    }

    proptest! {
        #[test]
        fn the_fast_path_agrees_with_the_record_reader(records in prop::collection::vec((bytes(), bytes(), header(), 0..100_000_i64), 1..5)) {
            let (mut builder, mut ids, mut has_id_header) = (BatchBuilder::new(Compression::None), [Vec::new(), Vec::new()], false);
            for (key, value, header, timestamp) in &records {
                has_id_header |= *header == Some(Part::Value.header());
                let headers = Vec::from_iter(header.map(|name| RecordHeader { key: name.into(), value: Some(vec![0, 0, 0, 0, 9].into()) }));
                builder.append(*timestamp, key.as_deref(), value.as_deref(), &headers).unwrap();
                for (ids, (part, bytes)) in ids.iter_mut().zip([(Part::Key, key), (Part::Value, value)]) {
                    ids.extend(bytes.as_deref().map(|bytes| Framed::read(part, &headers, bytes).map(|framed| framed.id)));
                    ids.dedup();
                }
            }
            let common = |ids: &[Option<SchemaId>]| match ids {
                [] => Some(None),
                [Some(id)] => Some(Some(*id)),
                _ => None,
            };
            let expected = common(&ids[0]).zip(common(&ids[1])).filter(|_| !has_id_header).map(<[_; 2]>::from);
            let batch = builder.finish_vec().unwrap();
            prop_assert_eq!(common_ids(BatchView::parse(&batch).unwrap().payload(), true, true), expected);
        }
    }
}
