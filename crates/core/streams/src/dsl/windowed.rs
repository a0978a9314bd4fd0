//! Window definitions and windowed aggregations.

use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::aggregate::{Aggregator, GroupedStream, infallible};
use super::rows::TypedStore;
use super::stream::Stream;
use super::table::{Change, Table, UpstreamRequirement};
use super::window_store::{InputRecord, Kind, Merge, Windows};
use crate::codec::Data;
use crate::description::StoreKind;
use crate::error::BoxError;
use crate::format::{KeyWindowing, Windowed};
use crate::plan::BufferingHook;
use crate::time::millis;
use crate::topic::{Store, Topic};
use crate::topology::Flag;

/// The maximum number of hopping windows per record.
const MAX_WINDOWS: i64 = 100_000;

#[derive(Clone, Copy, Debug)]
struct WindowOptions {
    kind: Kind,
    grace_ms: i64,
    idle_ms: Option<i64>,
}

/// Windows of a fixed size: [`Tumbling`], [`Hopping`] or [`Sliding`].
#[derive(Clone, Copy, Debug)]
pub struct TimeWindows(WindowOptions);

/// Fixed-size, non-overlapping windows, aligned to the Unix epoch.
#[derive(Debug)]
pub enum Tumbling {}

impl Tumbling {
    /// Windows of this size, which include their start but not their end.
    pub const fn of(size: Duration) -> TimeWindows {
        Hopping::of(size, size)
    }
}

/// Windows that overlap: a new one starts every `advance`.
#[derive(Debug)]
pub enum Hopping {}

impl Hopping {
    /// Windows of this size. `advance` must be from 1 ms up to the size.
    pub const fn of(size: Duration, advance: Duration) -> TimeWindows {
        TimeWindows(WindowOptions {
            kind: Kind::Hopping {
                size: millis(size),
                advance: millis(advance),
            },
            grace_ms: 0,
            idle_ms: None,
        })
    }
}

/// One window for each set of records that are at most `size` apart.
#[doc(alias = "SlidingWindows")]
#[derive(Debug)]
pub enum Sliding {}

impl Sliding {
    /// Windows of this size, which include their start and their end.
    pub const fn of(size: Duration) -> TimeWindows {
        TimeWindows(WindowOptions {
            kind: Kind::Sliding { size: millis(size) },
            grace_ms: 0,
            idle_ms: None,
        })
    }
}

impl TimeWindows {
    /// Keeps a window open until stream time is this far past its end. The default is 0.
    pub const fn grace(self, grace: Duration) -> TimeWindows {
        TimeWindows(WindowOptions {
            grace_ms: millis(grace),
            ..self.0
        })
    }

    /// After the task has been idle with no lag for `idle`, advances stream time by wall-clock time
    /// until all windows close. Later records for those windows count as late.
    pub const fn close_after_idle(self, idle: Duration) -> TimeWindows {
        TimeWindows(WindowOptions {
            idle_ms: Some(millis(idle)),
            ..self.0
        })
    }
}

/// Windows of activity: a session lasts while the records of its key are at most a gap apart.
#[doc(alias = "SessionWindows")]
#[derive(Clone, Copy, Debug)]
pub struct Sessions(WindowOptions);

impl Sessions {
    /// Sessions that end when their key has no record for longer than `gap`.
    pub const fn with_gap(gap: Duration) -> Sessions {
        Sessions(WindowOptions {
            kind: Kind::Sessions { gap: millis(gap) },
            grace_ms: 0,
            idle_ms: None,
        })
    }

    /// Closes a session once stream time passes its end + gap + `grace`. The default is 0.
    pub const fn grace(self, grace: Duration) -> Sessions {
        Sessions(WindowOptions {
            grace_ms: millis(grace),
            ..self.0
        })
    }

    /// See [`TimeWindows::close_after_idle`].
    pub const fn close_after_idle(self, idle: Duration) -> Sessions {
        Sessions(WindowOptions {
            idle_ms: Some(millis(idle)),
            ..self.0
        })
    }
}

#[derive(Clone, Debug)]
struct PendingAggregation<K, V> {
    grouped: GroupedStream<K, V>,
    rules: WindowOptions,
    late: Option<Topic<K, V>>,
}

/// A stream grouped by key and time window, ready for aggregation.
#[doc(alias = "TimeWindowedKStream")]
#[derive(Clone, Debug)]
#[must_use = "windows do nothing until they are aggregated"]
pub struct WindowedStream<K, V>(PendingAggregation<K, V>);

/// A stream grouped by key and session window, ready for aggregation.
#[doc(alias = "SessionWindowedKStream")]
#[derive(Clone, Debug)]
#[must_use = "sessions do nothing until they are aggregated"]
pub struct SessionStream<K, V>(PendingAggregation<K, V>);

/// The result of a windowed aggregation: a [`Table`] that is updated by each record.
#[derive(Clone)]
pub struct WindowedTable<K, V> {
    updates: Table<Windowed<K>, V>,
    finals: Table<Windowed<K>, V>,
    sends_finals: Flag,
}

impl<K, V> Deref for WindowedTable<K, V> {
    type Target = Table<Windowed<K>, V>;

    fn deref(&self) -> &Self::Target {
        &self.updates
    }
}

impl<K: Data, V: Data> WindowedTable<K, V> {
    /// Returns a table that emits only each window's final result, when the window closes.
    #[doc(alias = "onWindowClose", alias = "emitStrategy")]
    pub fn when_closed(&self) -> Table<Windowed<K>, V> {
        self.sends_finals.set();
        self.finals.clone()
    }
}

impl<K: Data, V: Data> GroupedStream<K, V> {
    /// Aggregates each key in windows of a fixed size.
    #[doc(alias = "windowedBy")]
    pub fn window(&self, windows: TimeWindows) -> WindowedStream<K, V> {
        WindowedStream(PendingAggregation {
            grouped: self.clone(),
            rules: windows.0,
            late: None,
        })
    }

    /// Aggregates each key in sessions.
    pub fn sessions(&self, sessions: Sessions) -> SessionStream<K, V> {
        SessionStream(PendingAggregation {
            grouped: self.clone(),
            rules: sessions.0,
            late: None,
        })
    }
}

impl<K: Data, V: Data> WindowedStream<K, V> {
    /// Writes late records, whose windows are all closed, to this topic.
    pub fn late_to(&self, topic: Topic<K, V>) -> WindowedStream<K, V> {
        WindowedStream(PendingAggregation {
            late: Some(topic),
            ..self.0.clone()
        })
    }

    /// Counts the records of each key and window.
    pub fn count(&self, store: impl Into<Store<K, i64>>) -> WindowedTable<K, i64> {
        self.fold(store, 0, |count, _| *count += 1)
    }

    /// Combines each window's values with `add`, starting from the first value.
    pub fn reduce(
        &self,
        store: impl Into<Store<K, V>>,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> WindowedTable<K, V> {
        self.0.aggregate(
            self.0.grouped.with_value_format(store.into()),
            Aggregator::reduce(add),
            None,
        )
    }

    /// Starts each window with `initial`, and adds each value to it.
    #[doc(alias = "aggregate")]
    pub fn fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&mut A, &V) + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        self.try_fold(store, initial, infallible(add))
    }

    /// Like [`fold`](Self::fold), but fallible and with the key. An error changes no window.
    pub fn try_fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&K, &mut A, &V) -> Result<(), BoxError> + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        self.0
            .aggregate(store.into(), Aggregator::fold(initial, add), None)
    }
}

impl<K: Data, V: Data> SessionStream<K, V> {
    /// Writes late records, whose session is closed, to this topic.
    pub fn late_to(&self, topic: Topic<K, V>) -> SessionStream<K, V> {
        SessionStream(PendingAggregation {
            late: Some(topic),
            ..self.0.clone()
        })
    }

    /// Counts the records of each session.
    pub fn count(&self, store: impl Into<Store<K, i64>>) -> WindowedTable<K, i64> {
        self.fold(
            store,
            0,
            |count, _| *count += 1,
            |count, other| *count += other,
        )
    }

    /// Reduces the values of each session. `add` also merges sessions.
    pub fn reduce(
        &self,
        store: impl Into<Store<K, V>>,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> WindowedTable<K, V> {
        let add = Arc::new(add);
        let merge = infallible({
            let add = add.clone();
            move |sum: &mut V, other: &V| add(sum, other)
        });
        let aggregator = Aggregator::reduce(move |sum, value| add(sum, value));
        self.0.aggregate(
            self.0.grouped.with_value_format(store.into()),
            aggregator,
            Some(Box::new(move |key, sum, other| merge(key, sum, &other))),
        )
    }

    /// For each record, starts with `initial`, merges into it each session that the record touches,
    /// oldest first, and adds the value. The merged sessions are deleted from the table.
    #[doc(alias = "aggregate")]
    pub fn fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&mut A, &V) + Send + Sync + 'static,
        merge: impl Fn(&mut A, A) + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        self.try_fold(store, initial, infallible(add), move |_, sum, other| {
            merge(sum, other);
            Ok(())
        })
    }

    /// Like [`fold`](Self::fold), but fallible and with the key. An error changes no session.
    pub fn try_fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&K, &mut A, &V) -> Result<(), BoxError> + Send + Sync + 'static,
        merge: impl Fn(&K, &mut A, A) -> Result<(), BoxError> + Send + Sync + 'static,
    ) -> WindowedTable<K, A> {
        self.0.aggregate(
            store.into(),
            Aggregator::fold(initial, add),
            Some(Box::new(merge)),
        )
    }
}

impl Kind {
    fn problem(self) -> Option<String> {
        match self {
            Kind::Hopping { size: 0, .. } | Kind::Sliding { size: 0 } => {
                Some("a size of at least 1 ms".into())
            }
            Kind::Hopping { size, advance } if advance == 0 || advance > size => {
                Some("an advance from 1 ms up to their size".into())
            }
            Kind::Hopping { size, advance } if size / advance > MAX_WINDOWS => Some(format!(
                "a longer advance, because a record can be in at most {MAX_WINDOWS} of them"
            )),
            _ => None,
        }
    }
}

impl<K: Data, V: Data> PendingAggregation<K, V> {
    fn aggregate<A: Data>(
        &self,
        mut store: Store<K, A>,
        aggregator: Aggregator<K, V, A>,
        merge: Option<Merge<K, A>>,
    ) -> WindowedTable<K, A> {
        let input = self.grouped.input(&store);
        let name = store.name.clone();

        let WindowOptions {
            kind,
            grace_ms,
            idle_ms,
        } = self.rules;
        let (store_kind, shape, grace, retention, slack_ms) = match kind {
            Kind::Hopping { size, .. } => (
                StoreKind::Windows { size_ms: size },
                KeyWindowing::Time(size),
                grace_ms,
                size + grace_ms,
                0,
            ),
            Kind::Sliding { size } => (
                StoreKind::Windows { size_ms: size },
                KeyWindowing::Time(size),
                grace_ms,
                2 * size + grace_ms,
                2,
            ),
            Kind::Sessions { gap } => (
                StoreKind::Sessions,
                KeyWindowing::Session,
                gap + grace_ms,
                gap + grace_ms,
                1,
            ),
        };

        let updates: Stream<Windowed<K>, Change<A>> = input.child();
        let finals = updates.child();
        let late = Stream {
            value: input.value.clone(),
            ..input.keyed_child()
        };
        self.late.iter().for_each(|topic| late.to(topic.clone()));
        store.key = store.key.or(input.key.clone());

        let value = store.value.clone();

        let mut builder = input.app.builder();
        kind.problem()
            .into_iter()
            .for_each(|need| builder.refuse(format!("the windows of {name} need {need}")));

        let this = Arc::new(Windows {
            kind,
            grace,
            rows: TypedStore::new(&mut builder, updates.node, store, store_kind, retention),
            aggregator,
            clock: builder.clock(&name, "time"),
            emitted: builder.named(name.clone(), -1),
            updates: updates.out.clone(),
            finals: finals.out.clone(),
            sends_old: Flag::default(),
            sends_finals: Flag::default(),
        });

        let flushed = this.clone();
        let idle = this.clone();
        let spec = &mut builder.stores[this.rows.store];
        spec.description.slack_ms = slack_ms;
        spec.hooks.forward = Some(Box::new(move |cx, row, old, new| {
            flushed.forward(cx, row, old, new)
        }));
        builder.waiting.push((
            updates.node,
            BufferingHook {
                clock: this.clock,
                first_store: this.rows.store,
                idle_ms,
                advance: Box::new(move |cx, by_ms| idle.advance(cx, by_ms)),
            },
        ));

        builder.nodes[finals.node].delay_ms = grace.saturating_add(shape.window_ms());
        drop(builder);

        let holder = updates.node;
        let table = |changes: Stream<Windowed<K>, Change<A>>, closed: bool| {
            let windows = this.clone();
            let sends_old = this.sends_old.clone();
            Table {
                changes: Stream {
                    key: Some(this.rows.key.clone().shaped(shape)),
                    rekeyed: false,
                    ..changes
                },
                value: value.clone(),
                lookup: Arc::new(move |cx, window, _| windows.look_up(cx, window, closed)),
                demand: Rc::new(move |demand| {
                    if demand != UpstreamRequirement::Lookup {
                        sends_old.set();
                    }
                    true
                }),
                holders: vec![holder],
                versioned: false,
                grace_ms: Some((grace, matches!(kind, Kind::Hopping { .. }))),
            }
        };

        let result = WindowedTable {
            updates: table(updates, false),
            finals: table(finals, true),
            sends_finals: this.sends_finals.clone(),
        };

        let late = late.out;
        input.out.attach(move |cx, key, value| {
            // Like in Java, only sliding windows drop null values.
            let Some(bytes) = this
                .rows
                .key_bytes(&key)?
                .filter(|_| !(matches!(kind, Kind::Sliding { .. }) && value.is_null()))
            else {
                return cx.drop_null();
            };

            let timestamp = cx.record.timestamp;
            cx.observe(this.clock, timestamp);
            let record = InputRecord {
                key: &key,
                bytes: &bytes,
                value: &value,
                timestamp,
                close: this.close_time(cx),
            };

            let is_accepted = match (kind, &merge) {
                (Kind::Hopping { size, advance }, _) => {
                    this.add_to_hopping(cx, &record, size, advance)?
                }
                (Kind::Sessions { gap }, Some(merge)) => {
                    this.add_to_session(cx, &record, gap, merge)?
                }
                (Kind::Sliding { size }, _) if timestamp.saturating_add(size) >= record.close => {
                    this.add_to_sliding(cx, &record, size).map(|()| true)?
                }
                _ => false,
            };

            if !is_accepted {
                cx.drop_late(this.rows.store);
                late.emit(cx, key, value)?;
            }

            // For sliding windows, Java skips emitting final results after an early or late record.
            let skips = cx.settings.compat
                && matches!(kind, Kind::Sliding { size } if timestamp < size || !is_accepted);
            if skips { Ok(()) } else { this.close(cx) }
        });

        result
    }
}
