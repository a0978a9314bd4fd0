//! Typed topic and store definitions: a name plus key and value formats.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::codec::Data;
use crate::error::BoxError;
use crate::format::{Format, KeyWindowing, Windowed};
use crate::partitioner::{AnyPartitioner, Partitioner};
use crate::record::{FramingHeaders, RecordContext};
use crate::time::millis;

/// A timestamp extractor. Returns `None` if it needs the key and the key is null.
pub(crate) type Extractor<K, V> = Arc<
    dyn Fn(Option<&K>, Option<&V>, &RecordContext) -> Result<Option<i64>, BoxError> + Send + Sync,
>;
pub(crate) type RawTimestampExtractor =
    Arc<dyn Fn(Option<&[u8]>, Option<&[u8]>, &RecordContext) -> i64 + Send + Sync>;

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
    pub(crate) framing: FramingHeaders,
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
        Topic {
            name,
            key: None,
            value: None,
            shape,
            extractor: None,
            preview: None,
            framing: [None; 2],
            partitioner: None,
            is_pattern: false,
        }
    }

    /// Like [`new`](Self::new), for a name that is known only at run time.
    pub fn named(name: impl Into<String>) -> Topic<K, V> {
        Topic {
            name: Cow::Owned(name.into()),
            ..Topic::new("")
        }
    }

    /// Subscribes to all current and future topics that fully match a Java-syntax regex. Valid only
    /// for streams. Their partition counts may differ, so the first key-based operator
    /// repartitions.
    pub fn pattern(expression: impl Into<String>) -> Topic<K, V> {
        Topic {
            is_pattern: true,
            ..Topic::named(expression)
        }
    }

    /// A topic with formats that are made at run time.
    pub fn with(name: impl Into<String>, key: Format<K>, value: Format<V>) -> Topic<K, V> {
        Topic::named(name).key_format(key).value_format(value)
    }

    /// Overrides the key type's default format.
    pub fn key_format(self, format: Format<K>) -> Topic<K, V> {
        Topic {
            key: Some(format),
            ..self
        }
    }

    /// Overrides the value type's default format.
    pub fn value_format(self, format: Format<V>) -> Topic<K, V> {
        Topic {
            value: Some(format),
            ..self
        }
    }

    /// Sets a custom partitioner. Writes, joins and queries by key all use it.
    pub fn partitioner(self, partitioner: &Partitioner<K>) -> Topic<K, V> {
        Topic {
            partitioner: Some(partitioner.untyped.clone()),
            ..self
        }
    }

    /// Sets a timestamp extractor. Errors and negative results go to the deserialization handler.
    #[doc(alias = "TimestampExtractor")]
    pub fn timestamps(
        self,
        time: impl Fn(&K, Option<&V>, &RecordContext) -> Result<i64, BoxError> + Send + Sync + 'static,
    ) -> Topic<K, V> {
        Topic {
            extractor: Some(Arc::new(move |key, value, record| {
                key.map(|key| time(key, value, record)).transpose()
            })),
            ..self
        }
    }

    /// Sets a cheaper [timestamp](Self::timestamps) extractor for ordering a task's inputs, to
    /// avoid decoding records twice. `time` gets the raw key and value, and returns -1 for no
    /// timestamp.
    pub fn preview_timestamps(
        self,
        time: impl Fn(Option<&[u8]>, Option<&[u8]>, &RecordContext) -> i64 + Send + Sync + 'static,
    ) -> Topic<K, V> {
        Topic {
            preview: Some(Arc::new(time)),
            ..self
        }
    }

    /// Removes these headers from the records that are read, so that results do not inherit them.
    pub fn framing_headers(self, framing: FramingHeaders) -> Topic<K, V> {
        Topic { framing, ..self }
    }

    /// The topic's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the key and value formats. `shape` is the key windowing if the topic sets none.
    pub(crate) fn formats(&self, shape: KeyWindowing) -> (Option<Format<K>>, Option<Format<V>>) {
        let shape = if self.shape == KeyWindowing::Plain {
            shape
        } else {
            self.shape
        };
        (
            self.key.clone().or_else(|| K::format_with(shape)),
            self.value.clone().or_else(V::format),
        )
    }
}

impl<K: Data, V: Data> Topic<Windowed<K>, V> {
    /// A topic with windowed keys. Readers need the size, because keys hold no window end.
    pub const fn windowed(name: &'static str, size: Duration) -> Self {
        Topic::shaped(name, KeyWindowing::Time(millis(size)))
    }

    /// A topic with session-windowed keys.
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
            framing: self.framing,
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

/// A store's name and options. Methods that take a store also accept a plain name.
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
    /// Whether to keep a row when a downstream operator fails, since a restore would re-add it.
    pub keeps_rows: bool,
}

impl<K, V> Store<K, V> {
    /// A store with the default options.
    pub fn named(name: impl Into<String>) -> Store<K, V> {
        Store {
            name: name.into(),
            key: None,
            value: None,
            options: StoreOptions::default(),
        }
    }

    /// Sets the key format for the store and its changelog.
    pub fn key_format(self, format: Format<K>) -> Store<K, V> {
        Store {
            key: Some(format),
            ..self
        }
    }

    /// Sets the value format for the store and its changelog.
    pub fn value_format(self, format: Format<V>) -> Store<K, V> {
        Store {
            value: Some(format),
            ..self
        }
    }

    /// Sets how long windows stay queryable, counted from their start (for sessions, their end).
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

    /// Disables caching, so that every change is forwarded.
    #[doc(alias = "withCachingDisabled")]
    pub fn uncached(mut self) -> Store<K, V> {
        self.options.uncached = true;
        self
    }

    /// Materializes the table only if a downstream operator needs it.
    pub fn if_needed(mut self) -> Store<K, V> {
        self.options.if_needed = true;
        self
    }

    /// Uses the table's source topic, which must be compacted, as its changelog, like Java's
    /// `topology.optimization=all`. A row is kept even if a downstream error is skipped, so that
    /// the table matches what a restore would produce.
    pub fn source_as_changelog(mut self) -> Store<K, V> {
        self.options.source_as_changelog = true;
        self
    }

    /// Returns the store's name, which is used in queries.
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
        Store {
            name: self.name.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
            options: self.options,
        }
    }
}

impl<K, V> fmt::Debug for Store<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store")
            .field(&self.name)
            .field(&self.options)
            .finish()
    }
}
