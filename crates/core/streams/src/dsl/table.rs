//! Table sources, table stores, and key-preserving table operators.

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use super::outlet::Outlet;
use super::rows::TypedStore;
use super::stream::Stream;
use crate::byte_store::Blob;
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::description::{Changelog, StoreKind};
use crate::error::BoxError;
use crate::format::{Format, KeyWindowing};
use crate::layout::TimedKey;
use crate::record::RecordContext;
use crate::stores;
use crate::topic::{Store, Topic};
use crate::topology::{Flag, Topology};

#[derive(Clone)]
pub(super) struct Change<V> {
    pub new: Option<V>,
    /// The previous value. Set only if a downstream operator requires old values.
    pub old: Option<V>,
    /// False for a version that is older than the row's latest.
    pub latest: bool,
}

/// What an operator requires from its upstream table, declared at build time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UpstreamRequirement {
    /// Send old values only if the table is already materialized.
    OldIfStored,
    Old,
    Lookup,
}

/// Looks up a key's value and timestamp. Versioned tables are read as of the given time.
pub(super) type Lookup<K, V> =
    Arc<dyn Fn(&mut Cx, &K, i64) -> Flow<Option<(V, i64)>> + Send + Sync>;
pub(super) const LATEST: i64 = i64::MAX;

/// The latest value of each key. A null value deletes the row.
#[doc(alias = "KTable")]
#[derive(Clone)]
pub struct Table<K, V> {
    pub(super) changes: Stream<K, Change<V>>,
    pub(super) value: Option<Format<V>>,
    pub(super) lookup: Lookup<K, V>,
    /// Registers a downstream requirement. Returns whether changes will include old values.
    pub(super) demand: Rc<dyn Fn(UpstreamRequirement) -> bool>,
    /// The operators that own the stores used by lookups on this table.
    pub(super) holders: Vec<usize>,
    pub(super) versioned: bool,
    /// How long after its end an upstream window closes, and whether that end is exclusive.
    pub(super) grace_ms: Option<(i64, bool)>,
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

pub(super) fn non_null<V: Data>(value: V) -> Option<V> {
    Some(value).filter(|value| !value.is_null())
}

/// A key-value store with the table that it feeds.
pub(super) struct TableStore<K, V> {
    pub rows: TypedStore<K, V>,
    pub out: Outlet<K, Change<V>>,
    pub sends_old: Flag,
    /// Whether rows are written to the store. An `if_needed` store starts without this, until a
    /// downstream operator needs lookups or old values.
    is_materialized: Flag,
    keeps_rows: bool,
}

impl<K: Data, V: Data> TableStore<K, V> {
    /// Adds the store of the operator whose stream is `changes`.
    pub(super) fn new(
        changes: Stream<K, Change<V>>,
        mut store: Store<K, V>,
        kind: StoreKind,
    ) -> (Arc<Self>, Table<K, V>) {
        let app = changes.app.share();
        let mut builder = app.builder();
        store.key = store.key.or(changes.key.clone());
        let key = store.key.clone();
        let value = store.value.clone();
        let history_ms = store.options.history_ms.unwrap_or(0);
        let keeps_rows = store.options.keeps_rows;
        let rows = TypedStore::new(&mut builder, changes.node, store, kind, history_ms);
        let is_materialized = Flag::new(true);
        let this = Arc::new(TableStore {
            rows,
            out: changes.out.clone(),
            sends_old: Flag::default(),
            is_materialized: is_materialized.clone(),
            keeps_rows,
        });

        let spec = &mut builder.stores[this.rows.store];
        let flushed = this.clone();
        let looked_up = this.rows.clone();
        let sends_old = this.sends_old.clone();
        spec.used = is_materialized.clone();

        // Emits a change when the cache flushes a row.
        spec.hooks.forward = Some(Box::new(move |cx, key, old, new| {
            let TableStore {
                rows,
                out,
                sends_old,
                ..
            } = &*flushed;
            let old = rows.read(old.filter(|_| sends_old.is_set()))?;
            let new = rows.read(new)?;
            let timestamp = new
                .as_ref()
                .map_or(cx.record.timestamp, |(_, timestamp)| *timestamp);
            let change = Change {
                new: new.map(|(value, _)| value),
                old: old.map(|(value, _)| value),
                latest: true,
            };
            cx.at(timestamp, |cx| out.emit(cx, rows.read_key(key)?, change))
        }));

        let versioned = kind == StoreKind::Versioned;
        let lookup = move |cx: &mut Cx, key: &K, time| {
            let Some(key) = looked_up.key_bytes(key)? else {
                return Ok(None);
            };
            let stored = if versioned {
                stores::version_as_of(cx, looked_up.store, &key, time)?
            } else {
                cx.get(looked_up.store, &key)?
            };
            looked_up.read(stored.as_deref())
        };

        // Downstream operators call this at build time. It returns whether changes have old values.
        let demand = move |requirement: UpstreamRequirement| {
            match requirement {
                UpstreamRequirement::Lookup => is_materialized.set(),
                UpstreamRequirement::Old => {
                    is_materialized.set();
                    sends_old.set();
                }
                UpstreamRequirement::OldIfStored if is_materialized.is_set() => sends_old.set(),
                UpstreamRequirement::OldIfStored => {}
            }
            sends_old.is_set()
        };

        let holders = vec![changes.node];
        let changes = Stream {
            key,
            rekeyed: false,
            ..changes
        };

        (
            this,
            Table {
                changes,
                value,
                lookup: Arc::new(lookup),
                demand: Rc::new(demand),
                holders,
                versioned,
                grace_ms: None,
            },
        )
    }

    /// Writes the row that an aggregation has computed, and forwards it unless it is cached.
    /// `bytes` is the serialized key, and `was` the previously stored row.
    pub(super) fn update(
        &self,
        cx: &mut Cx,
        key: K,
        bytes: &[u8],
        was: Option<Blob>,
        change: Change<V>,
    ) -> Flow {
        let stored = self.rows.stored(cx.record.timestamp, change.new.as_ref())?;
        if cx.write(self.rows.store, bytes, was, stored)? {
            self.forward(cx, key, change)
        } else {
            Ok(())
        }
    }

    fn forward(&self, cx: &mut Cx, key: K, change: Change<V>) -> Flow {
        if self.keeps_rows {
            Ok(cx.attempt(None, |cx| self.out.emit(cx, key, change))?)
        } else {
            self.out.emit(cx, key, change)
        }
    }

    fn put(&self, cx: &mut Cx, key: K, new: Option<V>, versioned: bool) -> Flow {
        let rows = &self.rows;
        let store = self.rows.store;

        if !self.is_materialized.is_set() {
            return if key.is_null() {
                cx.drop_null()
            } else {
                self.out.emit(
                    cx,
                    key,
                    Change {
                        new,
                        old: None,
                        latest: true,
                    },
                )
            };
        }

        let Some(bytes) = rows.key_bytes(&key)? else {
            return cx.drop_null();
        };
        let was = if versioned {
            stores::version_as_of(cx, store, &bytes, LATEST)?
        } else {
            cx.get(store, &bytes)?
        };
        let old = rows
            .read(was.as_deref().filter(|_| self.sends_old.is_set()))?
            .map(|row| row.0);

        if !versioned {
            return self.update(
                cx,
                key,
                &bytes,
                was,
                Change {
                    new,
                    old,
                    latest: true,
                },
            );
        }

        let time = cx.record.timestamp;
        let stored = rows.stored(cx.record.timestamp, new.as_ref())?;
        let latest = stores::put_version(cx, store, &bytes, time, stored.clone())?;

        // Java also logs rejected versions, which a restore may accept after compaction.
        if latest.is_some() || cx.settings.compat {
            cx.log(
                store,
                &TimedKey {
                    key: &bytes,
                    time,
                    extra: 0,
                }
                .row(),
                stored.as_deref(),
            )?;
        }

        let Some(latest) = latest else {
            cx.drop_late(store);
            return Ok(());
        };

        self.forward(cx, key, Change { new, old, latest })
    }
}

impl<K: Data, V: Clone + 'static> Stream<K, V> {
    /// Materializes a stream that is already partitioned by key.
    pub(super) fn stored<W: Data>(
        &self,
        mut store: Store<K, W>,
        row: fn(V) -> Option<W>,
    ) -> (Table<K, W>, TypedStore<K, W>) {
        let versioned = store.options.history_ms.is_some();
        let if_needed = std::mem::take(&mut store.options.if_needed) && !versioned;
        let (this, table) = TableStore::new(
            self.keyed_child(),
            store,
            if versioned {
                StoreKind::Versioned
            } else {
                StoreKind::KeyValue
            },
        );
        if if_needed {
            this.is_materialized.clear();
        }
        let rows = this.rows.clone();
        self.out.attach(move |cx, key, value| {
            this.put(cx, key, row(value).and_then(non_null), versioned)
        });
        (table, rows)
    }

    fn with_formats_of<W>(&self, store: &Store<K, W>) -> Stream<K, V> {
        Stream {
            key: store.key.clone().or(self.key.clone()),
            ..self.clone()
        }
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Converts the stream to a table holding the latest value per key.
    #[doc(alias = "toTable")]
    pub fn to_table(&self, store: impl Into<Store<K, V>>) -> Table<K, V> {
        let mut store = store.into();
        store.value = store.value.or(self.value.clone());
        Stream {
            value: store.value.clone(),
            ..self.with_formats_of(&store)
        }
        .repartition_if_needed(&store.name)
        .stored(store, Some)
        .0
    }
}

impl<K: Data, V: Data> Stream<K, Option<V>> {
    /// Like [`to_table`](Self::to_table), where `None` deletes the row. It undoes
    /// [`Table::changes`].
    pub fn changes_to_table(&self, store: impl Into<Store<K, V>>) -> Table<K, V> {
        let mut store = store.into();
        let value = store
            .value
            .clone()
            .map(Format::nullable)
            .or(self.value.clone());
        store.value = store.value.or(self.value.clone().map(Format::required));
        Stream {
            value,
            ..self.with_formats_of(&store)
        }
        .repartition_if_needed(&store.name)
        .stored(store, |value| value)
        .0
    }
}

impl Topology {
    /// Reads a topic as a table. It gets the store `TOPIC-store` only if an operator needs its
    /// rows.
    pub fn table<K: Data, V: Data>(&self, topic: Topic<K, V>) -> Table<K, V> {
        let store = Store::named(format!("{}-store", topic.name())).if_needed();
        self.table_in(topic, store)
    }

    /// Reads a topic as a table, materialized in a queryable store.
    pub fn table_in<K: Data, V: Data>(
        &self,
        topic: Topic<K, V>,
        store: impl Into<Store<K, V>>,
    ) -> Table<K, V> {
        self.read_table(topic, store.into(), false).0
    }

    pub(super) fn read_table<K: Data, V: Data>(
        &self,
        topic: Topic<K, V>,
        mut store: Store<K, V>,
        global: bool,
    ) -> (Table<K, V>, TypedStore<K, V>) {
        let name = topic.name().to_owned();
        let by_content = topic.extractor.is_some();

        if topic.is_pattern {
            self.builder().refuse(format!(
                "{name} is a pattern, which only a stream can read; call to_table on that stream"
            ));
        }

        let (key, value) = topic.formats(KeyWindowing::Plain);
        let reuses_source = std::mem::take(&mut store.options.source_as_changelog);
        store.options.keeps_rows = reuses_source;
        store.value = store.value.or(value.clone());
        let (table, rows) = self
            .source(topic, global, Some, |_| None)
            .stored(store, |value| value);

        let mut builder = self.builder();
        if reuses_source && by_content {
            builder.refuse(format!(
                "{name} uses a timestamp extractor, so it cannot serve as a changelog"
            ));
        }

        let spec = &mut builder.stores[rows.store];
        if global {
            spec.description.changelog = Changelog::None;
            spec.description.cached = false;
        } else if reuses_source && let Some((key, value)) = key.zip(value) {
            spec.description.changelog = Changelog::Source(name.clone());
            let rows = rows.clone();

            // On restore, convert to the store's formats and drop records that the table skipped.
            spec.hooks.read_source = Some(Box::new(move |key_bytes, value_bytes| {
                let (Some(key), value) = (
                    key.decode(&name, Some(key_bytes))?,
                    value.decode(&name, value_bytes)?,
                ) else {
                    return Ok(None);
                };
                Ok(rows
                    .key_bytes(&key)?
                    .zip(Some(rows.value_bytes(value.as_ref())?)))
            }));
        }

        (table, rows)
    }
}

impl<K: Data, V: Data> Table<K, V> {
    /// Sets the format in which later operators store and repartition the keys.
    pub fn key_format(&self, format: Format<K>) -> Table<K, V> {
        Table {
            changes: self.changes.key_format(format),
            ..self.clone()
        }
    }

    /// Sets the format in which later operators store and repartition the values.
    pub fn value_format(&self, format: Format<V>) -> Table<K, V> {
        Table {
            value: Some(format),
            ..self.clone()
        }
    }

    /// Returns the table's changelog stream. `None` values are deletions.
    #[doc(alias = "toStream")]
    pub fn changes(&self) -> Stream<K, Option<V>> {
        Stream {
            value: self.value.clone().map(Format::nullable),
            ..self.changes.map(|change| change.new)
        }
    }

    /// Writes each change to a topic, and a tombstone for each deletion.
    pub fn to(&self, topic: Topic<K, V>) {
        let mut nullable = Topic::named(topic.name());
        (nullable.key, nullable.value, nullable.shape) =
            (topic.key, topic.value.map(Format::nullable), topic.shape);
        nullable.partitioner = topic.partitioner;
        nullable.is_pattern = topic.is_pattern;
        self.changes().to(nullable);
    }

    /// Materializes the table in a queryable store.
    pub fn materialize(&self, store: impl Into<Store<K, V>>) -> Table<K, V> {
        let mut store = store.into();
        store.value = store.value.or(self.value.clone());
        Table {
            grace_ms: self.grace_ms,
            ..self.changes.stored(store, |change| change.new).0
        }
    }

    /// Keeps the rows that match. A row that stops matching is deleted.
    pub fn filter(&self, keep: impl Fn(&V) -> bool + Send + Sync + 'static) -> Table<K, V> {
        self.filter_with_context(move |_, value, _| Ok(keep(value)))
    }

    /// Like [`filter`](Self::filter), with the key.
    pub fn filter_with_key(
        &self,
        keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static,
    ) -> Table<K, V> {
        self.filter_with_context(move |key, value, _| Ok(keep(key, value)))
    }

    /// Like [`filter`](Self::filter), with the key and the record's context. An error goes to the
    /// processing handler.
    pub fn filter_with_context(
        &self,
        keep: impl Fn(&K, &V, &RecordContext) -> Result<bool, BoxError> + Send + Sync + 'static,
    ) -> Table<K, V> {
        let view = move |key: &K, value: V, record: &RecordContext| {
            Ok(keep(key, &value, record)?.then_some(value))
        };
        let table = self.view(Arc::new(view), !self.versioned);
        (table.demand)(UpstreamRequirement::OldIfStored);
        Table {
            value: self.value.clone(),
            ..table
        }
    }

    /// Maps each value. The closure must be deterministic: it reruns for old values and lookups.
    #[doc(alias = "mapValues")]
    pub fn map<W: Data>(&self, map: impl Fn(V) -> W + Send + Sync + 'static) -> Table<K, W> {
        self.map_with_context(move |_, value, _| Ok(map(value)))
    }

    /// Like [`map`](Self::map), with the key.
    pub fn map_with_key<W: Data>(
        &self,
        map: impl Fn(&K, V) -> W + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.map_with_context(move |key, value, _| Ok(map(key, value)))
    }

    /// Like [`map`](Self::map). An error goes to the processing handler.
    pub fn try_map<W: Data, E: Into<BoxError>>(
        &self,
        map: impl Fn(V) -> Result<W, E> + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.map_with_context(move |_, value, _| map(value).map_err(Into::into))
    }

    /// Like [`try_map`](Self::try_map), with the record context. Old values get the current
    /// change's context. Join lookups get the other side's context, with the row's timestamp. Call
    /// [`materialize`](Self::materialize) afterwards to preserve context-derived values.
    #[doc(alias = "transformValues")]
    pub fn map_with_context<W: Data>(
        &self,
        map: impl Fn(&K, V, &RecordContext) -> Result<W, BoxError> + Send + Sync + 'static,
    ) -> Table<K, W> {
        self.view(
            Arc::new(move |key, value, record| map(key, value, record).map(non_null)),
            false,
        )
    }

    /// Derives an unmaterialized table, whose rows are computed on demand.
    fn view<W: Data>(
        &self,
        compute: View<K, V, W>,
        drops_needless_tombstones: bool,
    ) -> Table<K, W> {
        let sends_old = Flag::default();
        let parent = self.lookup.clone();
        let parent_demand = self.demand.clone();
        let has_old = sends_old.clone();
        let on_lookup = compute.clone();

        let changes = self
            .changes
            .feed(self.changes.keyed_child(), move |cx, key, change, out| {
                let compute = |value: Option<V>| {
                    value.map_or(Ok(None), |value| compute(&key, value, &cx.record))
                };
                let new = compute(change.new)?;
                let old = compute(change.old.filter(|_| has_old.is_set()))?;
                if drops_needless_tombstones && has_old.is_set() && new.is_none() && old.is_none() {
                    return Ok(());
                }

                out.emit(
                    cx,
                    key,
                    Change {
                        new,
                        old,
                        latest: change.latest,
                    },
                )
            });

        let lookup = move |cx: &mut Cx, key: &K, time| {
            let Some((value, timestamp)) = parent(cx, key, time)? else {
                return Ok(None);
            };
            Ok(cx
                .at(timestamp, |cx| on_lookup(key, value, &cx.record))?
                .map(|value| (value, timestamp)))
        };

        let demand = move |demand| {
            if parent_demand(demand) && demand != UpstreamRequirement::Lookup {
                sends_old.set();
            }
            sends_old.is_set()
        };
        let Table {
            versioned,
            grace_ms,
            ..
        } = *self;

        Table {
            changes,
            value: None,
            lookup: Arc::new(lookup),
            demand: Rc::new(demand),
            holders: self.holders.clone(),
            versioned,
            grace_ms,
        }
    }

    pub(super) fn enable_lookup(&self) -> Lookup<K, V> {
        (self.demand)(UpstreamRequirement::Lookup);
        self.changes
            .app
            .builder()
            .disable_upstream_caches(self.changes.node);
        self.lookup.clone()
    }
}

type View<K, V, W> = Arc<dyn Fn(&K, V, &RecordContext) -> Flow<Option<W>> + Send + Sync>;
