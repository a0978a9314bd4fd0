//! The ordered byte store for a task's committed state, and its in-memory implementation.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::error::StreamsError;

pub(crate) type Blob = Arc<[u8]>;

/// The writes to one store since the last commit, sorted by key. `None` deletes.
pub(crate) struct StoreWrites {
    pub store: usize,
    pub writes: Vec<(Blob, Option<Blob>)>,
}

/// A scan callback that returns false to stop. It must not call back into the store.
pub(crate) type ScanVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> bool + 'a;

/// A task's committed stores, as ordered maps. `store` indexes `Description::stores`; an unwritten
/// store is empty. Tasks only read; their owner applies the writes.
pub(crate) trait ByteStore: Send + Sync {
    fn get(&self, store: usize, key: &[u8]) -> Result<Option<Blob>, StreamsError>;

    /// Visits keys in `from..to`, ascending unless `reverse`. Requires `from < to`.
    fn scan(
        &self,
        store: usize,
        from: &[u8],
        to: Option<&[u8]>,
        reverse: bool,
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), StreamsError>;
}

pub(crate) fn bounds<'a>(
    from: &'a [u8],
    to: Option<&'a [u8]>,
) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (
        Bound::Included(from),
        to.map_or(Bound::Unbounded, Bound::Excluded),
    )
}

/// The per-entry memory overhead of a [`MemoryStore`].
const ENTRY_BYTES: usize = 112;

#[derive(Default)]
pub(crate) struct MemoryStore(RwLock<Vec<BTreeMap<Blob, Blob>>>);

impl MemoryStore {
    /// Applies the writes, and returns the approximate change in size, in bytes.
    pub(crate) fn apply(&self, all: Vec<StoreWrites>) -> isize {
        let mut growth = 0;
        let mut maps = self.0.write();
        for StoreWrites { store, writes } in all {
            if maps.len() <= store {
                maps.resize_with(store + 1, BTreeMap::new);
            }
            for (key, value) in writes {
                let fixed = key.len() + ENTRY_BYTES;
                let bytes = |value: &Option<Blob>| {
                    value.as_ref().map_or(0, |value| fixed + value.len()) as isize
                };
                growth += bytes(&value);
                growth -= bytes(&match value {
                    Some(value) => maps[store].insert(key, value),
                    None => maps[store].remove(&key),
                });
            }
        }
        growth
    }
}

impl ByteStore for MemoryStore {
    fn get(&self, store: usize, key: &[u8]) -> Result<Option<Blob>, StreamsError> {
        Ok(self
            .0
            .read()
            .get(store)
            .and_then(|map| map.get(key).cloned()))
    }

    fn scan(
        &self,
        store: usize,
        from: &[u8],
        to: Option<&[u8]>,
        reverse: bool,
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), StreamsError> {
        if let Some(map) = self.0.read().get(store) {
            let mut range = map.range::<[u8], _>(bounds(from, to));
            while let Some((key, value)) = if reverse {
                range.next_back()
            } else {
                range.next()
            } && visit(key, value)
            {}
        }
        Ok(())
    }
}
