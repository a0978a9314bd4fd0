//! Works out how far `retention.ms` and `retention.bytes` let a log start advance.
//!
//! A leader's retention also counts uncommitted records, so this tracks every replica's appends and
//! keeps the oldest timestamp and largest size seen at each offset.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) ms: Option<i64>,
    pub(super) bytes: Option<i64>,
}

#[derive(Default)]
pub(super) struct Retention {
    pub(super) limits: Limits,
    /// The timestamp of each offset's batch, and its share of that batch's size.
    written: BTreeMap<i64, (i64, i64)>,
}

impl Retention {
    pub(super) fn appended(&mut self, first: i64, last: i64, timestamp_ms: i64, size_bytes: usize) {
        let share = size_bytes.div_ceil((last - first + 1) as usize) as i64;
        for offset in first..=last {
            let known = self.written.entry(offset).or_insert((timestamp_ms, share));
            *known = (known.0.min(timestamp_ms), known.1.max(share));
        }
    }

    /// Returns the first offset at or after `from` that retention must keep.
    pub(super) fn first_retained(&self, from: i64, now_ms: i64) -> i64 {
        let written = self.written.range(from..);
        let last_expired = self.limits.ms.and_then(|ms| {
            written
                .clone()
                .take_while(|(_, (timestamp_ms, _))| timestamp_ms + ms <= now_ms)
                .last()
        });
        let oldest_needed = self.limits.bytes.and_then(|mut bytes_left| {
            written.rev().find(|(_, (_, size))| {
                bytes_left -= size;
                bytes_left <= 0
            })
        });
        last_expired
            .map_or(from, |(offset, _)| offset + 1)
            .max(oldest_needed.map_or(from, |(offset, _)| *offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_offset_counts_once_however_many_copies_it_has() {
        let first_retained = |ms, bytes| {
            let mut retention = Retention {
                limits: Limits { ms, bytes },
                ..Default::default()
            };
            (0..10)
                .chain(0..10)
                .for_each(|offset| retention.appended(offset, offset, offset * 1000, 100));
            retention.first_retained(0, 10_000)
        };
        assert_eq!(
            [None, Some(250), Some(300), Some(1001)].map(|bytes| first_retained(None, bytes)),
            [0, 7, 7, 0]
        );
        assert_eq!(
            [500, 5500, 20_000].map(|ms| first_retained(Some(ms), None)),
            [10, 5, 0]
        );
    }
}
