//! Connects an operator to downstream operators and to topics.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::context::{Cx, Flow};
use crate::description::TopicDescription;
use crate::error::Stage;
use crate::format::{Format, KeyWindowing};
use crate::record::{Destination, OutputAddress, Placement, Route};
use crate::topology::Builder;

/// The key is `None` if the record has none and `K` cannot hold a null.
type Operator<K, V> = Box<dyn Fn(&mut Cx, Option<K>, V) -> Flow + Send + Sync>;

struct Operators<K, V> {
    growing: Mutex<Vec<Operator<K, V>>>,
    /// The downstream operators, frozen on the first record for lock-free access.
    complete: OnceLock<Vec<Operator<K, V>>>,
}

pub(crate) struct Outlet<K, V>(Arc<Operators<K, V>>);

impl<K, V> Clone for Outlet<K, V> {
    fn clone(&self) -> Self {
        Outlet(self.0.clone())
    }
}

impl<K: Clone, V: Clone> Outlet<K, V> {
    pub(crate) fn new() -> Self {
        Outlet(Arc::new(Operators {
            growing: Mutex::default(),
            complete: OnceLock::new(),
        }))
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Adds a downstream operator that requires a key. Null-key records are dropped.
    pub(crate) fn attach(&self, operator: impl Fn(&mut Cx, K, V) -> Flow + Send + Sync + 'static) {
        self.attach_any_key(move |cx, key, value| match key {
            Some(key) => operator(cx, key, value),
            None => cx.drop_keyless(),
        });
    }

    pub(crate) fn attach_any_key(
        &self,
        operator: impl Fn(&mut Cx, Option<K>, V) -> Flow + Send + Sync + 'static,
    ) {
        self.0.growing.lock().push(Box::new(operator));
    }

    pub(crate) fn emit(&self, cx: &mut Cx, key: K, value: V) -> Flow {
        self.pass(cx, Some(key), value)
    }

    /// Forwards a record to each downstream operator, depth first.
    pub(crate) fn pass(&self, cx: &mut Cx, key: Option<K>, value: V) -> Flow {
        let operators = self
            .0
            .complete
            .get_or_init(|| std::mem::take(&mut self.0.growing.lock()));
        let Some((last, others)) = operators.split_last() else {
            return Ok(());
        };
        for operator in others {
            operator(cx, key.clone(), value.clone())?;
        }
        last(cx, key, value)
    }
}

/// Appends the bytes of a key or value for the topic, and returns false for null.
pub(crate) type Append<'a> = &'a dyn Fn(&str, &mut Vec<u8>) -> Flow<bool>;

#[derive(Clone)]
pub(crate) struct Sink {
    index: usize,
    topic: Arc<str>,
    shape: KeyWindowing,
}

impl Sink {
    pub(crate) fn new(builder: &mut Builder, node: usize, topic: TopicDescription) -> Sink {
        let sink = Sink {
            index: builder.sinks.len(),
            topic: topic.name.as_str().into(),
            shape: topic.shape,
        };
        builder.sinks.push((node, topic));
        sink
    }

    pub(crate) fn last(builder: &Builder) -> Option<Sink> {
        let (_, topic) = builder.sinks.last()?;
        Some(Sink {
            index: builder.sinks.len() - 1,
            topic: topic.name.as_str().into(),
            shape: topic.shape,
        })
    }

    /// Writes a record, unless its key is null and `null_keys` is false.
    pub(crate) fn send(
        &self,
        cx: &mut Cx,
        key: Append<'_>,
        value: Append<'_>,
        null_keys: bool,
    ) -> Flow {
        self.send_routed(cx, Route::default(), key, value, null_keys)
    }

    /// Like `send`, but serializes the key and value with the given formats.
    pub(crate) fn send_record<K: 'static, V: 'static>(
        &self,
        cx: &mut Cx,
        route: Route<'_>,
        (keys, key): (&Format<K>, Option<&K>),
        (values, value): (&Format<V>, &V),
        allows_null_keys: bool,
    ) -> Flow {
        if key.is_none() && !allows_null_keys {
            return cx.drop_keyless();
        }
        let key = |topic: &str, out: &mut Vec<u8>| {
            key.map_or(Ok(false), |key| keys.append(topic, key, out))
        };
        self.send_routed(
            cx,
            route,
            &key,
            &|topic, out| values.append(topic, value, out),
            allows_null_keys,
        )
    }

    /// Serializes a record into the outputs. `key` and `value` return false for null.
    fn send_routed(
        &self,
        cx: &mut Cx,
        route: Route<'_>,
        key: Append<'_>,
        value: Append<'_>,
        allows_null_keys: bool,
    ) -> Flow {
        let topic = route.topic.map_or(&*self.topic, |(topic, _)| topic);
        let (mut key_bytes, mut value_bytes) = std::mem::take(&mut cx.scratch);
        key_bytes.clear();
        value_bytes.clear();

        match key(topic, &mut key_bytes)
            .and_then(|has_key| Ok((has_key, value(topic, &mut value_bytes)?)))
        {
            Ok((false, _)) if !allows_null_keys => cx.drop_null()?,
            Ok((has_key, has_value)) => {
                let pair = (
                    has_key.then_some(&key_bytes[..]),
                    has_value.then_some(&value_bytes[..]),
                );
                cx.outputs
                    .push_result(self.address(route, cx.partition), pair, &cx.record);
            }
            Err(error) => cx.handle(Stage::Production, None, &error)?,
        }

        cx.scratch = (key_bytes, value_bytes);
        Ok(cx.check_memory()?)
    }

    pub(crate) fn send_bytes(
        &self,
        cx: &mut Cx,
        partition: Option<i32>,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        let by_key = self.address(Route::default(), cx.partition);
        let to = OutputAddress {
            placement: partition.map_or(by_key.placement, Placement::Exact),
            ..by_key
        };
        cx.outputs.push_result(to, (key, value), &cx.record);
    }

    /// Has `write` serialize the value directly into the output buffer. False cancels the write.
    #[inline]
    pub(crate) fn send_in_place(
        &self,
        cx: &mut Cx,
        key: Option<&[u8]>,
        write: impl FnOnce(&mut Vec<u8>) -> bool,
    ) -> bool {
        cx.outputs.push_in_place(
            self.address(Route::default(), cx.partition),
            key,
            write,
            &cx.record,
        )
    }

    /// Resolves the destination. Null-key records go to `own_partition`, the task's partition.
    #[inline]
    fn address<'a>(&self, route: Route<'a>, own_partition: i32) -> OutputAddress<'a> {
        let shape = route.topic.map_or(self.shape, |(_, shape)| shape);
        let by_key = Placement::ByKey {
            ignored: shape.size_bytes(),
            otherwise: own_partition,
        };
        OutputAddress {
            destination: Destination::Sink(self.index),
            chosen: route.topic.map(|(topic, _)| topic),
            placement: route.number.map_or(by_key, Placement::Number),
        }
    }
}

/// A repartition topic, with the indexes of its input and of the operator that reads it.
pub(crate) struct Repartition {
    pub sink: Sink,
    pub topic: Arc<str>,
    pub input: usize,
    pub node: usize,
}

impl Repartition {
    /// `name` is the topic name without the application id prefix.
    pub(crate) fn new(
        builder: &mut Builder,
        writer: usize,
        name: &str,
        shape: KeyWindowing,
        partitions: Option<i32>,
    ) -> Repartition {
        let topic = TopicDescription {
            internal: true,
            partitions,
            ..TopicDescription::external(&builder.internal_name(name), shape)
        };
        let input = builder.input(topic.clone(), false);
        let node = builder.inputs[input].node;
        builder.nodes[node].writers.push(writer);
        let sink = Sink::new(builder, writer, topic);
        Repartition {
            topic: sink.topic.clone(),
            sink,
            input,
            node,
        }
    }
}

pub(crate) fn repartition_name(name: &str) -> String {
    format!(
        "{}-repartition",
        name.strip_suffix("-repartition").unwrap_or(name)
    )
}
