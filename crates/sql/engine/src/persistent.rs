//! Persistent queries, each of which runs as a Streams application until terminated.

use std::sync::Arc;

use ottla_sql_language::{SqlError, SqlResult};
use ottla_streams_core::{Store, Topology};
use ottla_wire::common::topic_name;

use crate::command::QueryStartParams;
use crate::explain::Explanation;
use crate::processing_log::{Logger, ProcessingLog};
use crate::properties::{
    EXACTLY_ONCE, GUARANTEE, PERSISTENT_PREFIX, SERVICE_ID, Settings, THROW_ON_TIMESTAMP,
};
use crate::property_map::Properties;
use crate::run::data::{Key, Values};
use crate::run::state_limit::StateLimit;
use crate::run::{Builder, records};
use crate::source::{QueryTopic, Source};
use crate::step::{Channel, JoinStrategy, Op, Sink, Step};

pub struct PersistentQuery {
    pub id: String,
    /// `_confluent-ksql-SERVICEquery_ID`.
    pub application_id: String,
    pub statement: String,
    pub sources: Vec<Arc<Source>>,
    /// The output stream or table. `None` if the query materializes a SOURCE TABLE.
    pub sink: Option<Arc<Source>>,
    pub overrides: Properties,
    pub is_insert: bool,
    /// `None` if the query was created by an earlier release or from a queries file.
    pub start: Option<QueryStartParams>,
    /// Whether the session or the server sets `processing.guarantee`.
    pub has_own_guarantee: bool,
    /// The query's SELECT in canonical form. Empty if the query materializes a SOURCE TABLE.
    pub(crate) select: String,
    pub(crate) step: Step,
    pub(crate) output: Option<Sink>,
    streams: Properties,
    stops_without_time: bool,
}

pub(crate) struct QueryIdentity<'a> {
    pub(crate) id: String,
    pub(crate) statement: &'a str,
    pub(crate) select: String,
    pub(crate) overrides: &'a Properties,
    pub(crate) is_insert: bool,
}

impl PersistentQuery {
    pub(crate) fn new(
        identity: QueryIdentity<'_>,
        settings: &Settings,
        step: Step,
        output: Option<Sink>,
    ) -> SqlResult<PersistentQuery> {
        let [service, prefix] = [SERVICE_ID, PERSISTENT_PREFIX]
            .map(|property| settings.text(property).unwrap_or_default());

        let legal: String = identity
            .id
            .chars()
            .map(|letter| {
                if letter.is_ascii_alphanumeric() || "._-".contains(letter) {
                    letter
                } else {
                    '_'
                }
            })
            .collect();

        let streams =
            settings.persistent_config(step.source_steps().all(|reading| reading.from_beginning));
        let query = PersistentQuery {
            application_id: format!("_confluent-ksql-{service}{prefix}{legal}"),
            id: identity.id,
            statement: identity.statement.to_owned(),
            select: identity.select,
            sources: step.sources(),
            sink: output.as_ref().map(|output| output.source.clone()),
            overrides: identity.overrides.clone(),
            is_insert: identity.is_insert,
            start: settings.start.clone(),
            has_own_guarantee: settings.sets(GUARANTEE),
            streams,
            stops_without_time: settings.is_on(THROW_ON_TIMESTAMP),
            step,
            output,
        };

        // A foreign-key join's subscription topic has the longest internal topic name.
        let longest = |topic: &QueryTopic| format!("{}-subscription-registration", topic.name);
        let problem = query
            .internal_topics()
            .iter()
            .find_map(|topic| topic_name::validate(&longest(topic)).err());
        problem.map_or(Ok(query), |problem| {
            Err(SqlError::new(format!(
                "Invalid internal topic name for this query. Choose a shorter name. {problem}"
            )))
        })
    }

    /// Adds the query's operators to a Streams topology.
    pub fn build(&self, app: &Topology, log: &ProcessingLog) {
        let builder = self.build_operators(app, log);
        if let Some(output) = &self.output {
            builder.add_shortcut(&self.step, output);
        }
    }

    /// Like [`PersistentQuery::build`], but without the fast path that bypasses the operators.
    pub(crate) fn build_operators<'a>(
        &self,
        app: &'a Topology,
        log: &ProcessingLog,
    ) -> Builder<'a> {
        let builder = Builder {
            app,
            log: Logger::new(&self.id, log),
            stops_without_time: self.stops_without_time,
            is_persistent: true,
            is_one_off: false,
            is_changelog: false,
            room: self.room().map(Arc::new),
        };
        builder.persistent(&self.step, self.output.as_ref());
        builder
    }

    /// The size limit of each group's state, if the query ends in an aggregation.
    fn room(&self) -> Option<StateLimit> {
        let (Op::Aggregate(aggregation), Some(output)) = (&self.step.origin().op, &self.output)
        else {
            return None;
        };
        let changelog = self.topic_of(&aggregation.store, "changelog").name;
        Some(StateLimit::new(
            &self.step,
            (changelog, &aggregation.store),
            output,
            &self.streams,
        ))
    }

    pub fn is_exactly_once(&self) -> bool {
        self.streams
            .get(GUARANTEE)
            .is_some_and(|guarantee| guarantee == EXACTLY_ONCE)
    }

    /// Returns the unprefixed Streams config. Precedence: session, server, defaults.
    pub fn streams_properties(&self) -> Properties {
        self.streams.clone()
    }

    /// Whether the query consumes `topic` from the earliest offset.
    pub fn from_beginning(&self, topic: &str) -> bool {
        self.step.reads_from_beginning(topic)
    }

    /// The sink, and the repartition topics and changelogs that hold rows.
    pub fn topics(&self) -> Vec<QueryTopic> {
        self.sink
            .iter()
            .map(|sink| sink.layout())
            .chain(self.internal_topics())
            .collect()
    }

    /// Returns the window store, and how many ms after its end a window closes.
    pub fn windows(&self) -> Option<(Store<Key, Values>, i64)> {
        self.step.walk().into_iter().find_map(|step| {
            let Op::Aggregate(aggregation) = &step.op else {
                return None;
            };
            let window = aggregation.window?;
            let gap = if window.advance.is_none() {
                window.size + 1
            } else {
                0
            };
            Some((records::store(&aggregation.store), window.grace + gap))
        })
    }

    /// The number of stateful tasks that the query may have per partition.
    pub fn max_stateful_tasks(&self) -> usize {
        self.step.max_stateful_tasks()
    }

    pub fn explain(&self) -> Explanation {
        Explanation::new(&self.id, &self.step, self.sink.as_ref())
    }

    pub(crate) fn topic_of(&self, channel: &Channel, ending: &str) -> QueryTopic {
        QueryTopic {
            name: format!("{}-{}-{ending}", self.application_id, channel.layout.name),
            ..QueryTopic::clone(&channel.layout)
        }
    }

    pub(crate) fn internal_topics(&self) -> Vec<QueryTopic> {
        let mut topics = Vec::new();
        for step in self.step.walk() {
            match &step.op {
                Op::Repartition(topic) => topics.push(self.topic_of(topic, "repartition")),
                Op::Materialize(store) => topics.push(self.topic_of(store, "changelog")),
                Op::Aggregate(aggregation) => {
                    topics.extend(
                        aggregation
                            .repartition
                            .iter()
                            .map(|topic| self.topic_of(topic, "repartition")),
                    );
                    topics.push(QueryTopic {
                        window: step.key.window,
                        ..self.topic_of(&aggregation.store, "changelog")
                    });
                }
                Op::Join(joining) => {
                    if let JoinStrategy::Streams { stores, .. } = &joining.how {
                        topics.extend(stores.iter().map(|store| self.topic_of(store, "changelog")));
                    }
                }
                _ => {}
            }
        }

        topics
    }
}
