//! The store, stream time and final results of windowed aggregations, and the logic of tumbling,
//! hopping and session windows.

use std::sync::Arc;

use super::aggregate::Aggregator;
use super::outlet::Outlet;
use super::rows::TypedStore;
use super::table::{Change, non_null};
use crate::buffer::KeyRange;
use crate::byte_store::Blob;
use crate::codec::Data;
use crate::context::{Cx, Flow, MAX_ROWS_PER_STEP};
use crate::description::{Register, StreamClock};
use crate::format::Windowed;
use crate::layout::{INDEX, TimedKey, leading_time, prefix_range, split_timestamp, time_range};
use crate::stores::{self, Cursor};
use crate::topology::Flag;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Hopping { size: i64, advance: i64 },
    Sliding { size: i64 },
    Sessions { gap: i64 },
}

pub(super) type Merge<K, A> = Box<dyn Fn(&K, &mut A, A) -> Flow + Send + Sync>;

pub(super) struct Windows<K, V, A> {
    pub kind: Kind,
    /// The grace period, which for sessions includes the inactivity gap.
    pub grace: i64,
    pub rows: TypedStore<K, A>,
    pub aggregator: Aggregator<K, V, A>,
    pub clock: StreamClock,
    /// The close time up to which final results have been emitted, or -1.
    pub emitted: Register,
    pub updates: Outlet<Windowed<K>, Change<A>>,
    pub finals: Outlet<Windowed<K>, Change<A>>,
    pub sends_old: Flag,
    pub sends_finals: Flag,
}

pub(super) struct InputRecord<'a, K, V> {
    pub key: &'a K,
    pub bytes: &'a [u8],
    pub value: &'a V,
    pub timestamp: i64,
    /// Windows that end before this are closed.
    pub close: i64,
}

impl<K: Data, V: Data, A: Data> Windows<K, V, A> {
    pub(super) fn close_time(&self, cx: &Cx) -> i64 {
        // Offsets committed by Java do not include the operator's stream time.
        let emitted = Some(cx.state.register(self.emitted)).filter(|emitted| *emitted >= 0);
        (cx.state.register(self.clock.time) - self.grace).max(emitted.unwrap_or(i64::MIN))
    }

    pub(super) fn window<B>(&self, key: K, row: &TimedKey<B>) -> Windowed<K> {
        match self.kind {
            Kind::Hopping { size, .. } | Kind::Sliding { size } => {
                Windowed::new(key, row.time, row.time.saturating_add(size))
            }
            Kind::Sessions { .. } => Windowed::new(key, row.extra, row.time),
        }
    }

    /// Returns a window result's timestamp. For a session, that is the session's end.
    pub(super) fn timestamp<B>(&self, row: &TimedKey<B>, stored: i64) -> i64 {
        if matches!(self.kind, Kind::Sessions { .. }) {
            row.time
        } else {
            stored
        }
    }

    /// Writes a window and forwards the change. `was` is the previously stored row.
    pub(super) fn put(
        &self,
        cx: &mut Cx,
        key: &K,
        row: TimedKey<&[u8]>,
        was: Option<Blob>,
        change: Change<A>,
        timestamp: i64,
    ) -> Flow {
        let stored = self.rows.stored(timestamp, change.new.as_ref())?;
        if !stores::write_timed(cx, self.rows.store, &row, was, stored)? {
            return Ok(());
        }
        cx.at(self.timestamp(&row, timestamp), |cx| {
            self.updates
                .emit(cx, self.window(key.clone(), &row), change)
        })
    }

    /// Aggregates the record into `base`: the window's current row, or the seed for a new one.
    pub(super) fn add(
        &self,
        cx: &mut Cx,
        record: &InputRecord<'_, K, V>,
        start: i64,
        was: Option<Blob>,
        base: Option<(A, i64)>,
    ) -> Flow {
        let (sum, timestamp) = base.unzip();
        let compat = cx.settings.compat;
        let old = if self.sends_old.is_set() {
            self.aggregator
                .old(sum.as_ref().filter(|_| compat || was.is_some()), compat)
        } else {
            None
        };
        let change = Change {
            new: non_null((self.aggregator.add)(record.key, sum, record.value)?),
            old,
            latest: true,
        };
        let row = TimedKey {
            key: record.bytes,
            time: start,
            extra: 0,
        };

        self.put(
            cx,
            record.key,
            row,
            was,
            change,
            record.timestamp.max(timestamp.unwrap_or(0)),
        )
    }

    /// Adds the record to each of its open windows. Returns false if they are all closed.
    pub(super) fn add_to_hopping(
        &self,
        cx: &mut Cx,
        record: &InputRecord<'_, K, V>,
        size: i64,
        advance: i64,
    ) -> Flow<bool> {
        let earliest = record
            .timestamp
            .max(record.close)
            .saturating_sub(size)
            .saturating_add(advance)
            .max(0);
        let first = earliest - earliest % advance;
        let mut was_added = false;

        for start in std::iter::successors(Some(first), |start| start.checked_add(advance))
            .take_while(|start| *start <= record.timestamp)
        {
            let was = cx.get(
                self.rows.store,
                &TimedKey {
                    key: record.bytes,
                    time: start,
                    extra: 0,
                }
                .row(),
            )?;
            let base = self.rows.read(was.as_deref())?;
            self.add(cx, record, start, was, base)?;
            was_added = true;
        }

        Ok(was_added)
    }

    /// Returns false if the session that the record would be part of is closed.
    pub(super) fn add_to_session(
        &self,
        cx: &mut Cx,
        record: &InputRecord<'_, K, V>,
        gap: i64,
        merge: &Merge<K, A>,
    ) -> Flow<bool> {
        let store = self.rows.store;
        let time = record.timestamp;
        let compat = cx.settings.compat;

        // A session whose final result was emitted must not be merged into another.
        let first_end = (time - gap).max(if compat {
            0
        } else {
            cx.state.register(self.emitted)
        });
        let mut cursor = Cursor::new(
            store,
            stores::timed_rows(cx, store, record.bytes, first_end, i64::MAX),
            false,
        );
        let mut start = time;
        let mut end = time;
        let mut sum = self.aggregator.initial.clone();
        let mut merged = Vec::new();

        // Merge the sessions within `gap` of the record. In their keys, `extra` is the start and
        // `time` the end.
        while let Some((row, stored)) = cursor.next(cx)? {
            let row = TimedKey::parse(&row)?;
            if row.extra > time.saturating_add(gap) {
                // Sessions can overlap only in Java-compatible mode, which expires some too early.
                if compat { continue } else { break }
            }

            let Some((part, _)) = self.rows.read(Some(&stored))? else {
                continue;
            };
            let old = self.sends_old.is_set().then(|| part.clone());

            match &mut sum {
                Some(sum) => merge(record.key, sum, part)?,
                None => sum = Some(part),
            }

            start = start.min(row.extra);
            end = end.max(row.time);

            merged.push((
                TimedKey {
                    key: record.bytes,
                    time: row.time,
                    extra: row.extra,
                },
                stored,
                old,
            ));
        }

        if end < record.close {
            return Ok(false);
        }

        // A session of just this timestamp keeps its key, so update it instead of deleting it.
        let (was, old) = if (start, end) == (time, time) {
            merged.pop().map(|(_, was, old)| (was, old)).unzip()
        } else {
            (None, None)
        };

        // Java forwards the results of sessions without the record's headers.
        let headers = cx.record.headers.take();

        for (row, stored, old) in merged {
            self.put(
                cx,
                record.key,
                row,
                Some(stored),
                Change {
                    new: None,
                    old,
                    latest: true,
                },
                time,
            )?;
        }

        let new = non_null((self.aggregator.add)(record.key, sum, record.value)?);
        let change = Change {
            new,
            old: old.flatten().filter(|_| !compat),
            latest: true,
        };

        self.put(
            cx,
            record.key,
            TimedKey {
                key: record.bytes,
                time: end,
                extra: start,
            },
            was,
            change,
            time,
        )?;

        cx.record.headers = headers;
        Ok(true)
    }

    /// Returns the highest key timestamp among the windows that are closed at time `close`.
    pub(super) fn last_closed(&self, close: i64) -> i64 {
        match self.kind {
            Kind::Hopping { size, .. } => close - size,
            Kind::Sliding { size } => close - size - 1,
            Kind::Sessions { .. } => close - 1,
        }
    }

    /// Emits the final results that are due, and only then lets windows expire.
    pub(super) fn close(self: &Arc<Self>, cx: &mut Cx) -> Flow {
        let close = self.close_time(cx);
        let emitted = cx.state.register(self.emitted);
        let first = if emitted < 0 {
            0
        } else {
            self.last_closed(emitted) + 1
        };
        let last = self.last_closed(close);
        let has_starts = match self.kind {
            Kind::Hopping { advance, .. } => {
                (first - 1).div_euclid(advance) < last.div_euclid(advance)
            }
            _ => first <= last,
        };

        if self.sends_finals.is_set() && has_starts {
            cx.state.raise(self.emitted, close);
            let first = match (stores::expiry_cutoff(cx, self.rows.store), self.kind) {
                (expired, _) if cx.settings.compat_in_memory => {
                    first.max(expired.saturating_add(1))
                }
                (_, Kind::Sessions { .. }) => first,
                (expired, _) if cx.settings.compat => first.max(expired),
                _ => first,
            };
            self.emit_finals(cx, time_range(&[INDEX], first, last))?;
        }

        Ok(stores::expire(cx, self.rows.store)?)
    }

    /// Emits one batch of the windows whose index entries are in `span`, and defers the rest.
    fn emit_finals(self: &Arc<Self>, cx: &mut Cx, span: KeyRange) -> Flow {
        let (page, rest) = stores::read_batch(cx, self.rows.store, span)?;
        for (index, _) in page {
            let row = TimedKey::parse(&index)?;
            let Some(stored) = cx.get(self.rows.store, &row.row())? else {
                continue;
            };

            let (timestamp, bytes) = split_timestamp(&stored)?;
            cx.release(
                cx.record_at(self.timestamp(&row, timestamp)),
                &row.key,
                Some(bytes),
                |cx| {
                    let change = Change {
                        new: self.rows.read_value(Some(bytes))?,
                        old: None,
                        latest: true,
                    };
                    self.finals
                        .emit(cx, self.window(self.rows.read_key(&row.key)?, &row), change)
                },
            )?;
        }

        if let Some(rest) = rest {
            let this = self.clone();
            cx.defer(true, move |cx| this.emit_finals(cx, rest));
        }

        Ok(())
    }

    /// Recovers stream time from the newest window if the offsets lack it, as after a reset, so
    /// that closed windows do not emit their final results again.
    fn recover_time(&self, cx: &mut Cx) -> Flow {
        if cx.knows_times || cx.settings.compat || !self.sends_finals.is_set() {
            return Ok(());
        }
        let Some((index, _)) = cx
            .page(self.rows.store, &prefix_range(vec![INDEX]), true, 1)?
            .pop()
        else {
            return Ok(());
        };
        let newest = leading_time(&index)?;
        cx.stream_time = cx.stream_time.max(newest);
        cx.state.raise(self.clock.time, newest);
        cx.state.raise(self.emitted, newest - self.grace);
        Ok(())
    }

    /// Closes windows after a barrier has raised stream time. If there are many final results, it
    /// takes back a part of that rise: a commit waits for them, and its transaction could time out.
    fn close_in_steps(self: &Arc<Self>, cx: &mut Cx) -> Flow {
        if !cx.holds_time() {
            return Ok(());
        }

        if self.sends_finals.is_set() {
            let first = self.last_closed(cx.state.register(self.emitted)) + 1;
            let due = time_range(&[INDEX], first, self.last_closed(self.close_time(cx)));
            let page = cx.page(self.rows.store, &due, false, MAX_ROWS_PER_STEP)?;
            if let Some((index, _)) = page.get(MAX_ROWS_PER_STEP - 1) {
                let closes_at = leading_time(index)? + self.grace - self.last_closed(0);
                cx.state.lower(self.clock.time, closes_at);
            }
        }

        self.close(cx)
    }

    /// Advances stream time while idle, at most until the last open window closes.
    pub(super) fn advance(self: &Arc<Self>, cx: &mut Cx, by_ms: i64) -> Flow {
        let newest = cx
            .state
            .register(cx.description.stores[self.rows.store].time);
        if by_ms == 0 {
            self.recover_time(cx)?;
            return self.close_in_steps(cx);
        } else if newest < 0 {
            return Ok(());
        }
        let all_closed = newest.saturating_add(self.grace - self.last_closed(0));
        cx.advance_idle(self.clock, by_ms, all_closed);
        self.close(cx)
    }

    /// Looks up a window for a join. With `closed`, only finalized windows are visible.
    pub(super) fn look_up(
        &self,
        cx: &mut Cx,
        window: &Windowed<K>,
        closed: bool,
    ) -> Flow<Option<(A, i64)>> {
        let Some(key) = self.rows.key_bytes(&window.key)? else {
            return Ok(None);
        };
        let (time, extra) = if matches!(self.kind, Kind::Sessions { .. }) {
            (window.end, window.start)
        } else {
            (window.start, 0)
        };
        if time <= stores::expiry_cutoff(cx, self.rows.store)
            || closed && time > self.last_closed(cx.state.register(self.emitted))
        {
            return Ok(None);
        }
        let row = TimedKey { key, time, extra };
        let stored = cx.get(self.rows.store, &row.row())?;
        Ok(self
            .rows
            .read(stored.as_deref())?
            .map(|(sum, timestamp)| (sum, self.timestamp(&row, timestamp))))
    }

    /// Forwards a change flushed from the cache.
    pub(super) fn forward(
        &self,
        cx: &mut Cx,
        row: &[u8],
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Flow {
        let row = TimedKey::parse(row)?;
        let old = self.rows.read(old.filter(|_| self.sends_old.is_set()))?;
        let (new, timestamp) = self.rows.read(new)?.unzip();
        let key = self.window(self.rows.read_key(&row.key)?, &row);
        let change = Change {
            new,
            old: old.map(|row| row.0),
            latest: true,
        };
        cx.at(
            self.timestamp(&row, timestamp.unwrap_or(cx.record.timestamp)),
            |cx| self.updates.emit(cx, key, change),
        )
    }
}
