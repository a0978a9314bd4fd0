//! Feeds arbitrary bytes to the remote segment parsers, for fuzzing and property tests.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::batches::{BatchCursor, SegmentVerifier};
use crate::layout::{self, Layout};
use crate::manifest::Manifest;
use crate::segment::{IndexType, SegmentMetadata};
use crate::{chunks, indexes};

/// Parses `data`. Panics only if a parser panics or a manifest does not round-trip.
pub fn examine(data: &[u8]) {
    if let Ok(manifest) = Manifest::parse(data) {
        manifest.chunks.stored_size();
        assert_eq!(Manifest::parse(&manifest.to_bytes()), Ok(manifest));
    }

    chunks::unpack_sizes(
        &chunks::compress(data),
        data.get(3).copied().map_or(0, usize::from),
        u64::MAX,
    );

    let bytes = Bytes::copy_from_slice(data);
    let _ = layout::parse_custom_location(&bytes);
    for layout in [Layout::Aiven, Layout::LocalTieredStorage] {
        layout.parse(&String::from_utf8_lossy(data));
    }

    for index in IndexType::ALL {
        let _ = indexes::validate_index(index, bytes.clone());
    }

    let segment = SegmentMetadata {
        end_offset: i64::MAX - 1,
        size_bytes: data.len() as u64,
        ..SegmentMetadata::default()
    };
    let _ = BatchCursor::new(&segment, 0).verify_batches(data, data.len(), i64::MAX);
    let mut scan = SegmentVerifier::new(&segment, bytes.clone(), bytes, Vec::new());
    let _ = data.chunks(17).try_for_each(|piece| scan.feed(piece));
}
