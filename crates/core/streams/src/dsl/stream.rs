//! The `Stream` type: sources, stateless operators and repartitioning.

use std::fmt;
use std::sync::Arc;

use ottla_wire::common::pattern::Pattern;

use super::outlet::{Outlet, Repartition, repartition_name};
use super::rows::require_format;
use crate::codec::Data;
use crate::context::{Cx, DeferredWork, DeserializeError, Flow, PendingAsyncCall};
use crate::description::{Naming, TopicDescription};
use crate::error::{BoxError, Unavailable};
use crate::format::{Format, KeyWindowing};
use crate::partitioner::{AnyPartitioner, Partitioner};
use crate::record::{RecordContext, Route};
use crate::topic::{Extractor, Topic};
use crate::topology::{Builder, Topology};

/// A stream of independent events. It can feed any number of operators.
///
/// Closures run on the application's threads. A panic in one is a processing error.
///
/// Null-key records pass through value-only operators. Operators that use the key drop them, with a
/// counter and a warning, unless `K` is an `Option`.
#[doc(alias = "KStream")]
pub struct Stream<K, V> {
    pub(super) app: Topology,
    pub(super) node: usize,
    pub(super) out: Outlet<K, V>,
    pub(super) key: Option<Format<K>>,
    pub(super) value: Option<Format<V>>,
    /// Whether the key may have changed since the last partitioning.
    pub(super) rekeyed: bool,
}

impl<K, V> Clone for Stream<K, V> {
    fn clone(&self) -> Self {
        Stream {
            app: self.app.share(),
            out: self.out.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
            ..*self
        }
    }
}

impl<K, V> fmt::Debug for Stream<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}

pub(super) fn deserialize_error(error: BoxError) -> BoxError {
    if error.is::<Unavailable>() {
        error
    } else {
        DeserializeError(error).into()
    }
}

fn describe_input<K: Data, V: Data>(
    builder: &mut Builder,
    topic: &Topic<K, V>,
    shape: KeyWindowing,
) -> TopicDescription {
    let named = TopicDescription {
        partitioner: topic.partitioner.clone(),
        ..TopicDescription::external(topic.name(), shape)
    };
    match topic.is_pattern.then(|| Pattern::whole(topic.name())) {
        None => named,
        Some(Ok(pattern)) => TopicDescription {
            name: format!("/{}/", topic.name()),
            naming: Naming::Pattern(pattern),
            ..named
        },
        Some(Err(error)) => {
            builder.refuse(format!(
                "the pattern {} is not a regular expression: {error}",
                topic.name()
            ));
            named
        }
    }
}

impl Topology {
    /// Reads a topic as a stream.
    pub fn stream<K: Data, V: Data>(&self, topic: Topic<K, V>) -> Stream<K, V> {
        self.source(topic, false, |value| value, Some)
    }

    /// Reads a topic as a stream, and takes each record's timestamp from its value.
    pub fn stream_at<K: Data, V: Data>(
        &self,
        mut topic: Topic<K, V>,
        time: impl Fn(&V) -> i64 + Send + Sync + 'static,
    ) -> Stream<K, V> {
        topic.extractor = Some(Arc::new(move |_, value, record| {
            Ok(Some(value.map_or(record.timestamp, &time)))
        }));
        self.stream(topic)
    }

    /// Adds a source. `present` maps or drops null values, and `format` derives the output format.
    pub(super) fn source<K: Data, V: Data, W: Clone + 'static>(
        &self,
        topic: Topic<K, V>,
        global: bool,
        present: fn(Option<V>) -> Option<W>,
        format: fn(Format<V>) -> Option<Format<W>>,
    ) -> Stream<K, W> {
        let mut builder = self.builder();
        let (key, value) = topic.formats(KeyWindowing::Plain);
        let place = format!("the topic {}", topic.name());
        let key = require_format(&mut builder, key, &place);
        let value = require_format(&mut builder, value, &place);
        let described = describe_input(&mut builder, &topic, key.shape);
        let input = builder.input(described, global);
        builder.inputs[input].source.framing = topic.framing;

        if let Some(preview) = topic.preview {
            builder.inputs[input].source.time.get_or_insert_with(|| {
                Box::new(move |record, key, value| Ok(preview(key, value, record)))
            });
        }

        drop(builder);
        let stream = self.read(input, key, value.clone(), topic.extractor, present);
        Stream {
            value: format(value),
            rekeyed: topic.is_pattern,
            ..stream
        }
    }

    /// Adds a reader of `input`. `present` maps a decoded value, or returns `None` to drop it.
    fn read<K: Data, V: Data, W: Clone + 'static>(
        &self,
        input: usize,
        key: Format<K>,
        value: Format<V>,
        extractor: Option<Extractor<K, V>>,
        present: fn(Option<V>) -> Option<W>,
    ) -> Stream<K, W> {
        let mut builder = self.builder();
        let input = &mut builder.inputs[input];
        let stream = Stream {
            app: self.share(),
            node: input.node,
            out: Outlet::new(),
            key: Some(key.clone()),
            value: None,
            rekeyed: false,
        };

        let out = stream.out.clone();
        let by_content = extractor.is_some();

        let decode = Arc::new(
            move |record: &RecordContext,
                  key_bytes: Option<&[u8]>,
                  value_bytes: Option<&[u8]>|
                  -> Flow<_> {
                let key = key.decode(&record.topic, key_bytes)?;
                let value = value.decode(&record.topic, value_bytes)?;
                let timestamp = extractor.as_ref().map_or(Ok(None), |extract| {
                    extract(key.as_ref(), value.as_ref(), record)
                })?;
                Ok((key, value, timestamp))
            },
        );

        if by_content && input.source.time.is_none() {
            let decode = decode.clone();
            input.source.time = Some(Box::new(move |record, key, value| {
                let (_, _, timestamp) = decode(record, key, value)?;
                Ok(timestamp.unwrap_or(-1))
            }));
        }

        input.source.readers.push(Box::new(move |cx, key, value| {
            let (key, value, timestamp) =
                decode(&cx.record, key, value).map_err(deserialize_error)?;
            if by_content && timestamp.is_none() {
                return cx.drop_keyless();
            }

            let Some(value) = present(value) else {
                // With content-based timestamps, a null value must not advance stream time.
                return if by_content {
                    cx.drop_null()
                } else {
                    cx.arrive(cx.record.timestamp).and_then(|()| cx.drop_null())
                };
            };

            cx.arrive(timestamp.unwrap_or(cx.record.timestamp))?;
            out.pass(cx, key, value)
        }));

        stream
    }
}

impl<K: Clone + 'static, V: Clone + 'static> Stream<K, V> {
    /// Creates the output stream of a new downstream operator, not yet connected.
    pub(super) fn child<L: Clone, W: Clone>(&self) -> Stream<L, W> {
        let node = self.app.builder().node(&[self.node]);
        Stream {
            app: self.app.share(),
            node,
            out: Outlet::new(),
            key: None,
            value: None,
            rekeyed: true,
        }
    }

    /// Like `child`, for an operator that keeps the keys.
    pub(super) fn keyed_child<W: Clone>(&self) -> Stream<K, W> {
        Stream {
            key: self.key.clone(),
            rekeyed: self.rekeyed,
            ..self.child()
        }
    }

    pub(super) fn feed<L: Clone + 'static, W: Clone + 'static>(
        &self,
        child: Stream<L, W>,
        operator: impl Fn(&mut Cx, K, V, &Outlet<L, W>) -> Flow + Send + Sync + 'static,
    ) -> Stream<L, W> {
        let out = child.out.clone();
        self.out
            .attach(move |cx, key, value| operator(cx, key, value, &out));
        child
    }

    /// Like `feed`, for an operator that also takes records without a key.
    pub(super) fn feed_any_key<L: Clone + 'static, W: Clone + 'static>(
        &self,
        child: Stream<L, W>,
        operator: impl Fn(&mut Cx, Option<K>, V, &Outlet<L, W>) -> Flow + Send + Sync + 'static,
    ) -> Stream<L, W> {
        let out = child.out.clone();
        self.out
            .attach_any_key(move |cx, key, value| operator(cx, key, value, &out));
        child
    }

    /// Like `child`, for an operator that keeps the keys and the values.
    fn same_type_child(&self) -> Stream<K, V> {
        Stream {
            value: self.value.clone(),
            ..self.keyed_child()
        }
    }

    /// Sets the format in which later operators store and repartition the keys.
    pub fn key_format(&self, format: Format<K>) -> Stream<K, V> {
        Stream {
            key: Some(format),
            ..self.clone()
        }
    }

    /// Sets the format in which later operators store and repartition the values.
    pub fn value_format(&self, format: Format<V>) -> Stream<K, V> {
        Stream {
            value: Some(format),
            ..self.clone()
        }
    }

    /// Keeps the records whose value matches.
    pub fn filter(&self, keep: impl Fn(&V) -> bool + Send + Sync + 'static) -> Stream<K, V> {
        self.try_filter(move |value| Ok::<_, BoxError>(keep(value)))
    }

    /// Like [`filter`](Self::filter), with the key.
    pub fn filter_with_key(
        &self,
        keep: impl Fn(&K, &V) -> bool + Send + Sync + 'static,
    ) -> Stream<K, V> {
        self.filter_with_context(move |key, value, _| Ok(keep(key, value)))
    }

    /// Like [`filter`](Self::filter). An error goes to the processing handler.
    pub fn try_filter<E: Into<BoxError>>(
        &self,
        keep: impl Fn(&V) -> Result<bool, E> + Send + Sync + 'static,
    ) -> Stream<K, V> {
        self.feed_any_key(self.same_type_child(), move |cx, key, value, out| {
            if keep(&value).map_err(Into::into)? {
                out.pass(cx, key, value)
            } else {
                Ok(())
            }
        })
    }

    /// Like [`try_filter`](Self::try_filter), with the record's key, offset, timestamp and headers.
    pub fn filter_with_context(
        &self,
        keep: impl Fn(&K, &V, &RecordContext) -> Result<bool, BoxError> + Send + Sync + 'static,
    ) -> Stream<K, V> {
        self.feed(self.same_type_child(), move |cx, key, value, out| {
            if keep(&key, &value, &cx.record)? {
                out.emit(cx, key, value)
            } else {
                Ok(())
            }
        })
    }

    /// Maps each value, keeping its key.
    #[doc(alias = "mapValues")]
    pub fn map<W: Clone + 'static>(
        &self,
        map: impl Fn(V) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.feed_any_key(self.keyed_child(), move |cx, key, value, out| {
            out.pass(cx, key, map(value))
        })
    }

    /// Like [`map`](Self::map), with the key.
    pub fn map_with_key<W: Clone + 'static>(
        &self,
        map: impl Fn(&K, V) -> W + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.map_with_context(move |key, value, _| Ok(map(key, value)))
    }

    /// Like [`map`](Self::map). An error goes to the processing handler.
    pub fn try_map<W: Clone + 'static, E: Into<BoxError>>(
        &self,
        map: impl Fn(V) -> Result<W, E> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.feed_any_key(self.keyed_child(), move |cx, key, value, out| {
            out.pass(cx, key, map(value).map_err(Into::into)?)
        })
    }

    /// Like [`try_map`](Self::try_map), with the record's key, offset, timestamp and headers.
    pub fn map_with_context<W: Clone + 'static>(
        &self,
        map: impl Fn(&K, V, &RecordContext) -> Result<W, BoxError> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.feed(self.keyed_child(), move |cx, key, value, out| {
            let value = map(&key, value, &cx.record)?;
            out.emit(cx, key, value)
        })
    }

    /// Maps each value, dropping the record if the result is `None`.
    pub fn filter_map<W: Clone + 'static>(
        &self,
        map: impl Fn(V) -> Option<W> + Send + Sync + 'static,
    ) -> Stream<K, W> {
        self.feed_any_key(self.keyed_child(), move |cx, key, value, out| {
            map(value).map_or(Ok(()), |value| out.pass(cx, key, value))
        })
    }

    /// Turns each value into any number of values with the same key.
    #[doc(alias = "flatMapValues")]
    pub fn flat_map<I: IntoIterator<Item: Clone + 'static>>(
        &self,
        map: impl Fn(V) -> I + Send + Sync + 'static,
    ) -> Stream<K, I::Item> {
        self.feed_any_key(self.keyed_child(), move |cx, key, value, out| {
            map(value).into_iter().try_for_each(|value| {
                cx.check_host()?;
                out.pass(cx, key.clone(), value)
            })
        })
    }

    /// Like [`flat_map`](Self::flat_map), with the record's key and context. An error goes to the
    /// processing handler.
    pub fn flat_map_with_context<I: IntoIterator<Item: Clone + 'static>>(
        &self,
        map: impl Fn(&K, V, &RecordContext) -> Result<I, BoxError> + Send + Sync + 'static,
    ) -> Stream<K, I::Item> {
        self.feed(self.keyed_child(), move |cx, key, value, out| {
            map(&key, value, &cx.record)?
                .into_iter()
                .try_for_each(|value| {
                    cx.check_host()?;
                    out.emit(cx, key.clone(), value)
                })
        })
    }

    /// Gives each record a new key. The next operator that needs the key repartitions.
    #[doc(alias = "selectKey")]
    pub fn key_by<L: Clone + 'static>(
        &self,
        key: impl Fn(&V) -> L + Send + Sync + 'static,
    ) -> Stream<L, V> {
        self.feed_any_key(
            Stream {
                value: self.value.clone(),
                ..self.child()
            },
            move |cx, _, value, out| out.emit(cx, key(&value), value),
        )
    }

    /// Like [`key_by`](Self::key_by), with the old key.
    pub fn key_by_with_key<L: Clone + 'static>(
        &self,
        key: impl Fn(K, &V) -> L + Send + Sync + 'static,
    ) -> Stream<L, V> {
        self.feed(
            Stream {
                value: self.value.clone(),
                ..self.child()
            },
            move |cx, old, value, out| out.emit(cx, key(old, &value), value),
        )
    }

    /// Declares the stream already partitioned by key, skipping repartitioning. If it is not,
    /// aggregates are split across tasks and joins miss rows.
    pub fn assume_partitioned(&self) -> Stream<K, V> {
        Stream {
            rekeyed: false,
            ..self.clone()
        }
    }

    /// Calls a closure for each record, again if it is reprocessed. It is not called for a null
    /// key, unless `K` is an `Option`.
    #[doc(alias = "peek")]
    pub fn inspect(&self, look: impl Fn(&K, &V) + Send + Sync + 'static) -> Stream<K, V> {
        self.feed_any_key(self.same_type_child(), move |cx, key, value, out| {
            if let Some(key) = &key {
                look(key, &value);
            }
            out.pass(cx, key, value)
        })
    }

    /// Calls a closure for each record. Its side effects are not transactional.
    #[doc(alias = "foreach")]
    pub fn for_each(&self, take: impl Fn(K, V, &RecordContext) + Send + Sync + 'static) {
        self.out.attach(move |cx, key, value| {
            take(key, value, &cx.record);
            Ok(())
        });
    }

    /// Splits the stream into matching and non-matching records.
    #[doc(alias = "branch")]
    pub fn split(
        &self,
        matches: impl Fn(&V) -> bool + Send + Sync + 'static,
    ) -> (Stream<K, V>, Stream<K, V>) {
        let [yes, no] = [(); 2].map(|()| self.same_type_child());
        let rest = no.out.clone();
        (
            self.feed_any_key(yes, move |cx, key, value, out| {
                if matches(&value) { out } else { &rest }.pass(cx, key, value)
            }),
            no,
        )
    }

    /// Merges two streams, keeping this stream's formats. Like in Java, merging a stream with
    /// itself does not duplicate records.
    pub fn merge(&self, other: &Stream<K, V>) -> Stream<K, V> {
        let node = self.app.builder().node(&[self.node, other.node]);
        let merged = Stream {
            node,
            out: Outlet::new(),
            rekeyed: self.rekeyed || other.rekeyed,
            ..self.clone()
        };
        let pass = |cx: &mut Cx, key, value, out: &Outlet<K, V>| out.pass(cx, key, value);
        let merged = self.feed_any_key(merged, pass);
        if self.out.is(&other.out) {
            merged
        } else {
            other.feed_any_key(merged, pass)
        }
    }

    /// Maps each value asynchronously, with up to `limit` calls in flight in each task. Results
    /// come in the order of their records, and a commit waits for them. After a crash the calls
    /// since the last commit are made again.
    pub fn map_async<W, E, F>(
        &self,
        limit: usize,
        map: impl Fn(V) -> F + Send + Sync + 'static,
    ) -> Stream<K, W>
    where
        K: Send,
        W: Clone + Send + 'static,
        E: Into<BoxError>,
        F: Future<Output = Result<W, E>> + Send + 'static,
    {
        let mut builder = self.app.builder();
        if limit == 0 {
            builder.refuse("map_async needs a limit of at least 1".into());
        }

        let queue = builder.async_queues;
        builder.async_queues += 1;
        drop(builder);

        self.feed_any_key(self.keyed_child(), move |cx, key, value, out| {
            let call = map(value);
            let out = out.clone();
            let future = Box::pin(async move {
                let result = call.await.map_err(Into::into);
                Box::new(move |cx: &mut Cx| out.pass(cx, key, result?)) as DeferredWork
            });
            cx.calls.push(PendingAsyncCall {
                queue,
                limit,
                record: cx.record.clone(),
                source: cx.source.clone(),
                future,
            });

            Ok(())
        })
    }
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Repartitions by key through the topic `APP-NAME-repartition`. Operators repartition
    /// automatically; call this to share one topic between several. Null-key records are dropped,
    /// unless a left or outer join follows.
    pub fn repartition(&self, name: &str) -> Stream<K, V> {
        self.through(name, None, None)
    }

    /// Like [`repartition`](Self::repartition), with an explicit partition (and task) count.
    pub fn repartition_into(&self, name: &str, partitions: i32) -> Stream<K, V> {
        self.through(name, Some(partitions), None)
    }

    /// Like [`repartition`](Self::repartition), with a custom partitioner. `partitions` defaults to
    /// the partition count of the upstream or joined topics.
    pub fn repartition_by(
        &self,
        name: &str,
        partitioner: &Partitioner<K>,
        partitions: Option<i32>,
    ) -> Stream<K, V> {
        self.through(name, partitions, Some(partitioner.untyped.clone()))
    }

    pub(super) fn repartition_if_needed(&self, name: &str) -> Stream<K, V> {
        if self.rekeyed {
            self.through(name, None, None)
        } else {
            self.clone()
        }
    }

    fn through(
        &self,
        name: &str,
        partitions: Option<i32>,
        partitioner: Option<AnyPartitioner>,
    ) -> Stream<K, V> {
        let mut builder = self.app.builder();
        if let Some(partitions @ ..1) = partitions {
            builder.refuse(format!(
                "the repartition {name} needs at least 1 partition, not {partitions}"
            ));
        }

        let place = format!("the repartition {name}");
        let key = require_format(&mut builder, self.key.clone(), &place);
        let value = require_format(&mut builder, self.value.clone(), &place);

        let Repartition {
            sink, input, node, ..
        } = Repartition::new(
            &mut builder,
            self.node,
            &repartition_name(name),
            key.shape,
            partitions,
        );
        builder.inputs[input].topic.partitioner = partitioner.clone();

        let null_keys = builder.nodes[node].keeps_null_keys.clone();
        drop(builder);
        let read = Stream {
            value: Some(value.clone()),
            ..self
                .app
                .read(input, key.clone(), value.clone(), None, |value| value)
        };

        self.out.attach_any_key(move |cx, k, v| {
            let number = partitioner
                .as_ref()
                .zip(k.as_ref())
                .and_then(|(partitioner, key)| partitioner.number(key));
            sink.send_record(
                cx,
                Route {
                    number,
                    ..Route::default()
                },
                (&key, k.as_ref()),
                (&value, &v),
                null_keys.is_set(),
            )
        });

        read
    }
}
