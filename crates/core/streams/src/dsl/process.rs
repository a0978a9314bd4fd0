//! The processor API: user-defined operators with state stores and timers.

use std::ops::{Deref, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::protocol::batch::RecordHeader;

use super::rows::TypedStore;
use super::stream::Stream;
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::description::StoreKind;
use crate::error::{BoxError, StreamsError};
use crate::key_range::{ScanRange, encode_bound};
use crate::layout::TimedKey;
use crate::plan::{BufferingHook, Timer};
use crate::query::inclusive_bounds;
use crate::record::{RecordContext, headers};
use crate::stores::{self, Cursor};
use crate::time::millis;
use crate::topic::Store;
use crate::topology::Topology;

type Forward<'a, K, V> = &'a (dyn Fn(&mut Cx, K, V) -> Flow + Sync);

/// The context passed to processors and timers. `K` and `V` are the forwarded record types.
pub struct ProcessorContext<'a, K, V> {
    cx: &'a mut Cx,
    out: Forward<'a, K, V>,
    /// The first downstream error. It fails the record even if the closure succeeds.
    failed: Option<BoxError>,
}

impl<K: Clone, V: Clone> ProcessorContext<'_, K, V> {
    /// Runs user code with a context, and restores the record's headers afterwards. An error kept
    /// in the context takes precedence over the code's result.
    fn run(
        cx: &mut Cx,
        out: Forward<'_, K, V>,
        work: impl FnOnce(&mut ProcessorContext<'_, K, V>) -> Flow,
    ) -> Flow {
        let headers = cx.record.headers.clone();
        let mut context = ProcessorContext {
            cx,
            out,
            failed: None,
        };
        let result = work(&mut context);
        context.cx.record.headers = headers;
        context.failed.map_or(result, Err)
    }

    /// The source position, timestamp and headers of the current record.
    pub fn record(&self) -> &RecordContext {
        &self.cx.record
    }

    /// The largest timestamp that the task has read, or -1.
    pub fn stream_time(&self) -> i64 {
        self.cx.stream_time
    }

    /// Returns the wall-clock time in epoch milliseconds.
    pub fn clock_time(&self) -> i64 {
        self.cx.now_ms
    }

    /// Sets the headers of the records that this call forwards from now on.
    pub fn set_headers(&mut self, list: Vec<RecordHeader>) {
        self.cx.record.headers = headers(list);
    }

    /// Forwards a record downstream with the current timestamp.
    pub fn forward(&mut self, key: K, value: V) {
        self.forward_at(key, value, self.cx.record.timestamp);
    }

    /// Forwards a record with the given timestamp. A negative one is a processing error.
    pub fn forward_at(&mut self, key: K, value: V, timestamp: i64) {
        if self.failed.is_none() && timestamp < 0 {
            self.failed = Some(
                format!("a processor has forwarded the negative timestamp {timestamp}").into(),
            );
        } else if self.failed.is_none() {
            self.failed = self.cx.at(timestamp, |cx| (self.out)(cx, key, value)).err();
        }
    }
}

impl<K, V> ProcessorContext<'_, K, V> {
    /// Fails the application if the store belongs to other tasks, where writes would be lost.
    fn open(&mut self, store: usize) -> Flow<&mut Cx> {
        let description = &self.cx.description;
        if !description.subtopologies[self.cx.subtopology]
            .stores
            .contains(&store)
        {
            let problem = format!(
                "a processor uses the store {}, which was not passed to its process",
                description.stores[store].name
            );
            return Err(self.cx.stop(StreamsError::Topology(problem)).into());
        }
        Ok(self.cx)
    }
}

/// A processor's key-value store. Each task has its own partition of it.
#[derive(Clone)]
pub struct KeyValueStore<K, V> {
    rows: TypedStore<K, V>,
    node: usize,
}

/// A processor's windowed store, keyed by key and window start. Old windows expire.
#[derive(Clone)]
pub struct WindowStore<K, V>(KeyValueStore<K, V>);

impl Topology {
    /// Adds a store for [`Stream::process`].
    #[doc(alias = "addStateStore")]
    pub fn store<K: Data, V: Data>(&self, store: impl Into<Store<K, V>>) -> KeyValueStore<K, V> {
        self.add_store(store.into(), StoreKind::KeyValue, 0)
    }

    /// Adds a window store for [`Stream::process`]. A window expires once another starts `size`
    /// later, unless [`Store::retention`] is set.
    pub fn window_store<K: Data, V: Data>(
        &self,
        store: impl Into<Store<K, V>>,
        size: Duration,
    ) -> WindowStore<K, V> {
        WindowStore(self.add_store(
            store.into(),
            StoreKind::Windows {
                size_ms: millis(size),
            },
            millis(size).max(1),
        ))
    }

    fn add_store<K: Data, V: Data>(
        &self,
        store: Store<K, V>,
        kind: StoreKind,
        least_ms: i64,
    ) -> KeyValueStore<K, V> {
        let mut builder = self.builder();
        let node = builder.node(&[]);
        KeyValueStore {
            rows: TypedStore::new(&mut builder, node, store, kind, least_ms),
            node,
        }
    }
}

impl<K: Data, V: Data> KeyValueStore<K, V> {
    fn key(&self, key: &K) -> Flow<Vec<u8>> {
        Ok(self
            .rows
            .key_bytes(key)?
            .ok_or("a store cannot have a null key")?)
    }

    /// Returns the key's value, including this task's uncommitted writes.
    pub fn get<A, B>(
        &self,
        cx: &mut ProcessorContext<'_, A, B>,
        key: &K,
    ) -> Result<Option<V>, BoxError> {
        let stored = cx
            .open(self.rows.store)?
            .get(self.rows.store, &self.key(key)?)?;
        Ok(self.rows.read(stored.as_deref())?.map(|row| row.0))
    }

    /// Sets the key's value. A null value deletes the row, and a null key is an error.
    pub fn put<A, B>(
        &self,
        cx: &mut ProcessorContext<'_, A, B>,
        key: &K,
        value: &V,
    ) -> Result<(), BoxError> {
        self.write(cx.open(self.rows.store)?, key, Some(value))
    }

    /// Deletes the key's row, if it has one.
    pub fn delete<A, B>(
        &self,
        cx: &mut ProcessorContext<'_, A, B>,
        key: &K,
    ) -> Result<(), BoxError> {
        self.write(cx.open(self.rows.store)?, key, None)
    }

    fn write(&self, cx: &mut Cx, key: &K, value: Option<&V>) -> Flow {
        let key = self.key(key)?;
        let stored = self.rows.stored(cx.record.timestamp.max(0), value)?;
        let was = cx.get(self.rows.store, &key)?;
        cx.write(self.rows.store, &key, was, stored)?;
        Ok(())
    }

    /// Calls `visit` for each row in a key range until it returns false, in the order of
    /// [`StoreReader::range`](crate::StoreReader::range). It may write the store; whether it then
    /// sees those writes is not defined.
    #[doc(alias = "range", alias = "all")]
    pub fn scan<'a, A, B>(
        &self,
        cx: &mut ProcessorContext<'a, A, B>,
        keys: impl RangeBounds<K>,
        mut visit: impl FnMut(&mut ProcessorContext<'a, A, B>, K, V) -> Result<bool, BoxError>,
    ) -> Result<(), BoxError> {
        let from = encode_bound(keys.start_bound(), |key| self.key(key))?;
        let to = encode_bound(keys.end_bound(), |key| self.key(key))?;
        for ScanRange { span, reverse } in self.rows.key.order.scan_ranges(from, to, false) {
            let mut cursor = Cursor::new(self.rows.store, span, reverse);
            while let Some((key, stored)) = cursor.next(cx.open(self.rows.store)?)? {
                if let Some((value, _)) = self.rows.read(Some(&stored))?
                    && !visit(cx, self.rows.read_key(&key)?, value)?
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

impl<K: Data, V: Data> WindowStore<K, V> {
    /// Returns the (start, value) of the key's windows starting in the range, oldest first.
    pub fn fetch<A, B>(
        &self,
        cx: &mut ProcessorContext<'_, A, B>,
        key: &K,
        starts: impl RangeBounds<i64>,
    ) -> Result<Vec<(i64, V)>, BoxError> {
        let rows = &self.0.rows;
        let (first, last) = inclusive_bounds(&starts);
        let mut found = Vec::new();
        let cx = cx.open(rows.store)?;
        let mut cursor = Cursor::new(
            rows.store,
            stores::timed_rows(cx, rows.store, &self.0.key(key)?, first, last),
            false,
        );
        while let Some((row, stored)) = cursor.next(cx)? {
            let start = TimedKey::parse(&row)?.time;
            found.extend(rows.read(Some(&stored))?.map(|(value, _)| (start, value)));
        }
        Ok(found)
    }

    /// Writes a window, unless it has expired already.
    pub fn put<A, B>(
        &self,
        cx: &mut ProcessorContext<'_, A, B>,
        key: &K,
        start: i64,
        value: &V,
    ) -> Result<(), BoxError> {
        self.write(cx.open(self.0.rows.store)?, key, start, Some(value))
    }

    /// Deletes the key's window with this start, if it has one.
    pub fn delete<A, B>(
        &self,
        cx: &mut ProcessorContext<'_, A, B>,
        key: &K,
        start: i64,
    ) -> Result<(), BoxError> {
        self.write(cx.open(self.0.rows.store)?, key, start, None)
    }

    fn write(&self, cx: &mut Cx, key: &K, start: i64, value: Option<&V>) -> Flow {
        let store = self.0.rows.store;
        let key = self.0.key(key)?;
        let stored = self.0.rows.stored(cx.record.timestamp.max(0), value)?;
        let row = TimedKey {
            key: &key[..],
            time: start,
            extra: 0,
        };
        let was = cx.get(store, &row.row())?;
        stores::write_timed(cx, store, &row, was, stored)?;
        Ok(stores::expire(cx, store)?)
    }
}

mod sealed {
    pub trait Nodes {
        fn nodes(&self) -> Vec<usize>;
    }
}

/// The stores of a processor: one store, a tuple of up to four, or `()`.
pub trait Stores: sealed::Nodes + Clone + Send + Sync + 'static {}

impl<T: sealed::Nodes + Clone + Send + Sync + 'static> Stores for T {}

impl<K, V> sealed::Nodes for KeyValueStore<K, V> {
    fn nodes(&self) -> Vec<usize> {
        vec![self.node]
    }
}

impl<K, V> sealed::Nodes for WindowStore<K, V> {
    fn nodes(&self) -> Vec<usize> {
        self.0.nodes()
    }
}

macro_rules! tuples {
    ($(($($name:ident $at:tt),*))*) => {$(
        impl<$($name: sealed::Nodes),*> sealed::Nodes for ($($name,)*) {
            fn nodes(&self) -> Vec<usize> {
                <[Vec<usize>]>::concat::<usize>(&[$(self.$at.nodes()),*])
            }
        }
    )*};
}

tuples!(() (A 0, B 1) (A 0, B 1, C 2) (A 0, B 1, C 2, D 3));

/// A processor's output [`Stream`], to which timers can be attached.
pub struct Processed<S, K, V> {
    stream: Stream<K, V>,
    name: String,
    stores: S,
    timers: usize,
}

impl<S, K, V> Deref for Processed<S, K, V> {
    type Target = Stream<K, V>;

    fn deref(&self) -> &Stream<K, V> {
        &self.stream
    }
}

impl<K: Clone + 'static, V: Clone + 'static> Stream<K, V> {
    /// Lets a closure forward any records, with any keys, timestamps and headers.
    #[doc(alias = "flatMap")]
    pub fn transform<L: Clone + 'static, W: Clone + 'static>(
        &self,
        work: impl Fn(&mut ProcessorContext<'_, L, W>, K, V) -> Result<(), BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Stream<L, W> {
        self.feed(self.child(), move |cx, key, value, out| {
            ProcessorContext::run(cx, &|cx, key, value| out.emit(cx, key, value), |cx| {
                work(cx, key, value)
            })
        })
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Like [`transform`](Self::transform), with stores and timers. If it has stores and the key
    /// has changed, the stream goes through `APP-NAME-repartition` first. If the closure fails, its
    /// writes and what it has forwarded are undone.
    #[doc(alias = "Processor")]
    pub fn process<S: Stores, L: Clone + 'static, W: Clone + 'static>(
        &self,
        name: &str,
        stores: &S,
        work: impl Fn(&mut ProcessorContext<'_, L, W>, &S, K, V) -> Result<(), BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Processed<S, L, W> {
        let given = stores.clone();
        self.with_stores(name, stores, |input| {
            input.transform(move |cx, key, value| work(cx, &given, key, value))
        })
    }

    /// Like [`process`](Self::process), but the results keep the record's key, so no later operator
    /// needs to repartition them. The closure forwards with `cx.forward((), value)`. A timer names
    /// its keys, and must forward only those that its task has seen.
    #[doc(alias = "processValues", alias = "FixedKeyProcessor")]
    pub fn process_values<S: Stores, W: Clone + 'static>(
        &self,
        name: &str,
        stores: &S,
        work: impl Fn(&mut ProcessorContext<'_, (), W>, &S, &K, V) -> Result<(), BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Processed<S, K, W> {
        let given = stores.clone();
        self.with_stores(name, stores, |input| {
            input.feed(input.keyed_child(), move |cx, key, value, out| {
                ProcessorContext::run(
                    cx,
                    &|cx, (), value| out.emit(cx, key.clone(), value),
                    |cx| work(cx, &given, &key, value),
                )
            })
        })
    }

    /// Adds an operator to the sub-topology that owns its stores.
    fn with_stores<S: Stores, L, W>(
        &self,
        name: &str,
        stores: &S,
        add: impl FnOnce(&Stream<K, V>) -> Stream<L, W>,
    ) -> Processed<S, L, W> {
        let nodes = stores.nodes();
        let stream = add(&if nodes.is_empty() {
            self.clone()
        } else {
            self.repartition_if_needed(name)
        });
        nodes
            .into_iter()
            .for_each(|node| self.app.builder().link(node, stream.node));
        Processed {
            stream,
            name: name.to_owned(),
            stores: stores.clone(),
            timers: 0,
        }
    }
}

impl<S: Stores, K: Clone + 'static, V: Clone + 'static> Processed<S, K, V> {
    /// Calls `work` in each task with its stream time: after the first record, and then whenever
    /// that time reaches a multiple of `interval`. Missed intervals are skipped.
    #[doc(alias = "schedule", alias = "punctuate")]
    pub fn every(
        self,
        interval: Duration,
        work: impl Fn(&mut ProcessorContext<'_, K, V>, &S, i64) -> Result<(), BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        self.timer(false, interval, Arc::new(work))
    }

    /// Calls `work` in each task every `interval` of wall-clock time, even without records.
    pub fn every_by_clock(
        self,
        interval: Duration,
        work: impl Fn(&mut ProcessorContext<'_, K, V>, &S, i64) -> Result<(), BoxError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        self.timer(true, interval, Arc::new(work))
    }

    /// Adds a timer that follows the wall clock if `by_clock`, and otherwise stream time.
    fn timer(self, by_clock: bool, interval: Duration, work: TimerWork<S, K, V>) -> Self {
        let mut builder = self.stream.app.builder();
        let interval_ms = millis(interval);
        if interval_ms == 0 {
            builder.refuse(format!(
                "a timer of {} needs an interval of at least 1 ms",
                self.name
            ));
        }

        // The interval is part of the timer's identity, so changing it resets the schedule.
        let role = format!("timer {} {by_clock} {interval_ms}", self.timers);
        let next = builder.durable_register(&self.name, &role, if by_clock { -1 } else { 0 });

        let clock = builder.clock(&self.name, &format!("{role} time"));
        if !by_clock {
            let hook = BufferingHook {
                clock,
                first_store: builder.stores.len(),
                idle_ms: None,
                // The task fires the timers whenever it has raised a clock.
                advance: Box::new(|_, _| Ok(())),
            };
            builder.waiting.push((self.stream.node, hook));
        }

        let out = self.stream.out.clone();
        let stores = self.stores.clone();
        let fire = Box::new(move |cx: &mut Cx, time| {
            ProcessorContext::run(cx, &|cx, key, value| out.emit(cx, key, value), |cx| {
                work(cx, &stores, time)
            })
        });

        builder.timers.push((
            self.stream.node,
            Timer {
                by_clock,
                interval_ms,
                next,
                clock,
                fire,
            },
        ));

        drop(builder);
        Processed {
            timers: self.timers + 1,
            ..self
        }
    }
}

type TimerWork<S, K, V> =
    Arc<dyn Fn(&mut ProcessorContext<'_, K, V>, &S, i64) -> Flow + Send + Sync>;
