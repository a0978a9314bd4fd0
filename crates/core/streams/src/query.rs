//! Reads the committed rows of a store from outside the topology.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use crate::buffer::KeyRange;
use crate::byte_store::{Blob, ByteStore};
use crate::codec::Data;
use crate::description::{Description, StoreKind};
use crate::error::{BoxError, StreamsError};
use crate::format::{Format, Windowed};
use crate::key_range::{ScanRange, encode_bound};
use crate::layout::{
    INDEX, ROW, TimedKey, leading_time, prefix_range, row_prefix, split_timestamp, time_range,
};
use crate::topic::Store;

/// The number of rows that an iterator reads at a time. No lock is held between pages.
const PAGE_ROWS: usize = 256;

/// A row of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry<K, V> {
    /// The row's key, with its window if it has one.
    pub key: K,
    /// The row's value.
    pub value: V,
    /// The timestamp in epoch milliseconds.
    pub timestamp: i64,
    /// The partition of the store that has the row.
    pub partition: i32,
}

/// The rows of a store query, by partition and then in key order.
pub type Entries<K, V> = Box<dyn Iterator<Item = Result<Entry<K, V>, StreamsError>> + Send>;

/// Reads committed rows from a store's local partitions. For window and session stores, `K` is the
/// key without its window.
#[doc(
    alias = "ReadOnlyKeyValueStore",
    alias = "ReadOnlyWindowStore",
    alias = "ReadOnlySessionStore"
)]
#[derive(Clone)]
pub struct StoreReader<K, V> {
    description: Arc<Description>,
    store: usize,
    key: Format<K>,
    value: Format<V>,
    parts: Vec<(i32, Arc<dyn ByteStore>)>,
}

impl<K: Data, V: Data> StoreReader<K, V> {
    /// `parts` gets the index of the store's sub-topology, and returns its partitions.
    pub(crate) fn new(
        description: &Arc<Description>,
        store: Store<K, V>,
        parts: impl FnOnce(usize) -> Result<Vec<(i32, Arc<dyn ByteStore>)>, StreamsError>,
    ) -> Result<Self, StreamsError> {
        let name = &store.name;
        let (at, subtopology) = description
            .store(name)
            .ok_or_else(|| StreamsError::State(format!("the topology has no store {name:?}")))?;
        let (Some(key), Some(value)) =
            (store.key.or_else(K::format), store.value.or_else(V::format))
        else {
            return Err(StreamsError::State(format!(
                "a query of {name} needs the store's formats: give them with Store::named"
            )));
        };
        Ok(StoreReader {
            description: description.clone(),
            store: at,
            key,
            value,
            parts: parts(subtopology)?,
        })
    }

    /// The value of a key, or `None` if it has no row.
    pub fn get(&self, key: &K) -> Result<Option<V>, StreamsError> {
        Ok(self.entry(key)?.map(|entry| entry.value))
    }

    /// The row of a key, with its timestamp.
    pub fn entry(&self, key: &K) -> Result<Option<Entry<K, V>>, StreamsError> {
        if self.kind() != StoreKind::KeyValue {
            return self.range(key.clone()..=key.clone())?.next().transpose();
        }
        let Some(bytes) = self.key_bytes(key)? else {
            return Ok(None);
        };
        for (partition, part) in &self.parts {
            if let Some(stored) = part.get(self.store, &bytes)? {
                return self.decode(*partition, &bytes, &stored);
            }
        }
        Ok(None)
    }

    /// All rows of a table. For windows use [`all_windows`](Self::all_windows).
    pub fn all(&self) -> Result<Entries<K, V>, StreamsError> {
        self.range(..)
    }

    /// The rows whose keys are in the range. Numbers, text, and tuples of them compare as they do
    /// in Rust, and other keys by their bytes. The range `..` gives negative numbers after the
    /// others.
    pub fn range(&self, keys: impl RangeBounds<K>) -> Result<Entries<K, V>, StreamsError> {
        let versioned = self.kind() == StoreKind::Versioned;
        if !versioned && self.kind() != StoreKind::KeyValue {
            return Err(self.wrong_kind(
                "is not a key-value store; for a window store use windows or all_windows",
            ));
        }

        let bytes = |key: &K| self.key_bytes(key).map(Option::unwrap_or_default);
        let scan_ranges = self.key.order.scan_ranges(
            encode_bound(keys.start_bound(), bytes)?,
            encode_bound(keys.end_bound(), bytes)?,
            versioned,
        );

        let scans: Vec<_> = self
            .parts
            .iter()
            .flat_map(|part| {
                scan_ranges
                    .iter()
                    .map(move |stretch| (part.clone(), stretch.clone()))
            })
            .collect();

        let reader = self.clone();
        Ok(Box::new(scans.into_iter().flat_map(
            move |((partition, part), ScanRange { span, reverse })| {
                let reader = reader.clone();
                let mut rows = scan(part, reader.store, span, reverse).peekable();
                let mut previous = None;
                let next = move || {
                    Some(rows.next()?.and_then(|(key, stored)| {
                        if !versioned {
                            return reader.decode(partition, &key, &stored);
                        }
                        let key = TimedKey::parse(&key)?.key;
                        let prefix = row_prefix(&key);
                        // Only a key's latest version counts: its last row going forward, and its
                        // first in reverse.
                        let replaced = match reverse {
                            false => matches!(
                                rows.peek(),
                                Some(Ok((next, _))) if next.starts_with(&prefix)
                            ),
                            true => previous.replace(prefix) == previous,
                        };
                        if replaced || stored.is_empty() {
                            Ok(None)
                        } else {
                            reader.decode(partition, &key, &stored)
                        }
                    }))
                };

                std::iter::from_fn(next).filter_map(Result::transpose)
            },
        )))
    }

    /// The windows or sessions of one key that start in the range, oldest first.
    #[doc(alias = "fetch")]
    pub fn windows(
        &self,
        key: &K,
        starts: impl RangeBounds<i64>,
    ) -> Result<Entries<Windowed<K>, V>, StreamsError> {
        let (first, last) = inclusive_bounds(&starts);
        let Some(key) = self.key_bytes(key)? else {
            return Ok(Box::new(std::iter::empty()));
        };
        // Sessions are keyed by end time, so the start's upper bound cannot limit the scan.
        self.read_windows(
            time_range(
                &row_prefix(&key),
                first,
                if self.kind() == StoreKind::Sessions {
                    i64::MAX
                } else {
                    last
                },
            ),
            first,
            last,
        )
    }

    /// The windows or sessions of all keys that start in the range.
    #[doc(alias = "fetchAll")]
    pub fn all_windows(
        &self,
        starts: impl RangeBounds<i64>,
    ) -> Result<Entries<Windowed<K>, V>, StreamsError> {
        let (first, last) = inclusive_bounds(&starts);
        self.read_windows(prefix_range(vec![ROW]), first, last)
    }

    /// Reads the unexpired windows in `span` that start between `first` and `last`, inclusive.
    fn read_windows(
        &self,
        span: KeyRange,
        first: i64,
        last: i64,
    ) -> Result<Entries<Windowed<K>, V>, StreamsError> {
        let size_ms = match self.kind() {
            StoreKind::Windows { size_ms } => Some(size_ms),
            StoreKind::Sessions => None,
            _ => return Err(self.wrong_kind("has no windows; use get, range or all")),
        };
        let mut all = Vec::new();

        for (partition, part) in self.parts.clone() {
            // Filter out expired rows, which are only deleted incrementally.
            let mut newest = Ok(0);
            part.scan(
                self.store,
                &[INDEX],
                Some(&[INDEX + 1]),
                true,
                &mut |key, _| {
                    newest = leading_time(key);
                    false
                },
            )?;

            let expired =
                newest?.saturating_sub(self.description.stores[self.store].retention_ms.max(1));
            let reader = self.clone();
            let read = move |(key, stored): (Blob, Blob)| {
                let TimedKey { key, time, extra } = TimedKey::parse(&key)?;
                // A session's key has its end as `time`, and a window's key its start.
                let (start, end) =
                    size_ms.map_or((extra, time), |size| (time, time.saturating_add(size)));
                if time <= expired || !(first..=last).contains(&start) {
                    return Ok(None);
                }

                Ok(reader.decode(partition, &key, &stored)?.map(
                    |Entry {
                         key,
                         value,
                         timestamp,
                         ..
                     }| Entry {
                        key: Windowed { key, start, end },
                        value,
                        timestamp: size_ms.map_or(end, |_| timestamp),
                        partition,
                    },
                ))
            };

            all.push(
                scan(part, self.store, span.clone(), false)
                    .filter_map(move |row| row.and_then(&read).transpose()),
            );
        }

        Ok(Box::new(all.into_iter().flatten()))
    }

    /// Serializes a key for this store. Returns `None` for null.
    pub(crate) fn key_bytes(&self, key: &K) -> Result<Option<Vec<u8>>, StreamsError> {
        self.key
            .encode(&self.description.stores[self.store].format_topic, key)
            .map_err(|error| self.unreadable(&error))
    }

    fn kind(&self) -> StoreKind {
        self.description.stores[self.store].kind
    }

    fn wrong_kind(&self, text: &str) -> StreamsError {
        StreamsError::State(format!(
            "the store {} {text}",
            self.description.stores[self.store].name
        ))
    }

    fn unreadable(&self, error: &BoxError) -> StreamsError {
        self.wrong_kind(&format!("cannot be read with these types: {error}"))
    }

    fn decode(
        &self,
        partition: i32,
        key: &[u8],
        stored: &[u8],
    ) -> Result<Option<Entry<K, V>>, StreamsError> {
        let topic = &self.description.stores[self.store].format_topic;
        let (timestamp, value) = split_timestamp(stored)?;
        let key = self
            .key
            .decode(topic, Some(key))
            .map_err(|error| self.unreadable(&error))?;
        let value = self
            .value
            .decode(topic, Some(value))
            .map_err(|error| self.unreadable(&error))?;
        Ok(key.zip(value).map(|(key, value)| Entry {
            key,
            value,
            timestamp,
            partition,
        }))
    }
}

pub(crate) fn inclusive_bounds(range: &impl RangeBounds<i64>) -> (i64, i64) {
    let end = |bound: Bound<&i64>, inward: i64, open: i64| match bound {
        Bound::Included(time) => *time,
        Bound::Excluded(time) => time.saturating_add(inward),
        Bound::Unbounded => open,
    };
    (
        end(range.start_bound(), 1, i64::MIN),
        end(range.end_bound(), -1, i64::MAX),
    )
}

/// Iterates over `span` a page at a time. An error is the last item.
fn scan(
    part: Arc<dyn ByteStore>,
    store: usize,
    span: KeyRange,
    reverse: bool,
) -> impl Iterator<Item = Result<(Blob, Blob), StreamsError>> + Send {
    let mut rest = Some(span);
    let next_page = move || {
        let mut span = rest.take().filter(|span| !span.is_empty())?;
        let mut page: Vec<(Blob, Blob)> = Vec::new();
        let scanned = part.scan(
            store,
            &span.from,
            span.to.as_deref(),
            reverse,
            &mut |key, value| {
                page.push((key.into(), value.into()));
                page.len() < PAGE_ROWS
            },
        );

        if let (Ok(()), Some((last, _))) = (&scanned, page.get(PAGE_ROWS - 1)) {
            if reverse {
                span.to = Some(last.to_vec());
            } else {
                span.pass(last);
            }
            rest = Some(span);
        }

        Some(page.into_iter().map(Ok).chain(scanned.err().map(Err)))
    };

    std::iter::from_fn(next_page).flatten()
}
