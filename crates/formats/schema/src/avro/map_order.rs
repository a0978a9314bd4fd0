//! Orders printed map entries like Java's `HashMap`, to match `kafka-avro-console-consumer`.
//!
//! Differs: Java turns buckets with more than eight keys into trees, which changes their order.

use std::cell::Cell;
use std::ops::Range;

type Entries = Vec<(u32, Range<usize>)>;

thread_local! {
    /// A buffer that is reused between records to avoid allocation.
    static REUSED_ENTRIES: Cell<Entries> = const { Cell::new(Vec::new()) };
}

/// The hash code and output range of each entry of the maps that are being printed.
#[derive(Default)]
pub(super) struct MapOrder(Entries);

impl MapOrder {
    /// Starts a map and returns the mark to pass to [`close`](Self::close).
    pub(super) fn open(&mut self) -> usize {
        if self.0.capacity() == 0 {
            self.0 = REUSED_ENTRIES.take();
        }
        self.0.len()
    }

    /// Records a map entry. `text` is its byte range in the output, including the comma.
    pub(super) fn add(&mut self, key: &[u8], is_java_string: bool, text: Range<usize>) {
        let next = |hash: u32, unit: u32| hash.wrapping_mul(31).wrapping_add(unit);
        let hash = if is_java_string {
            String::from_utf8_lossy(key)
                .encode_utf16()
                .map(u32::from)
                .fold(0, next)
        } else {
            key.iter().map(|&byte| byte as i8 as u32).fold(1, next)
        };
        self.0.push((hash ^ (hash >> 16), text));
    }

    /// Ends a map by reordering the entries added since `mark`, which are at the end of `out`.
    pub(super) fn close(&mut self, mark: usize, out: &mut Vec<u8>) {
        let entries = &mut self.0[mark..];
        if entries.len() > 1 {
            let start = entries[0].1.start;
            let end = out.len();
            // The table size of a `HashMap` with a load factor of 0.75.
            let buckets = (entries.len() * 4).div_ceil(3).next_power_of_two();
            entries
                .sort_unstable_by_key(|(hash, text)| (*hash as usize & (buckets - 1), text.start));
            entries
                .iter()
                .for_each(|(_, text)| out.extend_from_within(text.clone()));
            out.drain(start..end);
        }
        self.0.truncate(mark);
    }
}

impl Drop for MapOrder {
    fn drop(&mut self) {
        if (1..=4096).contains(&self.0.capacity()) {
            self.0.clear();
            REUSED_ENTRIES.set(std::mem::take(&mut self.0));
        }
    }
}
