//! Grouped streams and tables, and their non-windowed aggregations.

use std::sync::Arc;

use super::outlet::{Outlet, Repartition, repartition_name};
use super::rows::require_format;
use super::stream::{Stream, deserialize_error};
use super::table::{Change, Table, TableStore, UpstreamRequirement, non_null};
use crate::codec::Data;
use crate::context::Flow;
use crate::description::StoreKind;
use crate::error::BoxError;
use crate::format::Format;
use crate::layout::{FieldReader, malformed};
use crate::topic::Store;

type Add<K, V, A> = Box<dyn Fn(&K, Option<A>, &V) -> Flow<A> + Send + Sync>;

pub(super) struct Aggregator<K, V, A> {
    /// The initial aggregate. `None` for `reduce`, which starts from the first value.
    pub initial: Option<A>,
    pub add: Add<K, V, A>,
}

impl<K: Data, V: Data, A: Data> Aggregator<K, V, A> {
    pub(super) fn fold(
        initial: A,
        add: impl Fn(&K, &mut A, &V) -> Flow + Send + Sync + 'static,
    ) -> Self {
        let start = initial.clone();
        let add = move |key: &K, sum: Option<A>, value: &V| {
            let mut sum = sum.unwrap_or_else(|| start.clone());
            add(key, &mut sum, value).map(|()| sum)
        };
        Aggregator {
            initial: Some(initial),
            add: Box::new(add),
        }
    }

    /// Returns the old value to forward. With `compat`, reproduces a Java bug: a new row forwards
    /// the initial value, which a downstream aggregation then wrongly subtracts.
    pub(super) fn old(&self, row: Option<&A>, compat: bool) -> Option<A> {
        row.or(self.initial.as_ref().filter(|_| compat))
            .cloned()
            .and_then(non_null)
    }
}

impl<K: Data, V: Data> Aggregator<K, V, V> {
    pub(super) fn reduce(add: impl Fn(&mut V, &V) + Send + Sync + 'static) -> Self {
        let add = move |_: &K, sum: Option<V>, value: &V| {
            let Some(mut sum) = sum else {
                return Ok(value.clone());
            };
            add(&mut sum, value);
            Ok(sum)
        };
        Aggregator {
            initial: None,
            add: Box::new(add),
        }
    }
}

pub(super) fn infallible<K, A, V>(add: impl Fn(&mut A, &V)) -> impl Fn(&K, &mut A, &V) -> Flow {
    move |_, sum, value| {
        add(sum, value);
        Ok(())
    }
}

/// A stream grouped by key, ready for aggregation.
#[doc(alias = "KGroupedStream")]
#[derive(Clone, Debug)]
#[must_use = "a group does nothing until it is aggregated"]
pub struct GroupedStream<K, V> {
    pub(super) stream: Stream<K, V>,
}

/// A value from either of two cogrouped streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Either<L, R> {
    /// A record of the stream on which `cogroup` was called.
    Left(L),
    /// A record of the other stream.
    Right(R),
}

impl<L: Data, R: Data> Data for Either<L, R> {
    fn is_null(&self) -> bool {
        match self {
            Either::Left(value) => value.is_null(),
            Either::Right(value) => value.is_null(),
        }
    }
}

impl<K: Clone + 'static, V: Data> Stream<K, V> {
    /// Groups by a new key. The aggregation repartitions through `APP-STORE-repartition`.
    #[doc(alias = "groupBy")]
    pub fn group_by<L: Data>(
        &self,
        key: impl Fn(&V) -> L + Send + Sync + 'static,
    ) -> GroupedStream<L, V> {
        self.key_by(key).group_by_key()
    }

    /// Groups by the current key. Repartitions only if the key was changed upstream.
    #[doc(alias = "groupByKey")]
    pub fn group_by_key(&self) -> GroupedStream<K, V> {
        GroupedStream {
            stream: self.clone(),
        }
    }
}

impl<K: Data, V: Data> GroupedStream<K, V> {
    /// Names the repartition topic, if one is needed. Defaults to the store's name.
    #[doc(alias = "Grouped")]
    pub fn named(&self, name: &str) -> GroupedStream<K, V> {
        GroupedStream {
            stream: self.stream.repartition_if_needed(name),
        }
    }

    /// Groups this stream's records together with another's, for one aggregation over both. Where
    /// needed, they are repartitioned as `NAME-left` and `NAME-right`.
    pub fn cogroup<W: Data>(
        &self,
        name: &str,
        other: &GroupedStream<K, W>,
    ) -> GroupedStream<K, Either<V, W>> {
        let left = self
            .stream
            .repartition_if_needed(&format!("{name}-left"))
            .map(Either::Left);
        let right = other
            .stream
            .repartition_if_needed(&format!("{name}-right"))
            .map(Either::Right);
        left.app.builder().copartition(left.node, right.node);
        left.merge(&right).group_by_key()
    }

    /// Counts the records of each key. Null keys and values are dropped.
    pub fn count(&self, store: impl Into<Store<K, i64>>) -> Table<K, i64> {
        self.fold(store, 0, |count, _| *count += 1)
    }

    /// Combines each key's values with `add`, starting from the first value.
    pub fn reduce(
        &self,
        store: impl Into<Store<K, V>>,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> Table<K, V> {
        self.aggregate(
            self.with_value_format(store.into()),
            Aggregator::reduce(add),
        )
    }

    /// Starts each key with `initial`, and adds each value to it. Null keys and values are dropped.
    #[doc(alias = "aggregate")]
    pub fn fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&mut A, &V) + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.try_fold(store, initial, infallible(add))
    }

    /// Like [`fold`](Self::fold), but fallible and with the key. Errors leave the row unchanged.
    pub fn try_fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&K, &mut A, &V) -> Result<(), BoxError> + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.aggregate(store.into(), Aggregator::fold(initial, add))
    }

    pub(super) fn with_value_format(&self, store: Store<K, V>) -> Store<K, V> {
        Store {
            value: store.value.or(self.stream.value.clone()),
            ..store
        }
    }

    /// Returns the input stream, repartitioned if needed.
    pub(super) fn input<A>(&self, store: &Store<K, A>) -> Stream<K, V> {
        Stream {
            key: self.stream.key.clone().or(store.key.clone()),
            ..self.stream.clone()
        }
        .repartition_if_needed(&store.name)
    }

    fn aggregate<A: Data>(
        &self,
        store: Store<K, A>,
        aggregator: Aggregator<K, V, A>,
    ) -> Table<K, A> {
        let input = self.input(&store);
        let (this, table) = TableStore::new(input.keyed_child(), store, StoreKind::KeyValue);
        input.out.attach(move |cx, key, value| {
            let Some(bytes) = this.rows.key_bytes(&key)?.filter(|_| !value.is_null()) else {
                return cx.drop_null();
            };
            let stored = cx.get(this.rows.store, &bytes)?;
            let (sum, timestamp) = this.rows.read(stored.as_deref())?.unzip();
            let old = if this.sends_old.is_set() {
                aggregator.old(sum.as_ref(), cx.settings.compat)
            } else {
                None
            };
            let change = Change {
                new: non_null((aggregator.add)(&key, sum, &value)?),
                old,
                latest: true,
            };
            cx.at(cx.record.timestamp.max(timestamp.unwrap_or(0)), |cx| {
                this.update(cx, key, &bytes, stored, change)
            })
        });

        table
    }
}

/// A table regrouped by a new key, ready for aggregation.
#[doc(alias = "KGroupedTable")]
#[derive(Clone)]
#[must_use = "a group does nothing until it is aggregated"]
pub struct GroupedTable<K, V> {
    changes: Stream<K, Change<V>>,
    value: Option<Format<V>>,
    name: Option<String>,
}

impl<K: Data, V: Data> Table<K, V> {
    /// Groups the rows by a new key. Rows whose new key is null are excluded.
    #[doc(alias = "groupBy")]
    pub fn group_by<L: Data + PartialEq>(
        &self,
        key: impl Fn(&V) -> L + Send + Sync + 'static,
    ) -> GroupedTable<L, V> {
        self.group_by_with_key(move |_, value| key(value))
    }

    /// Like [`group_by`](Self::group_by), with the row's key.
    pub fn group_by_with_key<L: Data + PartialEq>(
        &self,
        group: impl Fn(&K, &V) -> L + Send + Sync + 'static,
    ) -> GroupedTable<L, V> {
        (self.demand)(UpstreamRequirement::Old);
        let changes = self
            .changes
            .feed(self.changes.child(), move |cx, key, change, out| {
                if !change.latest {
                    return Ok(());
                }

                let keyed = |value: Option<V>| {
                    value.and_then(|value| Some((non_null(group(&key, &value))?, value)))
                };

                let mut emit = |key, new, old| {
                    out.emit(
                        cx,
                        key,
                        Change {
                            new,
                            old,
                            latest: true,
                        },
                    )
                };

                match (keyed(change.new), keyed(change.old)) {
                    // Emit a single record, to avoid an intermediate result between subtract and
                    // add.
                    (Some((key, new)), Some((old_key, old))) if key == old_key => {
                        emit(key, Some(new), Some(old))
                    }
                    (new, old) => {
                        old.map_or(Ok(()), |(key, old)| emit(key, None, Some(old)))?;
                        new.map_or(Ok(()), |(key, new)| emit(key, Some(new), None))
                    }
                }
            });

        GroupedTable {
            changes,
            value: self.value.clone(),
            name: None,
        }
    }
}

impl<K: Data, V: Data> GroupedTable<K, V> {
    /// Names the repartition topic. Defaults to the store's name.
    pub fn named(&self, name: &str) -> GroupedTable<K, V> {
        GroupedTable {
            name: Some(name.to_owned()),
            ..self.clone()
        }
    }

    /// Sets the format of the new keys in the repartition topic.
    pub fn key_format(&self, format: Format<K>) -> GroupedTable<K, V> {
        GroupedTable {
            changes: self.changes.key_format(format),
            ..self.clone()
        }
    }

    /// Counts the rows in each group. An emptied group remains, with a count of 0.
    pub fn count(&self, store: impl Into<Store<K, i64>>) -> Table<K, i64> {
        self.fold(store, 0, |count, _| *count += 1, |count, _| *count -= 1)
    }

    /// When a row changes, subtracts its old value from its old group and adds the new one.
    #[doc(alias = "aggregate", alias = "reduce")]
    pub fn fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&mut A, &V) + Send + Sync + 'static,
        subtract: impl Fn(&mut A, &V) + Send + Sync + 'static,
    ) -> Table<K, A> {
        self.try_fold(store, initial, infallible(add), infallible(subtract))
    }

    /// Like [`fold`](Self::fold), but fallible and with the key. Errors leave the row unchanged.
    pub fn try_fold<A: Data>(
        &self,
        store: impl Into<Store<K, A>>,
        initial: A,
        add: impl Fn(&K, &mut A, &V) -> Result<(), BoxError> + Send + Sync + 'static,
        subtract: impl Fn(&K, &mut A, &V) -> Result<(), BoxError> + Send + Sync + 'static,
    ) -> Table<K, A> {
        let store = store.into();
        let input = self.repartition(self.name.as_ref().unwrap_or(&store.name), store.key.clone());
        let (this, table) = TableStore::new(input.keyed_child(), store, StoreKind::KeyValue);
        input.out.attach(move |cx, key, change| {
            let Some(bytes) = this.rows.key_bytes(&key)? else {
                return cx.drop_null();
            };
            let stored = cx.get(this.rows.store, &bytes)?;
            let (mut sum, timestamp) = this.rows.read(stored.as_deref())?.unzip();
            let old = sum.as_ref().filter(|_| this.sends_old.is_set()).cloned();
            if let (Some(sum), Some(value)) = (&mut sum, &change.old) {
                subtract(&key, sum, value)?;
            }

            let mut new = sum.and_then(non_null);
            if let Some(value) = &change.new {
                add(&key, new.get_or_insert_with(|| initial.clone()), value)?;
            }

            let change = Change {
                new: new.and_then(non_null),
                old,
                latest: true,
            };
            cx.at(cx.record.timestamp.max(timestamp.unwrap_or(0)), |cx| {
                this.update(cx, key, &bytes, stored, change)
            })
        });

        table
    }

    /// Repartitions the changes, in the wire format of Java's `ChangedSerializer`.
    fn repartition(&self, name: &str, store_key: Option<Format<K>>) -> Stream<K, Change<V>> {
        let mut builder = self.changes.app.builder();
        let place = format!("the repartition {name}");
        let key = require_format(&mut builder, self.changes.key.clone().or(store_key), &place);
        let value = Arc::new(require_format(&mut builder, self.value.clone(), &place));

        let Repartition {
            sink,
            topic,
            input,
            node,
        } = Repartition::new(
            &mut builder,
            self.changes.node,
            &repartition_name(name),
            key.shape,
            None,
        );

        let read = Stream {
            node,
            out: Outlet::new(),
            key: Some(key.clone()),
            rekeyed: false,
            ..self.changes.clone()
        };

        let key_format = key.clone();
        let value_format = value.clone();
        let out = read.out.clone();
        builder.inputs[input]
            .source
            .readers
            .push(Box::new(move |cx, key, value| {
                let decode = || -> Flow<_> {
                    let [new, old] = decode_change(value.ok_or_else(malformed)?)?;
                    let value = |bytes: Option<&[u8]>| {
                        bytes.map_or(Ok(None), |bytes| value_format.decode(&topic, Some(bytes)))
                    };
                    Ok((
                        key_format.decode(&topic, key)?,
                        Change {
                            new: value(new)?,
                            old: value(old)?,
                            latest: true,
                        },
                    ))
                };

                let (key, change) = decode().map_err(deserialize_error)?;
                cx.arrive(cx.record.timestamp)?;

                match key {
                    Some(key) => out.emit(cx, key, change),
                    None => cx.drop_null(),
                }
            }));

        self.changes.out.attach(move |cx, group, change| {
            let write = |topic: &str, out: &mut Vec<u8>| {
                let bytes = |row: &Option<V>| {
                    row.as_ref()
                        .map_or(Ok(None), |row| value.encode(topic, row))
                };
                encode_change(bytes(&change.new)?, bytes(&change.old)?, out)
            };
            sink.send(
                cx,
                &|topic, out| key.append(topic, &group, out),
                &write,
                false,
            )
        });

        read
    }
}

/// Writes the values and a final flag: 0 for only `old`, 1 for only `new`, 2 for both. With both,
/// the length of `new` comes first, as a zigzag varint.
fn encode_change(new: Option<Vec<u8>>, old: Option<Vec<u8>>, out: &mut Vec<u8>) -> Flow<bool> {
    let flag = match (&new, &old) {
        (None, None) => return Err("a table row was unexpectedly serialized as null".into()),
        (None, Some(_)) => 0,
        (Some(_), None) => 1,
        (Some(new), Some(_)) => {
            let mut zigzag = new.len() << 1;
            while zigzag >= 0x80 {
                out.push(zigzag as u8 | 0x80);
                zigzag >>= 7;
            }
            out.push(zigzag as u8);
            2
        }
    };
    out.extend([new, old].into_iter().flatten().flatten().chain([flag]));
    Ok(true)
}

/// Decodes a serialized change into `[new, old]`.
fn decode_change(bytes: &[u8]) -> Flow<[Option<&[u8]>; 2]> {
    let mut fields = FieldReader(bytes);
    match fields.last()? {
        [0] => return Ok([None, Some(fields.0)]),
        [1] => return Ok([Some(fields.0), None]),
        [2] => {
            let mut zigzag = 0;
            for shift in (0..32).step_by(7) {
                let [byte] = fields.array()?;
                zigzag |= usize::from(byte & 0x7f) << shift;
                if byte < 0x80 {
                    return Ok([Some(fields.take(zigzag >> 1)?), Some(fields.0)]);
                }
            }
        }
        _ => {}
    }
    Err(malformed().into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn change_round_trips(new in prop::option::of(prop::collection::vec(any::<u8>(), 0..200)), old: Option<Vec<u8>>) {
            let mut bytes = Vec::new();
            if encode_change(new.clone(), old.clone(), &mut bytes).is_ok() {
                prop_assert_eq!(decode_change(&bytes).unwrap(), [new.as_deref(), old.as_deref()]);
            } else {
                prop_assert_eq!((new, old), (None, None));
            }
        }
    }
}
