//! Buffering operators: suppression of table changes, and reordering of streams by timestamp.

use std::sync::Arc;
use std::time::Duration;

use super::outlet::Outlet;
use super::rows::TypedStore;
use super::stream::Stream;
use super::table::{Change, Table, UpstreamRequirement};
use crate::buffer::KeyRange;
use crate::codec::Data;
use crate::context::{Cx, Flow, MAX_ROWS_PER_STEP};
use crate::description::{Register, StoreKind, StreamClock};
use crate::error::StreamsError;
use crate::format::Windowed;
use crate::layout::{INDEX, leading_time, malformed, prefix_range, time_range};
use crate::plan::BufferingHook;
use crate::stores::{self, BufferedChange, Cursor, buffered_key};
use crate::time::millis;

/// The limits of a suppression buffer. They are optional, because its rows are in a state store.
#[doc(alias = "BufferConfig")]
#[derive(Clone, Copy, Debug)]
pub struct Buffer {
    rows: i64,
    bytes: i64,
    emits_early: bool,
    idle_ms: Option<i64>,
}

impl Buffer {
    /// A buffer without limits.
    pub const fn unbounded() -> Buffer {
        Buffer {
            rows: i64::MAX,
            bytes: i64::MAX,
            emits_early: false,
            idle_ms: None,
        }
    }

    /// Limits the keys per task. Exceeding the limit stops the application.
    pub fn max_records(self, records: u64) -> Buffer {
        Buffer {
            rows: records.try_into().unwrap_or(i64::MAX),
            ..self
        }
    }

    /// Limits the bytes per task. Exceeding the limit stops the application.
    pub fn max_bytes(self, bytes: u64) -> Buffer {
        Buffer {
            bytes: bytes.try_into().unwrap_or(i64::MAX),
            ..self
        }
    }

    /// Makes a full buffer emit its oldest rows instead of stopping the application.
    pub const fn emit_early_when_full(self) -> Buffer {
        Buffer {
            emits_early: true,
            ..self
        }
    }

    /// After the task has been idle with no lag for `idle`, advances the buffer by wall-clock time
    /// until it is empty. Windows have [a separate setting](crate::TimeWindows::close_after_idle).
    pub const fn release_after_idle(self, idle: Duration) -> Buffer {
        Buffer {
            idle_ms: Some(millis(idle)),
            ..self
        }
    }
}

struct Suppression<K, V> {
    rows: TypedStore<K, V>,
    buffer: Buffer,
    clock: StreamClock,
    wait_ms: i64,
    /// How much earlier Java emits: it releases sliding windows and sessions while still open.
    early_ms: i64,
    is_final: bool,
    out: Outlet<K, Change<V>>,
}

impl<K: Data, V: Data> Suppression<K, V> {
    /// Buffers a change, and emits what is due. A key that is already buffered keeps its time and
    /// prior value; otherwise its time is `since`.
    fn hold(self: &Arc<Self>, cx: &mut Cx, key: &K, change: &Change<V>, since: i64) -> Flow {
        let store = self.rows.store;
        let Some(key) = self.rows.key_bytes(key)? else {
            return cx.drop_null();
        };

        cx.observe(self.clock, cx.record.timestamp);
        let old = self.rows.value_bytes(change.old.as_ref())?;
        let new = self.rows.value_bytes(change.new.as_ref())?;
        let was = cx.get(store, &buffered_key(&key))?;
        let held = was.as_deref().map(BufferedChange::parse).transpose()?;
        let (prior, time) = held
            .as_ref()
            .map_or((old.as_deref(), since), |held| (held.prior, held.time));
        let row = BufferedChange {
            record: cx.record.clone(),
            prior,
            old: old.as_deref(),
            new: new.as_deref(),
            time,
        };
        stores::update_buffer_totals(cx, store, &key, held.as_ref(), Some(&row))?;
        cx.write(store, &buffered_key(&key), was.clone(), Some(row.stored()))?;
        self.release(cx)
    }

    fn is_over_limit(&self, cx: &mut Cx) -> Flow<bool> {
        if (self.buffer.rows, self.buffer.bytes) == (i64::MAX, i64::MAX) {
            return Ok(false);
        }
        let (rows, bytes) = stores::buffered_totals(cx, self.rows.store)?;
        Ok(rows > self.buffer.rows || bytes > self.buffer.bytes)
    }

    /// Emits the rows that are due, and evicts the oldest while the buffer is over its limit.
    fn release(self: &Arc<Self>, cx: &mut Cx) -> Flow {
        let store = self.rows.store;
        let oldest = cx.description.stores[self.rows.store].oldest;
        let due = cx.state.register(self.clock.time) - self.wait_ms
            + if cx.settings.compat { self.early_ms } else { 0 };
        if cx.state.register(oldest) > due && !self.is_over_limit(cx)? {
            return Ok(());
        }

        let mut cursor = Cursor::new(
            store,
            time_range(&[INDEX], cx.state.register(oldest), i64::MAX),
            false,
        );

        for _ in 0..MAX_ROWS_PER_STEP {
            let Some((index, _)) = cursor.next(cx)? else {
                cx.state.set(oldest, i64::MAX);
                return Ok(());
            };

            let time = leading_time(&index)?;
            // The key follows the one-byte INDEX prefix and the 8-byte time.
            let key = &index[9..];
            cx.state.set(oldest, time);

            if time > due && !self.is_over_limit(cx)? {
                return Ok(());
            } else if time > due && !self.buffer.emits_early {
                let name = &cx.description.stores[store].name;
                let full = format!(
                    "the suppression buffer {name} is over its limit; raise the limit, or let it \
                     emit early"
                );
                return Err(cx.stop(StreamsError::State(full)).into());
            }

            let was = cx.get(store, &buffered_key(key))?.ok_or_else(malformed)?;
            let row = BufferedChange::parse(&was)?;
            stores::update_buffer_totals(cx, store, key, Some(&row), None)?;
            cx.write(store, &buffered_key(key), Some(was.clone()), None)?;

            // Java bug: if the row changed twice, its old value was never forwarded downstream.
            let old = if cx.settings.compat {
                row.old
            } else {
                row.prior
            };

            if row.new.is_some() || !self.is_final {
                cx.release(row.record, key, row.new, |cx| {
                    let change = Change {
                        new: self.rows.read_value(row.new)?,
                        old: self.rows.read_value(old)?,
                        latest: true,
                    };
                    self.out.emit(cx, self.rows.read_key(key)?, change)
                })?;
            }
        }

        let this = self.clone();
        cx.defer(false, move |cx| this.release(cx));
        Ok(())
    }

    /// Advances time while idle, at most until the newest buffered row is due.
    fn advance(self: &Arc<Self>, cx: &mut Cx, by_ms: i64) -> Flow {
        if stores::buffered_totals(cx, self.rows.store)?.0 == 0 {
            return Ok(());
        }
        let newest = cx
            .page(self.rows.store, &prefix_range(vec![INDEX]), true, 1)?
            .pop()
            .ok_or_else(malformed)?;
        let all_due = leading_time(&newest.0)?.saturating_add(self.wait_ms);
        cx.advance_idle(self.clock, by_ms, all_due);
        self.release(cx)
    }
}

impl<K: Data, V: Data> Table<K, V> {
    /// Buffers each key's updates for `wait` of stream time after the first one, then emits only
    /// the latest. The store is `NAME-store`.
    #[doc(alias = "untilTimeLimit")]
    pub fn suppress(&self, name: &str, wait: Duration, buffer: Buffer) -> Table<K, V> {
        self.suppression(name, buffer, (millis(wait), 0), None)
    }

    /// Holds each row for `wait_ms` after the window end that `end` returns, or without `end`,
    /// after the timestamp of its record.
    fn suppression(
        &self,
        name: &str,
        buffer: Buffer,
        (wait_ms, early_ms): (i64, i64),
        end: Option<fn(&K) -> i64>,
    ) -> Table<K, V> {
        (self.demand)(UpstreamRequirement::Old);
        let changes = self.changes.keyed_child();

        let mut builder = self.changes.app.builder();
        if self.versioned {
            builder.refuse(format!(
                "{name} cannot suppress a versioned table; materialize it without versions first"
            ));
        }

        let formats = (self.changes.key.clone(), self.value.clone());
        let rows = TypedStore::internal(
            &mut builder,
            changes.node,
            &format!("{name}-store"),
            StoreKind::Suppression,
            formats,
        );

        let window_ms = end.map_or(0, |_| rows.key.shape.window_ms());
        builder.nodes[changes.node].delay_ms = wait_ms.saturating_add(window_ms);

        let this = Arc::new(Suppression {
            rows,
            buffer,
            clock: builder.clock(name, "suppression"),
            wait_ms,
            early_ms,
            is_final: end.is_some(),
            out: changes.out.clone(),
        });

        let idle = this.clone();
        let rows = this.rows.clone();
        let parent = self.lookup.clone();
        builder.waiting.push((
            changes.node,
            BufferingHook {
                clock: this.clock,
                first_store: this.rows.store,
                idle_ms: buffer.idle_ms,
                advance: Box::new(move |cx, by_ms| idle.advance(cx, by_ms)),
            },
        ));

        self.changes.out.attach(move |cx, key, change| {
            this.hold(
                cx,
                &key,
                &change,
                end.map_or(cx.record.timestamp, |end| end(&key)),
            )
        });

        let lookup = move |cx: &mut Cx, key: &K, time| {
            let Some(bytes) = rows.key_bytes(key)? else {
                return Ok(None);
            };
            let Some(held) = cx.get(rows.store, &buffered_key(&bytes))? else {
                return parent(cx, key, time);
            };
            Ok(rows
                .read_value(BufferedChange::parse(&held)?.prior)?
                .map(|prior| (prior, -1)))
        };

        let holders = [&self.holders[..], &[changes.node]].concat();
        Table {
            changes,
            lookup: Arc::new(lookup),
            holders,
            ..self.clone()
        }
    }
}

impl<K: Data, V: Data> Table<Windowed<K>, V> {
    /// Holds back each window's changes until it closes, and then emits the last. Directly after an
    /// aggregation, [`when_closed`](crate::WindowedTable::when_closed) does that without a store.
    #[doc(alias = "untilWindowCloses")]
    pub fn suppress_until_closed(&self, name: &str, buffer: Buffer) -> Table<Windowed<K>, V> {
        if buffer.emits_early || buffer.idle_ms.is_some() {
            self.changes.app.builder().refuse(format!(
                "{name} emits only final results, so its buffer cannot release a row early"
            ));
        } else if self.grace_ms.is_none() {
            self.changes.app.builder().refuse(format!(
                "{name} does not know when windows close, because it has no upstream windowed \
                 aggregation"
            ));
        }
        let (grace_ms, end_is_outside) = self.grace_ms.unwrap_or_default();
        let early_ms = i64::from(!end_is_outside);
        self.suppression(
            name,
            buffer,
            (grace_ms + early_ms, early_ms),
            Some(|window| window.end),
        )
    }
}

/// Java's `RocksDBTimeOrderedKeyValueBuffer`. A key is `00 timestamp:8 key sequence:4`.
struct Sorter<K, V> {
    rows: TypedStore<K, V>,
    clock: StreamClock,
    sequence: Register,
    grace_ms: i64,
    out: Outlet<K, V>,
}

impl<K: Data, V: Data> Sorter<K, V> {
    /// Buffers a record until its grace period ends. A late or null one is emitted at once.
    fn hold(self: &Arc<Self>, cx: &mut Cx, key: K, value: V) -> Flow {
        let timestamp = cx.record.timestamp;
        let store = self.rows.store;

        // Like in Java, records with a null key or value do not advance the buffer's time.
        let bytes = self
            .rows
            .key_bytes(&key)?
            .zip(self.rows.value_bytes(Some(&value))?);

        let Some((bytes, new)) =
            bytes.filter(|_| timestamp >= cx.observe(self.clock, timestamp) - self.grace_ms)
        else {
            return self.out.emit(cx, key, value);
        };

        // Probe for a sequence number that no stored row has.
        let row = loop {
            let sequence = cx
                .state
                .raise(self.sequence, cx.state.register(self.sequence) + 1)
                as i32
                & i32::MAX;
            let row = [
                &[0],
                &timestamp.to_be_bytes()[..],
                &bytes,
                &sequence.to_be_bytes(),
            ]
            .concat();
            if cx.get(store, &row)?.is_none() {
                break row;
            }
        };

        let held = BufferedChange {
            record: cx.record.clone(),
            prior: None,
            old: None,
            new: Some(&new),
            time: 0,
        };
        cx.write(store, &row, None, Some(held.stored()))?;
        cx.state
            .lower(cx.description.stores[store].oldest, timestamp);
        self.release(cx)
    }

    /// Emits the records that are at least `grace_ms` behind stream time.
    fn release(self: &Arc<Self>, cx: &mut Cx) -> Flow {
        let oldest = cx.description.stores[self.rows.store].oldest;
        let first = cx.state.register(oldest).max(0);
        let due = cx.state.register(self.clock.time) - self.grace_ms;
        if first > due {
            return Ok(());
        }
        cx.state.set(oldest, due.saturating_add(1));
        let at = |time: i64| [&[0], &time.to_be_bytes()[..]].concat();
        self.emit_range(
            cx,
            KeyRange {
                from: at(first),
                to: prefix_range(at(due)).to,
            },
        )
    }

    /// Emits and deletes one batch of the buffered records in `span`, and defers the rest.
    fn emit_range(self: &Arc<Self>, cx: &mut Cx, span: KeyRange) -> Flow {
        let (page, rest) = stores::read_batch(cx, self.rows.store, span)?;
        for (row, stored) in page {
            let held = BufferedChange::parse(&stored)?;
            // The row key is `0:1 timestamp:8 key sequence:4`.
            let key = row
                .get(9..row.len().saturating_sub(4))
                .ok_or_else(malformed)?;
            cx.write(self.rows.store, &row, Some(stored.clone()), None)?;
            cx.release(held.record, key, held.new, |cx| {
                self.out.emit(
                    cx,
                    self.rows.read_key(key)?,
                    self.rows.read_value(held.new)?.ok_or_else(malformed)?,
                )
            })?;
        }

        if let Some(rest) = rest {
            let this = self.clone();
            cx.defer(false, move |cx| this.emit_range(cx, rest));
        }

        Ok(())
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Holds each record until stream time is `grace` past it, and emits in timestamp order. Use it
    /// before a versioned table join to wait for late table updates. Records later than `grace`, or
    /// with a null key or value, are forwarded immediately. The store is `NAME-Buffer`.
    #[doc(alias = "withGracePeriod")]
    pub fn in_order(&self, name: &str, grace: Duration) -> Stream<K, V> {
        let input = self.repartition_if_needed(name);
        let sorted = Stream {
            value: input.value.clone(),
            ..input.keyed_child()
        };
        let mut builder = self.app.builder();
        let formats = (input.key.clone(), input.value.clone());

        let this = Arc::new(Sorter {
            rows: TypedStore::internal(
                &mut builder,
                sorted.node,
                &format!("{name}-Buffer"),
                StoreKind::KeyValue,
                formats,
            ),
            clock: builder.clock(name, "order"),
            sequence: builder.durable_register(name, "order sequence", 0),
            grace_ms: millis(grace),
            out: sorted.out.clone(),
        });

        builder.nodes[sorted.node].delay_ms = this.grace_ms;
        let started = this.clone();
        builder.waiting.push((
            sorted.node,
            BufferingHook {
                clock: this.clock,
                first_store: this.rows.store,
                idle_ms: None,
                advance: Box::new(move |cx, _| started.release(cx)),
            },
        ));

        input
            .out
            .attach(move |cx, key, value| this.hold(cx, key, value));
        sorted
    }
}
