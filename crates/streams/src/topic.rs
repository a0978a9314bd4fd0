//! Topics and stores as values: a name, with the types and formats of its keys and values.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::codec::Data;
use crate::error::BoxError;
use crate::format::{Format, KeyWindowing, Windowed};
use crate::partitioner::{AnyPartitioner, Partitioner};
use crate::record::RecordContext;
use crate::time::millis;

/// Returns `None` if it needs the key, and the record has none.
pub(crate) type Extractor<K, V> = Arc<dyn Fn(Option<&K>, Option<&V>, &RecordContext) -> Result<Option<i64>, BoxError> + Send + Sync>;
pub(crate) type RawTimestampExtractor = Arc<dyn Fn(Option<&[u8]>, Option<&[u8]>, &RecordContext) -> i64 + Send + Sync>;

/// A topic with keys of type `K` and values of type `V`.
///
/// Unless its type is an `Option`, a null value is dropped at once, and a null key by the first
/// operator that needs the key. Both are counted, with a warning. The key type `()` ignores keys,
/// and writes null.
#[doc(alias = "Consumed", alias = "Produced")]
pub struct Topic<K, V> {
    name: Cow<'static, str>,
    pub(crate) key: Option<Format<K>>,
    pub(crate) value: Option<Format<V>>,
    pub(crate) shape: KeyWindowing,
    pub(crate) extractor: Option<Extractor<K, V>>,
    pub(crate) preview: Option<RawTimestampExtractor>,
    pub(crate) partitioner: Option<AnyPartitioner>,
    /// The name is a regular expression.
    pub(crate) is_pattern: bool,
}

impl<K: Data, V: Data> Topic<K, V> {
    /// A topic that uses the default formats of its key and value types.
    pub const fn new(name: &'static str) -> Topic<K, V> {
        Topic::shaped(name, KeyWindowing::Plain)
    }

    const fn shaped(name: &'static str, shape: KeyWindowing) -> Topic<K, V> {
        let name = Cow::Borrowed(name);
        Topic { name, key: None, value: None, shape, extractor: None, preview: None, partitioner: None, is_pattern: false }
    }

    /// As [`new`](Self::new), for a name that is known only at run time.
    pub fn named(name: impl Into<String>) -> Topic<K, V> {
        Topic { name: Cow::Owned(name.into()), ..Topic::new("") }
    }

    /// All topics whose whole names match a regular expression in Java's syntax, including those
    /// that are created later. Only a stream can read them. Their numbers of partitions may differ,
    /// so the first operator that needs the key repartitions.
    pub fn pattern(expression: impl Into<String>) -> Topic<K, V> {
        Topic { is_pattern: true, ..Topic::named(expression) }
    }

    /// A topic with formats that are made at run time.
    pub fn with(name: impl Into<String>, key: Format<K>, value: Format<V>) -> Topic<K, V> {
        Topic::named(name).key_format(key).value_format(value)
    }

    /// Gives the keys this format instead of their type's.
    pub fn key_format(self, format: Format<K>) -> Topic<K, V> {
        Topic { key: Some(format), ..self }
    }

    /// Gives the values this format instead of their type's.
    pub fn value_format(self, format: Format<V>) -> Topic<K, V> {
        Topic { value: Some(format), ..self }
    }

    /// Sets a custom partitioner. Writes, joins and queries by key all use it.
    pub fn partitioner(self, partitioner: &Partitioner<K>) -> Topic<K, V> {
        Topic { partitioner: Some(partitioner.untyped.clone()), ..self }
    }

    /// Takes the timestamp of each record that is read from its content. An error or a negative
    /// timestamp goes to the deserialization handler.
    #[doc(alias = "TimestampExtractor")]
    pub fn timestamps(self, time: impl Fn(&K, Option<&V>, &RecordContext) -> Result<i64, BoxError> + Send + Sync + 'static) -> Topic<K, V> {
        Topic { extractor: Some(Arc::new(move |key, value, record| key.map(|key| time(key, value, record)).transpose())), ..self }
    }

    /// Sets a cheaper [timestamp](Self::timestamps) extractor for ordering a task's inputs, to
    /// avoid decoding records twice. `time` gets the raw key and value, and returns -1 for no
    /// timestamp.
    pub fn preview_timestamps(
        self,
        time: impl Fn(Option<&[u8]>, Option<&[u8]>, &RecordContext) -> i64 + Send + Sync + 'static,
    ) -> Topic<K, V> {
        Topic { preview: Some(Arc::new(time)), ..self }
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The formats. `shape` is that of the keys which are written, for a topic that names none.
    pub(crate) fn formats(&self, shape: KeyWindowing) -> (Option<Format<K>>, Option<Format<V>>) {
        let shape = if self.shape == KeyWindowing::Plain { shape } else { self.shape };
        (self.key.clone().or_else(|| K::format_with(shape)), self.value.clone().or_else(V::format))
    }
}

impl<K: Data, V: Data> Topic<Windowed<K>, V> {
    /// A topic with windowed keys. Readers need the size, because keys hold no window end.
    pub const fn windowed(name: &'static str, size: Duration) -> Self {
        Topic::shaped(name, KeyWindowing::Time(millis(size)))
    }

    /// A topic with keys in sessions.
    pub const fn sessions(name: &'static str) -> Self {
        Topic::shaped(name, KeyWindowing::Session)
    }
}

impl<K, V> Clone for Topic<K, V> {
    fn clone(&self) -> Self {
        Topic {
            name: self.name.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
            shape: self.shape,
            extractor: self.extractor.clone(),
            preview: self.preview.clone(),
            partitioner: self.partitioner.clone(),
            is_pattern: self.is_pattern,
        }
    }
}

impl<K, V> fmt::Debug for Topic<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.name).finish()
    }
}

/// The name and options of a store. Where one is expected, a name is enough.
///
/// The name is part of the changelog's name, so a store that is renamed starts empty.
#[doc(alias = "Materialized")]
pub struct Store<K, V> {
    pub(crate) name: String,
    pub(crate) key: Option<Format<K>>,
    pub(crate) value: Option<Format<V>>,
    pub(crate) options: StoreOptions,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreOptions {
    pub retention_ms: Option<i64>,
    pub history_ms: Option<i64>,
    pub uncached: bool,
    pub if_needed: bool,
    pub source_as_changelog: bool,
    /// Whether a row is kept when a downstream operator fails, as a restore would bring it back.
    pub keeps_rows: bool,
}

impl<K, V> Store<K, V> {
    /// A store with the default options.
    pub fn named(name: impl Into<String>) -> Store<K, V> {
        Store { name: name.into(), key: None, value: None, options: StoreOptions::default() }
    }

    /// Gives the keys this format, in the store and in its changelog.
    pub fn key_format(self, format: Format<K>) -> Store<K, V> {
        Store { key: Some(format), ..self }
    }

    /// Gives the values this format, in the store and in its changelog.
    pub fn value_format(self, format: Format<V>) -> Store<K, V> {
        Store { value: Some(format), ..self }
    }

    /// Keeps windows for queries this long after their start, and sessions after their end.
    pub fn retention(mut self, retention: Duration) -> Store<K, V> {
        self.options.retention_ms = Some(millis(retention));
        self
    }

    /// Keeps the versions of each row for `history`. A stream then joins the row as it was at the
    /// record's timestamp, and the row with the largest timestamp is the latest.
    pub fn versioned(mut self, history: Duration) -> Store<K, V> {
        self.options.history_ms = Some(millis(history));
        self
    }

    /// Forwards every change, whatever the size of the cache.
    #[doc(alias = "withCachingDisabled")]
    pub fn uncached(mut self) -> Store<K, V> {
        self.options.uncached = true;
        self
    }

    /// Leaves a table's store out unless a later operator needs its rows.
    pub fn if_needed(mut self) -> Store<K, V> {
        self.options.if_needed = true;
        self
    }

    /// Restores the table from the topic that it reads, which must be compacted, and writes no
    /// changelog. Java does so with `topology.optimization=all`. A row stays in the table even if the
    /// processing handler skips what follows from it, so that a restore gives the same rows.
    pub fn source_as_changelog(mut self) -> Store<K, V> {
        self.options.source_as_changelog = true;
        self
    }

    /// The store's name, by which queries find it.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl<K, V> From<&str> for Store<K, V> {
    fn from(name: &str) -> Store<K, V> {
        Store::named(name)
    }
}

impl<K, V> From<String> for Store<K, V> {
    fn from(name: String) -> Store<K, V> {
        Store::named(name)
    }
}

impl<K, V> Clone for Store<K, V> {
    fn clone(&self) -> Self {
        Store { name: self.name.clone(), key: self.key.clone(), value: self.value.clone(), options: self.options }
    }
}

impl<K, V> fmt::Debug for Store<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.name).field(&self.options).finish()
    }
}
