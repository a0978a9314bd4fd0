//! Windowed stream-stream joins, as in Java's `KStreamKStreamJoin`.

use std::sync::Arc;
use std::time::Duration;

use super::outlet::Outlet;
use super::rows::TypedStore;
use super::stream::Stream;
use crate::byte_store::Blob;
use crate::codec::Data;
use crate::context::{Cx, Flow, MAX_ROWS_PER_STEP};
use crate::description::{Register, StoreKind, StreamClock};
use crate::layout::{
    FieldReader, TimedKey, leading_time, malformed, prepend_timestamp, put_sized, split_timestamp,
    time_range,
};
use crate::plan::BufferingHook;
use crate::stores::{self, Cursor, unmatched_key};
use crate::time::millis;

/// The join window of a stream-stream join.
#[doc(alias = "JoinWindows")]
#[derive(Clone, Debug)]
pub struct Within {
    before_ms: i64,
    after_ms: i64,
    grace_ms: i64,
    eager: bool,
    until_end: bool,
    idle_ms: Option<i64>,
    store_names: Option<[String; 3]>,
}

impl Within {
    /// Matches records whose timestamps differ by at most `difference`.
    pub const fn of(difference: Duration) -> Within {
        Within::between(difference, difference)
    }

    /// The other stream's record may be up to `before` earlier and `after` later than this
    /// stream's.
    pub const fn between(before: Duration, after: Duration) -> Within {
        Within {
            before_ms: millis(before),
            after_ms: millis(after),
            grace_ms: 0,
            eager: false,
            until_end: false,
            idle_ms: None,
            store_names: None,
        }
    }

    /// Sets the grace period for out-of-order records. The default is 0.
    pub fn grace(self, grace: Duration) -> Within {
        Within {
            grace_ms: millis(grace),
            ..self
        }
    }

    /// Makes a left or outer join emit unmatched records immediately, and again for each later
    /// match, like Java's deprecated `JoinWindows.of`.
    pub fn eager(self) -> Within {
        Within {
            eager: true,
            ..self
        }
    }

    /// Makes the grace period infinite. Unmatched records are emitted only when an application that
    /// runs `until_end` has read everything.
    pub fn until_end(self) -> Within {
        Within {
            until_end: true,
            ..self.grace(Duration::MAX)
        }
    }

    /// After the task has been idle with no lag for `idle`, advances stream time by wall-clock time
    /// until all unmatched records are emitted.
    pub fn close_after_idle(self, idle: Duration) -> Within {
        Within {
            idle_ms: Some(millis(idle)),
            ..self
        }
    }

    /// Names the left, right and outer-join stores, as when migrating an unnamed join from Java.
    pub fn store_names(self, left: &str, right: &str, unmatched: &str) -> Within {
        Within {
            store_names: Some([left, right, unmatched].map(str::to_owned)),
            ..self
        }
    }
}

struct Side<K, V> {
    rows: TypedStore<K, V>,
    is_left: bool,
    /// Whether this side's unmatched records are emitted.
    alone: bool,
    /// How much later a matching record may be.
    ahead_ms: i64,
    sequence: Register,
    /// A lower bound on the timestamps of this side's unmatched records.
    oldest: Register,
}

type Joiner<V, W, R> = Box<dyn Fn(Option<&V>, Option<&W>) -> Option<R> + Send + Sync>;

struct Join<K, V, W, R> {
    left: Side<K, V>,
    right: Side<K, W>,
    join: Joiner<V, W, R>,
    grace_ms: i64,
    until_end: bool,
    unmatched: Option<usize>,
    clock: StreamClock,
    /// Java's `minTime`, which may hold results back long after they are due.
    java_oldest: Register,
    out: Outlet<K, R>,
}

impl<K: Data, V: Data, W: Data, R: Clone + 'static> Join<K, V, W, R> {
    /// Joins a record of the side `this` with the stored records of `other`, then stores it.
    fn arrive<A: Data, B: Data>(
        self: &Arc<Self>,
        cx: &mut Cx,
        (this, other): (&Side<K, A>, &Side<K, B>),
        key: K,
        value: A,
        join: impl Fn(&A, Option<&B>) -> Option<R>,
    ) -> Flow {
        let timestamp = cx.record.timestamp;
        let stream_time = cx.observe(self.clock, timestamp);
        let emit = |cx: &mut Cx, partner: Option<&B>| {
            join(&value, partner).map_or(Ok(()), |result| self.out.emit(cx, key.clone(), result))
        };
        let bytes = this.rows.key_bytes(&key)?;
        let stored = this.rows.stored(timestamp, Some(&value))?;

        // Java emits expired unmatched records only if this record's key and value are non-null.
        if !cx.settings.compat {
            self.release(cx)?;
        }

        match (&bytes, &stored) {
            (None, Some(_)) if this.alone => emit(cx, None)?,
            (None, _) | (_, None) => cx.drop_null()?,
            (Some(bytes), Some(stored)) => {
                if cx.settings.compat && timestamp == stream_time {
                    self.release_as_java(cx, this.ahead_ms)?;
                }

                let last = timestamp.saturating_add(this.ahead_ms);

                // Re-serialize the key: the other side's changelog may use a different schema id.
                let theirs = &other.rows.key_bytes(&key)?.unwrap_or_default();
                let span = stores::timed_rows(
                    cx,
                    other.rows.store,
                    theirs,
                    timestamp - other.ahead_ms,
                    last,
                );

                let mut partners = Cursor::new(other.rows.store, span, false);
                let mut matched = false;
                while let Some((_, partner)) = partners.next(cx)? {
                    let Some((partner, at)) = other.rows.read(Some(&partner))? else {
                        continue;
                    };
                    matched = true;
                    self.forget(cx, &unmatched_key(other.is_left, at, theirs))?;
                    cx.at(timestamp.max(at), |cx| emit(cx, Some(&partner)))?;
                }

                // An unmatched record waits in the store, if there is one and a partner can still
                // arrive. Otherwise it is emitted now.
                match self
                    .unmatched
                    .filter(|_| self.until_end || last >= stream_time)
                {
                    _ if matched || !this.alone => {}
                    None => emit(cx, None)?,
                    Some(store) => {
                        buffer_unmatched(
                            cx,
                            store,
                            &unmatched_key(this.is_left, timestamp, bytes),
                            this.is_left,
                            split_timestamp(stored)?.1,
                        )?;
                        cx.state.lower(this.oldest, timestamp);
                        cx.state.lower(self.java_oldest, timestamp);
                    }
                }
            }
        }

        let Some(bytes) = bytes else { return Ok(()) };

        // Probe for a free sequence number, because Java does not persist its counter.
        let row = loop {
            let sequence = cx
                .state
                .raise(this.sequence, cx.state.register(this.sequence) + 1)
                & i64::from(i32::MAX);
            let row = TimedKey {
                key: &bytes[..],
                time: timestamp,
                extra: sequence,
            };

            if timestamp
                > cx.state
                    .register(cx.description.stores[this.rows.store].time)
                || cx.get(this.rows.store, &row.row())?.is_none()
            {
                break row;
            }
        };
        stores::write_timed(cx, this.rows.store, &row, None, stored)?;
        Ok(stores::expire(cx, this.rows.store)?)
    }

    fn forget(&self, cx: &mut Cx, key: &[u8]) -> Flow {
        if let Some(store) = self.unmatched
            && let Some(was) = cx.get(store, key)?
        {
            cx.write(store, key, Some(was), None)?;
        }
        Ok(())
    }

    /// Emits and deletes the unmatched records in `list`. `key` is `is_left:1 timestamp:8 key`, and
    /// each value also starts with its side.
    fn emit_unmatched(&self, cx: &mut Cx, key: &[u8], list: &[u8]) -> Flow {
        for value in read_list(list)? {
            let is_left = key[0] == 1;
            let bytes = &key[9..];
            let value = value.get(1..).ok_or_else(malformed)?;
            cx.release(cx.record_at(leading_time(key)?), bytes, Some(value), |cx| {
                let (key, result) = if is_left {
                    (
                        self.left.rows.read_key(bytes)?,
                        (self.join)(self.left.rows.read_value(Some(value))?.as_ref(), None),
                    )
                } else {
                    (
                        self.right.rows.read_key(bytes)?,
                        (self.join)(None, self.right.rows.read_value(Some(value))?.as_ref()),
                    )
                };
                result.map_or(Ok(()), |result| self.out.emit(cx, key, result))
            })?;
        }

        self.forget(cx, key)
    }

    /// Returns the latest timestamp whose join window has closed, as `[right, left]`.
    fn due(&self, cx: &Cx) -> [i64; 2] {
        [self.right.ahead_ms, self.left.ahead_ms]
            .map(|ahead_ms| cx.state.register(self.clock.time) - ahead_ms - self.grace_ms - 1)
    }

    /// Emits the unmatched records whose join window has closed.
    fn release(self: &Arc<Self>, cx: &mut Cx) -> Flow {
        let Some(store) = self.unmatched else {
            return Ok(());
        };

        // Sides are indexed by a key's first byte: 0 is right, and 1 is left.
        let (due, oldest) = (self.due(cx), [self.right.oldest, self.left.oldest]);
        if (0..2).all(|side| cx.state.register(oldest[side]) > due[side]) {
            return Ok(());
        }

        let spans = [0, 1].map(|side| (cx.state.register(oldest[side]), due[side]));
        let mut records = Unmatched::new(cx, store, spans)?;
        for _ in 0..MAX_ROWS_PER_STEP {
            let Some((key, list)) = records.next(cx)? else {
                (0..2).for_each(|side| _ = cx.state.raise(oldest[side], due[side] + 1));
                return Ok(());
            };
            cx.state
                .set(oldest[usize::from(key[0])], leading_time(&key)?);
            self.emit_unmatched(cx, &key, &list)?;
        }

        let this = self.clone();
        cx.defer(false, move |cx| this.release(cx));
        Ok(())
    }

    /// Mimics Java, which scans until both sides have an unexpired record (in a left join, to the
    /// end), and then emits nothing until the last scanned record expires.
    fn release_as_java(&self, cx: &mut Cx, ahead_ms: i64) -> Flow {
        let Some(store) = self.unmatched else {
            return Ok(());
        };

        if cx
            .state
            .register(self.java_oldest)
            .wrapping_add(ahead_ms + self.grace_ms)
            >= cx.state.register(self.clock.time)
        {
            return Ok(());
        }

        cx.state.set(self.java_oldest, i64::MAX);
        let due = self.due(cx);
        let mut has_unexpired = [false; 2];
        let mut records = Unmatched::new(cx, store, [(0, i64::MAX); 2])?;

        while let Some((key, list)) = records.next(cx)? {
            let side = usize::from(key[0]);
            let timestamp = leading_time(&key)?;
            cx.state.set(self.java_oldest, timestamp);
            if has_unexpired == [true; 2] {
                break;
            } else if timestamp <= due[side] {
                self.emit_unmatched(cx, &key, &list)?;
                continue;
            }
            has_unexpired[side] = true;
            if has_unexpired == [true; 2] && read_list(&list)?.len() > 1 {
                break;
            }
        }

        Ok(())
    }

    /// Advances time while idle, at most until the last join window closes.
    fn advance(self: &Arc<Self>, cx: &mut Cx, by_ms: i64) -> Flow {
        let newest = [self.left.rows.store, self.right.rows.store]
            .map(|store| cx.state.register(cx.description.stores[store].time));
        let newest = newest[0].max(newest[1]);
        if newest < 0 || by_ms == 0 && cx.settings.compat {
            return Ok(());
        }
        let all_due =
            newest.saturating_add(self.left.ahead_ms.max(self.right.ahead_ms) + self.grace_ms + 1);
        cx.advance_idle(self.clock, by_ms, all_due);
        self.release(cx)
    }
}

/// Merges both sides' unmatched records in timestamp order, right side first on ties.
struct Unmatched([(Cursor, Option<(Blob, Blob)>); 2]);

impl Unmatched {
    fn new(cx: &mut Cx, store: usize, spans: [(i64, i64); 2]) -> Flow<Unmatched> {
        let mut start = |side: u8| -> Flow<_> {
            let (first, last) = spans[usize::from(side)];
            let mut cursor = Cursor::new(store, time_range(&[side], first, last), false);
            let head = cursor.next(cx)?;
            Ok((cursor, head))
        };
        Ok(Unmatched([start(0)?, start(1)?]))
    }

    fn next(&mut self, cx: &mut Cx) -> Flow<Option<(Blob, Blob)>> {
        let side = match (&self.0[0].1, &self.0[1].1) {
            (Some((right, _)), Some((left, _))) => usize::from(left[1..9] < right[1..9]),
            (right, _) => usize::from(right.is_none()),
        };
        let (cursor, head) = &mut self.0[side];
        Ok(std::mem::replace(head, cursor.next(cx)?))
    }
}

/// The flag of Java's `ListSerializer` for length-prefixed entries.
const SIZED_ENTRIES: u8 = 1;

fn read_list(stored: &[u8]) -> Flow<Vec<&[u8]>> {
    let mut fields = FieldReader(split_timestamp(stored)?.1);
    let [SIZED_ENTRIES] = fields.array()? else {
        return Err(malformed().into());
    };
    (0..fields.i32()?)
        .map(|_| Ok(fields.sized()?.ok_or_else(malformed)?))
        .collect()
}

/// Appends a value to the list of its key, timestamp and side.
fn buffer_unmatched(cx: &mut Cx, store: usize, key: &[u8], is_left: bool, value: &[u8]) -> Flow {
    let was = cx.get(store, key)?;
    let mut values = was
        .as_deref()
        .map(read_list)
        .transpose()?
        .unwrap_or_default();
    let value = [&[u8::from(is_left)], value].concat();
    values.push(&value);
    let mut list = [&[SIZED_ENTRIES], &(values.len() as i32).to_be_bytes()[..]].concat();
    values
        .into_iter()
        .for_each(|value| put_sized(&mut list, Some(value)));
    cx.write(
        store,
        key,
        was,
        Some(prepend_timestamp(cx.record.timestamp, &list)),
    )?;
    Ok(())
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Inner-joins two streams on their keys, within a time window. `name` prefixes the join's
    /// stores and repartition topics.
    pub fn join_within<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, W>,
        within: Within,
        join: impl Fn(&V, &W) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.join_streams(
            name,
            other,
            within,
            [false, false],
            Box::new(move |left, right| Some(join(left?, right?))),
        )
    }

    /// Like [`join_within`](Self::join_within), and emits this stream's unmatched records once
    /// stream time passes their window and grace period.
    pub fn left_join_within<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, W>,
        within: Within,
        join: impl Fn(&V, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.join_streams(
            name,
            other,
            within,
            [true, false],
            Box::new(move |left, right| Some(join(left?, right))),
        )
    }

    /// Like [`left_join_within`](Self::left_join_within), but emits both sides' unmatched records.
    pub fn outer_join_within<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, W>,
        within: Within,
        join: impl Fn(Option<&V>, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Stream<K, R> {
        self.join_streams(
            name,
            other,
            within,
            [true, true],
            Box::new(move |left, right| Some(join(left, right))),
        )
    }

    /// Joins two streams. The flags say whether a side's unmatched records are emitted.
    fn join_streams<W: Data, R: Clone + 'static>(
        &self,
        name: &str,
        other: &Stream<K, W>,
        within: Within,
        [keeps_left, keeps_right]: [bool; 2],
        join: Joiner<V, W, R>,
    ) -> Stream<K, R> {
        let Within {
            before_ms,
            after_ms,
            grace_ms,
            eager,
            until_end,
            idle_ms,
            store_names,
        } = within;

        let key = self.key.clone().or(other.key.clone());
        let left = Stream {
            key: key.clone(),
            ..self.clone()
        }
        .repartition_if_needed(&format!("{name}-left"));
        let right = Stream {
            key: key.clone(),
            ..other.clone()
        }
        .repartition_if_needed(&format!("{name}-right"));

        let [left_name, right_name, unmatched_name] = store_names.unwrap_or_else(|| {
            let outer = |is_outer| if is_outer { "outer-" } else { "" };
            let kind = if keeps_right { "outer" } else { "left" };
            [
                format!("{}this", outer(keeps_right)),
                format!("{}other", outer(keeps_left)),
                format!("{kind}-shared"),
            ]
            .map(|part| format!("{name}-{part}-join-store"))
        });

        let mut builder = self.app.builder();
        builder.copartition(left.node, right.node);
        let node = builder.node(&[left.node, right.node]);
        if keeps_left {
            builder.keep_null_keys(node);
        }

        let joined = Stream {
            app: self.app.share(),
            node,
            out: Outlet::new(),
            key: key.clone(),
            value: None,
            rekeyed: false,
        };

        let left_rows = TypedStore::internal(
            &mut builder,
            node,
            &left_name,
            StoreKind::JoinWindows,
            (key.clone(), left.value.clone()),
        );

        let right_rows = TypedStore::internal(
            &mut builder,
            node,
            &right_name,
            StoreKind::JoinWindows,
            (key, right.value.clone()),
        );

        for store in [left_rows.store, right_rows.store] {
            let description = &mut builder.stores[store].description;
            description.retention_ms = before_ms + after_ms + grace_ms;
            description.slack_ms = 1;
        }

        let mut registers = |name: &str| {
            (
                builder.durable_register(name, "sequence", 0),
                builder.volatile_register(0),
            )
        };
        let (left_sequence, left_oldest) = registers(&left_name);
        let (right_sequence, right_oldest) = registers(&right_name);

        let this = Arc::new(Join {
            left: Side {
                rows: left_rows,
                is_left: true,
                alone: keeps_left,
                ahead_ms: after_ms,
                sequence: left_sequence,
                oldest: left_oldest,
            },
            right: Side {
                rows: right_rows,
                is_left: false,
                alone: keeps_right,
                ahead_ms: before_ms,
                sequence: right_sequence,
                oldest: right_oldest,
            },
            join,
            grace_ms,
            until_end,
            unmatched: (keeps_left && !eager)
                .then(|| builder.store(node, &unmatched_name, StoreKind::Unmatched, 0)),
            clock: builder.clock(&left_name, "time"),
            java_oldest: builder.volatile_register(i64::MAX),
            out: joined.out.clone(),
        });

        let idle = this.clone();
        let on_left = this.clone();

        if until_end {
            let ending = this.clone();
            builder
                .endings
                .push((node, Box::new(move |cx, by_ms| ending.advance(cx, by_ms))));
        }

        builder.waiting.push((
            node,
            BufferingHook {
                clock: this.clock,
                first_store: this.left.rows.store,
                idle_ms,
                advance: Box::new(move |cx, by_ms| idle.advance(cx, by_ms)),
            },
        ));

        left.out.attach(move |cx, key, value| {
            on_left.arrive(
                cx,
                (&on_left.left, &on_left.right),
                key,
                value,
                |left, right| (on_left.join)(Some(left), right),
            )
        });

        right.out.attach(move |cx, key, value| {
            this.arrive(cx, (&this.right, &this.left), key, value, |right, left| {
                (this.join)(left, Some(right))
            })
        });
        joined
    }
}
