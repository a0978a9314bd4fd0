//! The environment of one test case: its engine, and its initial topics and schemas.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use indexmap::IndexMap;
use ottla_sql::{AppliedCommand, Engine, MemoryTopics, Properties, Source, Topics};
use ottla_sql_formats::{MemoryRegistry, Part, SchemaRegistry, SchemaText, subject};
use ottla_sql_language::ast::{CreateSource, Statement};
use ottla_sql_language::{Grammar, SqlResult, Value, split};
use ottla_wire::common::java::hash::{bucket, capacity};

use crate::case::Case;

pub(crate) const SERVICE_ID: &str = "some.ksql.service.id";
/// The partition count for topics that the case does not declare explicitly.
pub(crate) const DEFAULT_PARTITIONS: i32 = 4;
/// The first id for referenced schemas, above any schema id that test cases use.
const FIRST_REFERENCE_ID: i32 = 1_000_001;
const MAX_FILE_BYTES: u64 = 256 << 20;

/// Reads a text file in UTF-8, or with a byte order mark.
pub(crate) fn read_text(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("it has more than {} MiB", MAX_FILE_BYTES >> 20));
    }
    let text = ottla_wire::common::text::decode(&bytes).map_err(|error| error.to_string())?;
    Ok(text.into_owned())
}

pub(crate) struct PresetSchema {
    pub(crate) subject: String,
    pub(crate) schema: SchemaText,
    pub(crate) id: i32,
}

pub(crate) struct TestEnv {
    pub(crate) engine: Engine,
    pub(crate) topics: MemoryTopics,
    pub(crate) registry: Arc<MemoryRegistry>,
}

impl TestEnv {
    pub(crate) fn new() -> Result<TestEnv, String> {
        TestEnv::with_registry(MemoryRegistry::default())
    }

    pub(crate) fn with_registry(registry: MemoryRegistry) -> Result<TestEnv, String> {
        let properties = [
            ("ksql.service.id", SERVICE_ID),
            ("auto.offset.reset", "earliest"),
            ("ksql.streams.statestore.cache.max.bytes", "0"),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let registry = Arc::new(registry);
        let engine = Engine::new(&properties.into(), Some(registry.clone()))
            .map_err(|error| error.message)?;
        Ok(TestEnv {
            engine,
            topics: MemoryTopics::default(),
            registry,
        })
    }

    /// Builds a case's environment. Also returns its schemas in registration order.
    pub(crate) fn from_case(case: &Case) -> Result<(TestEnv, Vec<PresetSchema>), String> {
        let world = TestEnv::new()?;
        let mut references = IndexMap::new();
        let mut schemas = IndexMap::new();
        for topic in &case.topics {
            world
                .topics
                .insert(&topic.name, topic.partitions, topic.replicas);
            for given in &topic.schemas {
                references.extend(given.references.iter().cloned());
                schemas.insert(
                    (topic.name.clone(), given.part),
                    (given.schema.clone(), given.id),
                );
            }
        }

        let named = || {
            case.inputs
                .iter()
                .chain(&case.outputs)
                .map(|record| record.topic.as_str())
        };

        // A scratch engine that only learns the custom types, which later statements need to parse.
        let mut types = TestEnv::new()?;
        for piece in split(&case.statements.join("\n")) {
            // An invalid statement is reported later, when it is executed.
            match piece.parse(&types.engine, Grammar::Server) {
                Ok(statement @ Statement::CreateType { .. }) => {
                    drop(types.execute(&statement, piece.text, &case.properties))
                }
                Ok(Statement::CreateSource(create)) if !create.elements.is_empty() => {
                    world.ensure_topic(&create, DEFAULT_PARTITIONS);
                    for (place, schema) in declared_schemas(&create, &case.properties) {
                        schemas.entry(place).or_insert((schema, None));
                    }
                }
                _ => {}
            }
        }

        for topic in named().filter(|topic| world.topics.describe(topic) == Ok(None)) {
            world.topics.insert(topic, DEFAULT_PARTITIONS, 1);
        }

        // Cases rely on how ksqlDB's runner assigns schema ids: starting at 1, topics in Java
        // `HashMap` order, key before value.
        let buckets = capacity(world.topics.all().len());
        let mut presets = Vec::new();

        schemas.sort_by_cached_key(|(topic, part), (_, id)| {
            (
                id.is_none(),
                bucket(topic.as_str(), buckets),
                topic.clone(),
                *part == Part::Value,
            )
        });

        let references = references
            .into_iter()
            .zip(FIRST_REFERENCE_ID..)
            .map(|((subject, schema), id)| (subject, schema, Some(id)));
        let own = schemas
            .into_iter()
            .map(|((topic, part), (schema, id))| (subject(&topic, part), schema, id));

        for (subject, schema, id) in references.chain(own) {
            let id = id.map_or_else(
                || world.registry.register(&subject, &schema),
                |id| world.registry.import(&subject, &schema, id),
            );
            presets.push(PresetSchema {
                id: id
                    .map_err(|error| format!("cannot register the schema of {subject}: {error}"))?,
                subject,
                schema,
            });
        }

        Ok((world, presets))
    }

    /// Creates the statement's topic if it does not exist.
    pub(crate) fn ensure_topic(&self, create: &CreateSource, default_partitions: i32) {
        let number = |name: &str| {
            let value = &create.properties.get(name)?.value;
            value
                .as_i64()
                .or_else(|| value.as_str()?.parse().ok())
                .filter(|number| *number > 0)
        };

        if let Some(topic) =
            topic_of(create).filter(|topic| self.topics.describe(topic) == Ok(None))
        {
            let partitions = number("PARTITIONS")
                .and_then(|number| number.try_into().ok())
                .unwrap_or(default_partitions);
            self.topics.insert(
                topic,
                partitions,
                number("REPLICAS")
                    .and_then(|number| number.try_into().ok())
                    .unwrap_or(1),
            );
        }
    }

    /// Removes PARTITIONS and REPLICAS from a statement whose topic exists, because ksqlDB's runner
    /// never checks them.
    pub(crate) fn accept_existing_topic(&self, statement: &mut Statement) {
        let (name, properties) = match statement {
            Statement::CreateSource(create) => (&create.name, &mut create.properties),
            Statement::CreateAsSelect(create) => (&create.name, &mut create.properties),
            _ => return,
        };
        let topic = properties
            .get("KAFKA_TOPIC")
            .and_then(|topic| topic.value.as_str())
            .unwrap_or(&name.name);
        if self.topics.describe(topic) != Ok(None) {
            let is_count = |value: &Value| {
                value
                    .as_i64()
                    .is_some_and(|count| (1..=i16::MAX.into()).contains(&count))
            };
            properties.0.retain(|property| {
                !(matches!(&*property.name, "PARTITIONS" | "REPLICAS") && is_count(&property.value))
            });
        }
    }

    pub(crate) fn execute(
        &mut self,
        statement: &Statement,
        text: &str,
        session: &Properties,
    ) -> SqlResult<AppliedCommand> {
        self.engine.execute(statement, text, session, &self.topics)
    }

    /// Returns the source that a statement creates in an empty catalog.
    pub(crate) fn declare(
        &mut self,
        create: &CreateSource,
        session: &Properties,
    ) -> Result<Arc<Source>, String> {
        self.ensure_topic(create, 1);
        let statement = Statement::CreateSource(create.clone());
        self.execute(&statement, &format!("{statement};"), session)
            .map_err(|error| error.message)?;
        self.engine
            .source(&create.name.name)
            .cloned()
            .ok_or_else(|| format!("the statement makes no source {}", create.name.name))
    }
}

fn topic_of(create: &CreateSource) -> Option<&str> {
    create.properties.get("KAFKA_TOPIC")?.value.as_str()
}

/// Returns the schemas derived from the columns that a statement declares.
fn declared_schemas(
    create: &CreateSource,
    session: &Properties,
) -> Vec<((String, Part), SchemaText)> {
    let Ok(mut scratch) = TestEnv::new() else {
        return Vec::new();
    };
    let Ok(source) = scratch.declare(create, session) else {
        return Vec::new();
    };

    let schema = |part| {
        Some((
            (source.topic.clone(), part),
            scratch
                .registry
                .latest(&subject(&source.topic, part))
                .ok()??
                .schema,
        ))
    };

    [Part::Key, Part::Value]
        .into_iter()
        .filter_map(schema)
        .collect()
}
