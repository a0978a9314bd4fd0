//! Maps a range of keys to byte ranges in a store.
//!
//! Serialized negative numbers sort last, so a numeric range may need two byte ranges.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use crate::buffer::KeyRange;
use crate::layout::{INDEX, prefix_range, row_prefix};
use crate::order::{Order, SIGN};

#[derive(Clone)]
pub(crate) struct ScanRange {
    pub span: KeyRange,
    /// Whether the byte range must be scanned backwards to yield ascending keys.
    pub reverse: bool,
}

type KeyBound = Bound<Vec<u8>>;

impl Order {
    /// Returns the byte ranges for a key range, in key order. An unbounded range is in byte order.
    pub(crate) fn scan_ranges(
        self,
        from: KeyBound,
        to: KeyBound,
        versioned: bool,
    ) -> Vec<ScanRange> {
        let stretch = |(from, to, reverse)| ScanRange {
            span: to_key_range(from, to, versioned),
            reverse,
        };
        self.split_at_zero(from, to)
            .into_iter()
            .map(stretch)
            .filter(|stretch| !stretch.span.is_empty())
            .collect()
    }

    /// Splits a numeric range into its negative and non-negative parts, as `(from, to, reverse)`.
    fn split_at_zero(self, from: KeyBound, to: KeyBound) -> Vec<(KeyBound, KeyBound, bool)> {
        let (Order::Signed(width) | Order::Float(width)) = self else {
            return vec![(from, to, false)];
        };

        // A null key bound serializes to empty bytes.
        let has_null = [&from, &to]
            .into_iter()
            .any(|bound| matches!(bound, Included(key) | Excluded(key) if key.len() != width));
        if has_null || (from == Unbounded && to == Unbounded) {
            return vec![(from, to, false)];
        }

        let is_negative =
            |bound: &KeyBound| matches!(bound, Included(key) | Excluded(key) if key[0] >= SIGN);
        let bound_or =
            |bound: KeyBound, limit: KeyBound| if bound == Unbounded { limit } else { bound };
        let starts_negative = from == Unbounded || is_negative(&from);
        let ends_negative = is_negative(&to);
        let mut parts = Vec::new();

        if starts_negative {
            let smallest = from.clone();
            let largest = if ends_negative { to.clone() } else { Unbounded };
            let reverse = matches!(self, Order::Float(_));
            let (first, last) = if reverse {
                (largest, smallest)
            } else {
                (smallest, largest)
            };
            parts.push((bound_or(first, Included(vec![SIGN])), last, reverse));
        }

        if !ends_negative {
            parts.push((
                if starts_negative { Unbounded } else { from },
                bound_or(to, Excluded(vec![SIGN])),
                false,
            ));
        }

        parts
    }
}

fn to_key_range(from: KeyBound, to: KeyBound, versioned: bool) -> KeyRange {
    let rows = |key: Vec<u8>| {
        if versioned {
            prefix_range(row_prefix(&key))
        } else {
            KeyRange {
                to: Some([&key[..], &[0]].concat()),
                from: key,
            }
        }
    };

    let from = match from {
        Included(key) => rows(key).from,
        Excluded(key) => rows(key).to.unwrap_or_default(),
        Unbounded => Vec::new(),
    };
    let to = match to {
        Included(key) => rows(key).to,
        Excluded(key) => Some(rows(key).from),
        Unbounded => versioned.then(|| vec![INDEX]),
    };
    KeyRange { from, to }
}

pub(crate) fn encode_bound<K, E>(
    bound: Bound<&K>,
    encode: impl FnOnce(&K) -> Result<Vec<u8>, E>,
) -> Result<KeyBound, E> {
    Ok(match bound {
        Included(key) => Included(encode(key)?),
        Excluded(key) => Excluded(encode(key)?),
        Unbounded => Unbounded,
    })
}
