//! Foreign-key table joins, wire-compatible with Java's `foreignkeyjoin` package.
//!
//! A left row sends a subscription with its value's hash to the right row's partition, which
//! responds now and on every change. Responses with a stale hash are dropped.

use std::sync::Arc;

use super::outlet::{Outlet, Repartition, Sink};
use super::rows::require_format;
use super::stream::{Stream, deserialize_error};
use super::table::{Change, LATEST, Lookup, Table, UpstreamRequirement, non_null};
use crate::buffer::KeyRange;
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::description::StoreKind;
use crate::format::Format;
use crate::layout::{
    FieldReader, malformed, prefix_range, prepend_timestamp, put_sized, split_timestamp,
};
use crate::stores;
use crate::topic::Store;

const DELETE_NO_PROPAGATE: u8 = 0;
const DELETE_AND_PROPAGATE: u8 = 1;
const PROPAGATE_ALWAYS: u8 = 2;
const PROPAGATE_IF_FOUND: u8 = 3;
/// The flag in the version byte that marks the hash as absent.
const NO_HASH: u8 = 0x80;

type Hash = Option<[u8; 16]>;

/// Java's `SubscriptionWrapper`.
struct Subscription<'a> {
    instruction: u8,
    hash: Hash,
    key: &'a [u8],
    /// The left row's partition. Absent in version 0.
    partition: Option<i32>,
}

impl<'a> Subscription<'a> {
    fn bytes(&self, partition: i32) -> Vec<u8> {
        let head = [
            if self.hash.is_some() { 1 } else { 1 | NO_HASH },
            self.instruction,
        ];
        [
            &head,
            self.hash.as_slice().as_flattened(),
            self.key,
            &partition.to_be_bytes(),
        ]
        .concat()
    }

    fn parse(bytes: &'a [u8]) -> Flow<Subscription<'a>> {
        let mut fields = FieldReader(bytes);
        let [version, instruction] = fields.array()?;
        if version & !NO_HASH > 1 || instruction > PROPAGATE_IF_FOUND {
            return Err(malformed().into());
        }
        // The version byte also flags a missing hash. Only version 1 ends with a partition.
        let hash = (version & NO_HASH == 0)
            .then(|| fields.array())
            .transpose()?;
        let partition = (version & 1 == 1)
            .then(|| fields.last().map(i32::from_be_bytes))
            .transpose()?;
        Ok(Subscription {
            instruction,
            hash,
            key: fields.0,
            partition,
        })
    }

    /// Sends Java's `SubscriptionResponseWrapper`.
    fn answer(&self, cx: &mut Cx, answers: &Sink, row: Option<&[u8]>) {
        let bytes = [
            &[if self.hash.is_some() { 0 } else { NO_HASH }],
            self.hash.as_slice().as_flattened(),
            row.unwrap_or_default(),
        ]
        .concat();
        answers.send_bytes(cx, self.partition, Some(self.key), Some(&bytes));
    }
}

type ForeignKey<V, F> = Box<dyn Fn(&V) -> Option<F> + Send + Sync>;
type Joiner<V, W, R> = Box<dyn Fn(&V, Option<&W>) -> Option<R> + Send + Sync>;

struct Join<K, V, F, W, R> {
    is_left: bool,
    foreign_key: ForeignKey<V, F>,
    join: Joiner<V, W, R>,
    left_rows: Lookup<K, V>,
    right_rows: Lookup<F, W>,
    left_key: Format<K>,
    left_value: Format<V>,
    right_key: Format<F>,
    right_value: Format<W>,
    subscriptions: Repartition,
    answers: Repartition,
    /// The topic name passed to the serde when a value is hashed.
    hash_topic: String,
    store: usize,
    out: Outlet<K, Option<R>>,
}

impl<K: Data, V: Data, F: Data, W: Data, R: Data> Join<K, V, F, W, R> {
    fn hash(&self, value: Option<&V>) -> Flow<Hash> {
        Ok(value
            .map_or(Ok(None), |value| {
                self.left_value.encode(&self.hash_topic, value)
            })?
            .map(|bytes| murmur3(&bytes)))
    }

    fn target(&self, value: Option<&V>) -> Flow<Option<Vec<u8>>> {
        value
            .and_then(&self.foreign_key)
            .and_then(non_null)
            .map_or(Ok(None), |key| {
                self.right_key.encode(&self.subscriptions.topic, &key)
            })
    }

    /// Sends a subscription for the left row `key` to the right row with the serialized key
    /// `target`.
    fn subscribe(
        &self,
        cx: &mut Cx,
        key: &K,
        hash: Hash,
        target: Option<&[u8]>,
        instruction: u8,
    ) -> Flow {
        let Some(key) = self.left_key.encode(&self.answers.topic, key)? else {
            return cx.drop_null();
        };
        let bytes = Subscription {
            instruction,
            hash,
            key: &key,
            partition: None,
        }
        .bytes(cx.partition);
        self.subscriptions
            .sink
            .send_bytes(cx, None, target, Some(&bytes));
        Ok(())
    }

    /// Handles a left-table change, like Java's `SubscriptionSendProcessorSupplier`.
    fn left_changed(&self, cx: &mut Cx, key: &K, change: &Change<V>) -> Flow {
        if !change.latest || change.new.is_none() && change.old.is_none() {
            return Ok(());
        }

        let old = self.target(change.old.as_ref())?;
        let new = self.target(change.new.as_ref())?;
        let hash = self.hash(change.new.as_ref())?;
        let mut send = |target: &Option<Vec<u8>>, instruction| {
            self.subscribe(cx, key, hash, target.as_deref(), instruction)
        };
        let moved = old.is_some() && old != new;

        if !self.is_left && new.is_none() {
            return if moved {
                send(&old, DELETE_AND_PROPAGATE)
            } else {
                Ok(())
            };
        }

        if moved {
            send(&old, DELETE_NO_PROPAGATE)?;
        }

        send(
            &new,
            if self.is_left || moved {
                PROPAGATE_ALWAYS
            } else {
                PROPAGATE_IF_FOUND
            },
        )
    }

    /// Handles a subscription on the right side: stores or deletes it, and answers as it instructs.
    fn subscribed(&self, cx: &mut Cx, target: Option<&[u8]>, bytes: Option<&[u8]>) -> Flow {
        let bytes = bytes.unwrap_or_default();
        let subscription = Subscription::parse(bytes).map_err(deserialize_error)?;
        cx.arrive(cx.record.timestamp)?;

        let mut row = None;
        if let Some(target) = target {
            let key = [&subscription_prefix(target), subscription.key].concat();
            let was = cx.get(self.store, &key)?;
            cx.write(
                self.store,
                &key,
                was,
                // The lower instructions delete the subscription.
                (subscription.instruction >= PROPAGATE_ALWAYS)
                    .then(|| prepend_timestamp(cx.record.timestamp, bytes)),
            )?;

            if let Some(key) = self
                .right_key
                .decode(&self.subscriptions.topic, Some(target))
                .map_err(deserialize_error)?
            {
                row = (self.right_rows)(cx, &key, LATEST)?;
            }
        }

        let (row, timestamp) = row.unzip();
        let row = match subscription.instruction {
            DELETE_NO_PROPAGATE => return Ok(()),
            PROPAGATE_IF_FOUND if row.is_none() => return Ok(()),
            DELETE_AND_PROPAGATE => None,
            _ => self.right_bytes(row.as_ref())?,
        };
        cx.at(cx.record.timestamp.max(timestamp.unwrap_or(0)), |cx| {
            subscription.answer(cx, &self.answers.sink, row.as_deref())
        });
        Ok(())
    }

    fn right_bytes(&self, row: Option<&W>) -> Flow<Option<Vec<u8>>> {
        row.map_or(Ok(None), |row| {
            self.right_value.encode(&self.answers.topic, row)
        })
    }

    /// Sends a changed right row to all left rows that subscribe to it.
    fn right_changed(&self, cx: &mut Cx, key: &F, change: &Change<W>) -> Flow {
        let Some(key) = self
            .right_key
            .encode(&self.subscriptions.topic, key)?
            .filter(|_| change.latest)
        else {
            return Ok(());
        };
        notify_subscribers(
            cx,
            self.store,
            self.answers.sink.clone(),
            prefix_range(subscription_prefix(&key)),
            self.right_bytes(change.new.as_ref())?,
        )
    }

    fn on_response(&self, cx: &mut Cx, key: Option<&[u8]>, bytes: Option<&[u8]>) -> Flow {
        let decode = || -> Flow<_> {
            let mut fields = FieldReader(bytes.unwrap_or_default());
            let hash = match fields.array()? {
                [0] => Some(fields.array()?),
                [NO_HASH] => None,
                _ => return Err(malformed().into()),
            };

            // This wire format cannot distinguish an empty row from a missing one.
            let row = if fields.0.is_empty() {
                None
            } else {
                self.right_value
                    .decode(&self.answers.topic, Some(fields.0))?
            };
            Ok((
                self.left_key
                    .decode(&self.answers.topic, key)?
                    .ok_or_else(malformed)?,
                hash,
                row,
            ))
        };

        let (key, hash, mut right): (K, Hash, Option<W>) = decode().map_err(deserialize_error)?;
        cx.arrive(cx.record.timestamp)?;

        let left = (self.left_rows)(cx, &key, LATEST)?.map(|row| row.0);
        let current = self.hash(left.as_ref())?;
        // The left row has changed since it subscribed, so this response is stale.
        if hash != current {
            // In an inner join, the newer subscription gets no response if its right row is also
            // missing. Java then keeps the stale result forever.
            if self.is_left || right.is_some() || cx.settings.compat {
                return Ok(());
            } else if let Some(target) = self.target(left.as_ref())? {
                return self.subscribe(cx, &key, current, Some(&target), PROPAGATE_ALWAYS);
            }
            right = None;
        }

        self.out.emit(
            cx,
            key,
            left.and_then(|left| (self.join)(&left, right.as_ref())),
        )
    }
}

/// The key prefix of all subscriptions to one right row, as in `CombinedKeySchema`.
fn subscription_prefix(key: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::with_capacity(key.len() + 4);
    put_sized(&mut prefix, Some(key));
    prefix
}

/// Answers one batch of the subscriptions in `span` with `row`, and defers the rest.
fn notify_subscribers(
    cx: &mut Cx,
    store: usize,
    answers: Sink,
    span: KeyRange,
    row: Option<Vec<u8>>,
) -> Flow {
    let (page, rest) = stores::read_batch(cx, store, span)?;
    for (_, stored) in page {
        Subscription::parse(split_timestamp(&stored)?.1)?.answer(cx, &answers, row.as_deref());
    }
    if let Some(rest) = rest {
        cx.defer(true, move |cx| {
            notify_subscribers(cx, store, answers, rest, row)
        });
    }
    Ok(())
}

impl<K: Data, V: Data> Table<K, V> {
    /// Joins each row with the other table's row whose key `foreign_key` extracts. The result keeps
    /// this table's keys, and updates when either table changes. `name` prefixes the join's two
    /// topics and its stores.
    pub fn join_by<F: Data, W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<F, W>,
        foreign_key: impl Fn(&V) -> Option<F> + Send + Sync + 'static,
        join: impl Fn(&V, &W) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        self.join_foreign(
            name,
            other,
            false,
            Box::new(foreign_key),
            Box::new(move |left, right| Some(join(left, right?))),
        )
    }

    /// Like [`join_by`](Self::join_by), but keeps rows with a `None` or unmatched foreign key.
    pub fn left_join_by<F: Data, W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<F, W>,
        foreign_key: impl Fn(&V) -> Option<F> + Send + Sync + 'static,
        join: impl Fn(&V, Option<&W>) -> R + Send + Sync + 'static,
    ) -> Table<K, R> {
        self.join_foreign(
            name,
            other,
            true,
            Box::new(foreign_key),
            Box::new(move |left, right| Some(join(left, right))),
        )
    }

    fn join_foreign<F: Data, W: Data, R: Data>(
        &self,
        name: &str,
        other: &Table<F, W>,
        is_left: bool,
        foreign_key: ForeignKey<V, F>,
        join: Joiner<V, W, R>,
    ) -> Table<K, R> {
        (other.demand)(UpstreamRequirement::Old);
        (self.demand)(UpstreamRequirement::Old);
        let left_rows = self.enable_lookup();
        let right_rows = other.enable_lookup();
        let place = format!("the join {name}");
        let left = self.changes.node;
        let right = other.changes.node;
        let app = &self.changes.app;
        let mut builder = app.builder();
        let left_key = require_format(&mut builder, self.changes.key.clone(), &place);
        let left_value = require_format(&mut builder, self.value.clone(), &place);
        let right_key = require_format(&mut builder, other.changes.key.clone(), &place);
        let right_value = require_format(&mut builder, other.value.clone(), &place);
        let subscriptions = Repartition::new(
            &mut builder,
            left,
            &format!("{name}-subscription-registration-topic"),
            right_key.shape,
            None,
        );

        let answers = Repartition::new(
            &mut builder,
            right,
            &format!("{name}-subscription-response-topic"),
            left_key.shape,
            None,
        );
        builder.nodes[answers.node].writers.push(subscriptions.node);
        builder.copartition(subscriptions.node, right);
        builder.copartition(answers.node, left);

        let store = builder.store(
            subscriptions.node,
            &format!("{name}-subscription-store"),
            StoreKind::KeyValue,
            0,
        );

        let results = Stream {
            app: app.share(),
            node: answers.node,
            out: Outlet::new(),
            key: Some(left_key.clone()),
            value: None,
            rekeyed: false,
        };

        let hash_topic = format!("{}-vh", subscriptions.topic);
        let out = results.out.clone();
        let this = Arc::new(Join {
            is_left,
            foreign_key,
            join,
            left_rows,
            right_rows,
            left_key,
            left_value,
            right_key,
            right_value,
            subscriptions,
            answers,
            hash_topic,
            store,
            out,
        });

        let [on_subscription, on_answer, on_left] = [(); 3].map(|()| this.clone());
        builder.inputs[this.subscriptions.input]
            .source
            .readers
            .push(Box::new(move |cx, key, value| {
                on_subscription.subscribed(cx, key, value)
            }));
        builder.inputs[this.answers.input]
            .source
            .readers
            .push(Box::new(move |cx, key, value| {
                on_answer.on_response(cx, key, value)
            }));
        drop(builder);
        self.changes
            .out
            .attach(move |cx, key, change| on_left.left_changed(cx, &key, &change));

        other
            .changes
            .out
            .attach(move |cx, key, change| this.right_changed(cx, &key, &change));
        results
            .stored(
                Store::named(format!("{name}-store")).if_needed(),
                |result| result,
            )
            .0
    }
}

/// MurmurHash3 x64 128 with the seed of Java's `Murmur3`, as two big-endian numbers.
fn murmur3(bytes: &[u8]) -> [u8; 16] {
    const C1: u64 = 0x87c3_7b91_1142_53d5;
    const C2: u64 = 0x4cf5_ad43_2745_937f;

    let mix = |block: u128| {
        (
            (block as u64)
                .wrapping_mul(C1)
                .rotate_left(31)
                .wrapping_mul(C2),
            ((block >> 64) as u64)
                .wrapping_mul(C2)
                .rotate_left(33)
                .wrapping_mul(C1),
        )
    };

    let mut h1 = 104_729_u64;
    let mut h2 = 104_729_u64;
    let (blocks, tail) = bytes.as_chunks::<16>();
    for block in blocks {
        let (k1, k2) = mix(u128::from_le_bytes(*block));
        h1 = (h1 ^ k1)
            .rotate_left(27)
            .wrapping_add(h2)
            .wrapping_mul(5)
            .wrapping_add(0x52dc_e729);
        h2 = (h2 ^ k2)
            .rotate_left(31)
            .wrapping_add(h1)
            .wrapping_mul(5)
            .wrapping_add(0x3849_5ab5);
    }

    let (k1, k2) = mix(tail
        .iter()
        .rev()
        .fold(0, |block, byte| block << 8 | u128::from(*byte)));
    let add = |(h1, h2): (u64, u64)| (h1.wrapping_add(h2), h2.wrapping_add(h1.wrapping_add(h2)));
    let avalanche = |h: u64| {
        let h = (h ^ h >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
        let h = (h ^ h >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
        h ^ h >> 33
    };
    let (h1, h2) = add((h1 ^ k1 ^ bytes.len() as u64, h2 ^ k2 ^ bytes.len() as u64));
    let (h1, h2) = add((avalanche(h1), avalanche(h2)));
    (u128::from(h1) << 64 | u128::from(h2)).to_be_bytes()
}
