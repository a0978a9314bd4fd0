//! Sink operators, and the choice of each record's topic and partition.

use super::outlet::Sink;
use super::rows::require_format;
use super::stream::Stream;
use crate::codec::Data;
use crate::context::{Cx, Flow};
use crate::description::{Naming, TopicDescription};
use crate::error::{BoxError, Stage};
use crate::format::{Format, KeyWindowing};
use crate::record::{RecordContext, Route};
use crate::topic::Topic;

const PATTERN_NOT_WRITABLE: &str = "is a pattern, which only a stream can read";

impl<K: Data, V: Data> Stream<K, V> {
    /// Writes to a topic, partitioning by murmur2 or the topic's [partitioner](Topic::partitioner).
    pub fn to(&self, topic: Topic<K, V>) {
        let partitioner = topic.partitioner.clone();
        self.write(topic, move |key, _| partitioner.as_ref()?.number(key?));
    }

    /// Writes each record to partition `number(value)`, modulo the topic's partition count.
    pub fn to_partition(
        &self,
        topic: Topic<K, V>,
        number: impl Fn(&V) -> u32 + Send + Sync + 'static,
    ) {
        self.write(topic, move |_, value| Some(number(value)));
    }

    /// Writes each record to the topic that `choose` returns, using that topic's formats and
    /// partitioner. If the topic does not exist, the production handler is called.
    #[doc(alias = "TopicNameExtractor")]
    pub fn route(&self, choose: impl Fn(&V) -> Topic<K, V> + Send + Sync + 'static) {
        let router = Router::new(self);
        self.out.attach_any_key(move |cx, key, value| {
            router.send(cx, &choose(&value), key.as_ref(), &value)
        });
    }

    /// Like [`route`](Self::route), with the record's key and context. An error goes to the
    /// processing handler.
    pub fn route_with_context(
        &self,
        choose: impl Fn(&K, &V, &RecordContext) -> Result<Topic<K, V>, BoxError> + Send + Sync + 'static,
    ) {
        let router = Router::new(self);
        self.out.attach(move |cx, key, value| {
            let topic = choose(&key, &value, &cx.record)?;
            router.send(cx, &topic, Some(&key), &value)
        });
    }

    /// Adds a sink to `topic`. `number` may give a record a number that decides its partition.
    fn write(
        &self,
        topic: Topic<K, V>,
        number: impl Fn(Option<&K>, &V) -> Option<u32> + Send + Sync + 'static,
    ) {
        let mut builder = self.app.builder();
        let (key, value) = self.formats_in(&topic);
        let place = format!("the topic {}", topic.name());
        if topic.is_pattern {
            builder.refuse(format!("{} {PATTERN_NOT_WRITABLE}", topic.name()));
        }

        let key = require_format(&mut builder, key, &place);
        let value = require_format(&mut builder, value, &place);
        let sink = Sink::new(
            &mut builder,
            self.node,
            TopicDescription::external(topic.name(), key.shape),
        );
        self.out.attach_any_key(move |cx, k, v| {
            let route = Route {
                number: number(k.as_ref(), &v),
                ..Route::default()
            };
            sink.send_record(cx, route, (&key, k.as_ref()), (&value, &v), true)
        });
    }

    fn formats_in(&self, topic: &Topic<K, V>) -> (Option<Format<K>>, Option<Format<V>>) {
        let (key, value) = topic.formats(
            self.key
                .as_ref()
                .map_or(KeyWindowing::Plain, |format| format.shape),
        );
        (key.or(self.key.clone()), value.or(self.value.clone()))
    }
}

struct Router<K, V> {
    sink: Sink,
    /// The fallback formats, for topics that specify none.
    key: Option<Format<K>>,
    value: Option<Format<V>>,
}

impl<K: Data, V: Data> Router<K, V> {
    fn new(stream: &Stream<K, V>) -> Router<K, V> {
        let (key, value) = stream.formats_in(&Topic::new(""));
        let topic = TopicDescription {
            naming: Naming::Chosen,
            ..TopicDescription::external("(chosen for each record)", KeyWindowing::Plain)
        };
        Router {
            sink: Sink::new(&mut stream.app.builder(), stream.node, topic),
            key,
            value,
        }
    }

    fn send(&self, cx: &mut Cx, topic: &Topic<K, V>, key: Option<&K>, value: &V) -> Flow {
        let name = topic.name();
        let windowed = (topic.shape != KeyWindowing::Plain)
            .then(|| K::format_with(topic.shape))
            .flatten();
        let formats = topic
            .key
            .as_ref()
            .or(windowed.as_ref())
            .or(self.key.as_ref())
            .zip(topic.value.as_ref().or(self.value.as_ref()));
        let checked = if topic.is_pattern {
            Err(format!("{name} {PATTERN_NOT_WRITABLE}"))
        } else {
            cx.description.check_routed_topic(name)
        };

        match checked.and_then(|()| {
            formats.ok_or_else(|| {
                format!("the topic {name} needs formats; use key_format or value_format")
            })
        }) {
            Ok((keys, values)) => {
                let number = topic
                    .partitioner
                    .as_ref()
                    .zip(key)
                    .and_then(|(partitioner, key)| partitioner.number(key));
                let route = Route {
                    topic: Some((name, keys.shape)),
                    number,
                };
                self.sink
                    .send_record(cx, route, (keys, key), (values, value), true)
            }
            Err(problem) => Ok(cx.handle(Stage::Production, None, &problem.into())?),
        }
    }
}
