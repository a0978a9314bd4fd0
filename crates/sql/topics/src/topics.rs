//! Exposes a cluster's topics as queryable tables for one user.

use std::sync::Arc;

use ottla_client_core::consumer::CLOSE_TIMEOUT;
use ottla_client_core::{
    Admin, ClientConfig, ClientConfigBuilder, ConfigError, Consumer, ConsumerRecord,
    replication_factor,
};
use ottla_sql::{Engine, MemoryTopics, Properties, Source};
use ottla_sql_formats::SchemaRegistry;
use ottla_sql_language::ast::{Identifier, SourceKind, Statement};
use ottla_sql_language::{LogicalSchema, SqlError, SqlResult, Value};

use crate::answer::run_ad_hoc_query;
use crate::cluster::Cluster;
use crate::confinement::Confinement;
use crate::follow::follow;
use crate::inferred::InferredTopic;
use crate::links::without_links;
use crate::naming::{self, resolve_tables};
use crate::reading::Converter;
use crate::run::{QueryContext, Request, ServerRows, SessionClients};
use crate::statement::{split_explain, uses_standard_engine, with_quoted_topics};
use crate::worker::{self, Sink, Worker};

/// Consumer properties that a session cannot override.
pub const FIXED_CONFIG: [(&str, &str); 2] = [
    ("isolation.level", "read_committed"),
    ("auto.offset.reset", "earliest"),
];

/// Completes the config of the consumer for [`Topics::new`].
pub fn consumer_config(builder: ClientConfigBuilder) -> Result<ClientConfig, ConfigError> {
    let own = [
        ("enable.auto.commit", "false"),
        ("allow.auto.create.topics", "false"),
        // A long poll at the end of a partition would delay the next scan.
        ("fetch.max.wait.ms", "50"),
    ];
    let config = own
        .into_iter()
        .chain(FIXED_CONFIG)
        .fold(builder, |builder, (key, value)| builder.flag(key, value))
        .build()?;
    // Keep fetches small: a paused partition pins its whole response, and samples are small.
    config.or_default("max.partition.fetch.bytes", "262144")
}

/// Clients, a registry and the declared sources. Queries share a consumer and run one at a time.
pub struct Topics {
    shared: Arc<SessionClients>,
    engine: Engine,
    convert: Option<Arc<Converter>>,
    pub(crate) server_rows: ServerRows,
}

pub struct Description {
    pub source: Arc<Source>,
    /// Advice on how to improve the inferred columns.
    pub hint: Option<String>,
}

impl Topics {
    /// `max_bytes` is the approximate memory limit for a query's grouping, joins and sorts.
    pub fn new(
        admin: Admin,
        consumer: Consumer,
        registry: Option<Arc<dyn SchemaRegistry>>,
        max_bytes: usize,
    ) -> SqlResult<Topics> {
        Topics::with_confinement(admin, consumer, registry, max_bytes, Confinement::default())
    }

    pub fn with_confinement(
        admin: Admin,
        consumer: Consumer,
        registry: Option<Arc<dyn SchemaRegistry>>,
        max_bytes: usize,
        confinement: Confinement,
    ) -> SqlResult<Topics> {
        let engine = Engine::new(&Properties::new(), registry.clone())?;
        let cluster = Cluster {
            admin,
            consumer,
            confinement,
        };
        Ok(Topics {
            shared: Arc::new(SessionClients {
                cluster,
                registry,
                max_bytes,
                query_lock: Arc::default(),
            }),
            engine,
            convert: None,
            server_rows: ServerRows::new(),
        })
    }

    /// Passes each record of an undeclared topic through `convert`, before its columns are inferred
    /// or read.
    pub fn convert_records(
        &mut self,
        convert: impl Fn(&mut ConsumerRecord) + Send + Sync + 'static,
    ) {
        self.convert = Some(Arc::new(convert));
    }

    /// Returns the conversion for the next query. A declared source has its own formats.
    fn converter(&self) -> Option<Box<Converter>> {
        let convert = self.convert.clone()?;
        let declared = Vec::from_iter(self.engine.sources().map(|source| source.topic.clone()));
        Some(Box::new(move |record: &mut ConsumerRecord| {
            if !declared.iter().any(|topic| **topic == *record.topic) {
                convert(record);
            }
        }))
    }

    /// Waits until the thread of a cancelled query has ended, and closes the consumer.
    pub async fn close(self) {
        let _turn = self.shared.query_lock.lock().await;
        // Ignore errors: a groupless consumer has nothing to commit.
        let _ = self.shared.cluster.consumer.close(CLOSE_TIMEOUT).await;
    }

    pub fn admin(&self) -> &Admin {
        &self.shared.cluster.admin
    }

    pub(crate) async fn has_deleted_records(&self, topic: &str) -> bool {
        self.shared
            .cluster
            .snapshot(topic)
            .await
            .is_ok_and(|snapshot| snapshot.spans.values().any(|span| span.start > 0))
    }

    /// The engine that holds the declared sources and types.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the sorted topic names.
    pub async fn names(&self) -> anyhow::Result<Vec<String>> {
        self.shared.names().await
    }

    /// Returns whether the identifier `name` can refer to `topic`.
    pub fn matches_topic(name: &str, topic: &str) -> bool {
        naming::name_matches_topic(name, topic)
    }

    /// Executes CREATE or DROP locally, without creating topics or registering schemas.
    pub async fn declare(
        &mut self,
        statement: &Statement,
        text: &str,
        properties: &Properties,
    ) -> anyhow::Result<()> {
        let names = self.names().await?;
        let topics = MemoryTopics::default();
        names.iter().for_each(|name| topics.insert(name, 1, 1));

        if let Statement::CreateSource(create) = statement
            && let Some(Value::String(name)) = create
                .properties
                .get("KAFKA_TOPIC")
                .map(|topic| &topic.value)
            && let Some(name) = names.iter().find(|known| known.as_str() == &**name)
        {
            // PARTITIONS and REPLICAS are compared with the real topic.
            for topic in self
                .admin()
                .describe_topics(std::slice::from_ref(name))
                .await
                .into_values()
            {
                let topic = topic?;
                let replicas = replication_factor(self.admin(), &topic).await;
                topics.insert(
                    name,
                    topic.partitions.len().try_into()?,
                    replicas.try_into()?,
                );
            }
        }

        let mut engine = self.engine.clone();
        engine.apply(&engine.plan(statement, text, properties, &topics)?.command)?;

        if let Some(source) = engine.sources().find(|source| {
            !names.contains(&source.topic) && self.engine.source(&source.name).is_none()
        }) {
            return Err(SqlError::new(format!(
                "There is no topic {}, and without a server none is created.",
                source.topic
            ))
            .into());
        }

        self.engine = engine;
        Ok(())
    }

    /// Describes a declared source, or else a topic. `text` is what the name's span refers to.
    pub async fn describe(&self, name: &Identifier, text: &str) -> anyhow::Result<Description> {
        if let Some(source) = self.engine.source(&name.name) {
            return Ok(Description {
                source: Arc::clone(source),
                hint: None,
            });
        }
        let name = name.clone();
        let text = text.to_owned();
        let describe = move |run: &QueryContext<'_>| {
            let table = resolve_tables(run, &[name], &text)?.remove(0);
            Ok(Description {
                source: Arc::clone(table.source()),
                hint: table.inferred_topic().and_then(InferredTopic::hint),
            })
        };
        self.run(Request::default(), describe, &mut NullSink).await
    }

    /// Runs a query. Returns false if unreadable records were skipped, and a [`SqlError`] if the
    /// query is invalid. Dropping the future cancels the query.
    pub async fn answer(&self, request: Request, sink: &mut impl Sink) -> anyhow::Result<bool> {
        let query = |run: &QueryContext<'_>| {
            let (explains, text) = split_explain(&run.request.text);
            match uses_standard_engine(&text, |name| {
                run.engine
                    .source(name)
                    .is_some_and(|source| source.kind == SourceKind::Table)
            }) {
                true => run_ad_hoc_query(run, &text, explains),
                false => follow(run, &with_quoted_topics(&text), explains),
            }
        };
        self.run(request, query, sink).await
    }

    /// Runs `work` on a worker, one query at a time, and passes its events to `sink`.
    async fn run<T: Send + 'static>(
        &self,
        request: Request,
        work: impl FnOnce(&QueryContext<'_>) -> anyhow::Result<T> + Send + 'static,
        sink: &mut impl Sink,
    ) -> anyhow::Result<T> {
        let shared = Arc::clone(&self.shared);
        let engine = self.engine.clone();
        let convert = self.converter();
        let server_rows = self.server_rows.clone();
        let settings = engine.ad_hoc_settings(&request.properties)?;
        let query_lock = Arc::clone(&shared.query_lock).lock_owned().await;

        let job = move |worker: &Worker| {
            let properties = &request.properties;
            let row_limit = request.row_limit;
            let outcome = work(&QueryContext {
                shared: &shared,
                worker,
                engine: &engine,
                convert: convert.as_deref(),
                server_rows: &server_rows,
                properties,
                request: &request,
                settings,
                row_limit,
            });

            shared.cluster.rest();
            drop(query_lock);
            outcome
        };

        worker::run(
            Box::new(job),
            self.shared.cluster.confinement.max_written_bytes,
            sink,
        )
        .await
        .map_err(|mut error| {
            if let Some(refusal) = error.downcast_mut::<SqlError>() {
                refusal.message = without_links(&refusal.message);
            }
            error
        })
    }
}

/// A compile-time check that these futures are `Send`, which servers require.
#[expect(dead_code, reason = "the compiler checks it")]
fn futures_are_send<'a>(
    topics: &'a Topics,
    request: Request,
    name: &'a Identifier,
    sink: &'a mut NullSink,
) -> impl Send + 'a {
    (
        topics.answer(request, sink),
        topics.describe(name, ""),
        topics.names(),
    )
}

pub(crate) struct NullSink;

impl Sink for NullSink {
    fn begin(&mut self, _: &LogicalSchema) -> anyhow::Result<()> {
        Ok(())
    }

    fn row(&mut self, _: &[Value], _: bool) -> anyhow::Result<()> {
        Ok(())
    }

    fn warn(&mut self, _: &str) -> anyhow::Result<()> {
        Ok(())
    }

    fn notice(&mut self, _: &str) -> anyhow::Result<()> {
        Ok(())
    }
}
