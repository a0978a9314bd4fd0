//! The engine, the topics and the registry of one case, and what exists before its first statement.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use ottla_sql::{Applied, Engine, MemoryTopics, Properties, Source, Topics};
use ottla_sql_formats::{MemoryRegistry, Part, SchemaRegistry, SchemaText, subject};
use ottla_sql_language::ast::{CreateSource, Statement};
use ottla_sql_language::{Grammar, SqlResult, split};

use crate::case::Case;

pub(crate) const SERVICE_ID: &str = "some.ksql.service.id";
/// The partitions of a topic that only a statement or a record names.
pub(crate) const DEFAULT_PARTITIONS: i32 = 4;
const MAX_FILE_BYTES: u64 = 256 << 20;

/// Reads a file in any encoding in which people save one.
pub(crate) fn read_text(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    std::fs::File::open(file).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(format!("it has more than {} MiB", MAX_FILE_BYTES >> 20));
    }
    Ok(ottla_wire::common::text::decode(&bytes).into_owned())
}

/// A schema that is registered before the first statement.
pub(crate) struct Preset {
    pub(crate) subject: String,
    pub(crate) schema: SchemaText,
    pub(crate) id: Option<i32>,
}

pub(crate) struct World {
    pub(crate) engine: Engine,
    pub(crate) topics: MemoryTopics,
    pub(crate) registry: Arc<MemoryRegistry>,
}

impl World {
    pub(crate) fn new() -> Result<World, String> {
        World::over(MemoryRegistry::default())
    }

    pub(crate) fn over(registry: MemoryRegistry) -> Result<World, String> {
        let properties = [("ksql.service.id", SERVICE_ID), ("auto.offset.reset", "earliest"), ("ksql.streams.statestore.cache.max.bytes", "0")];
        let (properties, registry) = (properties.map(|(key, value)| (key.to_owned(), value.to_owned())), Arc::new(registry));
        let engine = Engine::new(&properties.into(), Some(registry.clone())).map_err(|error| error.message)?;
        Ok(World { engine, topics: MemoryTopics::default(), registry })
    }

    /// Returns a world with the topics and the schemas of a case, and those schemas in the order of
    /// their registration. The topic of a query's sink is left to its statement.
    pub(crate) fn of_case(case: &Case) -> Result<(World, Vec<Preset>), String> {
        let (world, mut presets) = (World::new()?, Vec::new());
        for topic in &case.topics {
            world.topics.insert(&topic.name, topic.partitions, topic.replicas);
            for given in &topic.schemas {
                presets.extend(given.references.iter().map(|(name, schema)| Preset { subject: name.clone(), schema: schema.clone(), id: None }));
                presets.push(Preset { subject: subject(&topic.name, given.part), schema: given.schema.clone(), id: given.id });
            }
        }
        let mut types = World::new()?;
        for piece in split(&case.statements.join("\n")) {
            // A statement that is wrong gets its error when its turn comes.
            match piece.parse(&types.engine, Grammar::Server) {
                Ok(statement @ Statement::CreateType { .. }) => drop(types.execute(&statement, piece.text, &case.properties)),
                Ok(Statement::CreateSource(create)) => {
                    let is_named = |topic: &str| case.inputs.iter().chain(&case.outputs).any(|record| record.topic == topic);
                    if !create.elements.is_empty() || topic_of(&create).is_some_and(is_named) {
                        world.ensure_topic(&create, DEFAULT_PARTITIONS);
                    }
                    for preset in declared_schemas(&create, &case.properties) {
                        if presets.iter().all(|known| known.subject != preset.subject) {
                            presets.push(preset);
                        }
                    }
                }
                _ => {}
            }
        }
        // A schema with an id comes as early as its references allow, so that no other takes the id.
        presets.sort_by_key(|preset| preset.id.is_none() || !preset.schema.references.is_empty());
        let mut taken = presets.iter().filter_map(|preset| preset.id).max().unwrap_or(0);
        let has_late_ids = presets.iter().any(|preset| preset.id.is_some() && !preset.schema.references.is_empty());
        for preset in &mut presets {
            if has_late_ids && preset.id.is_none() {
                taken = taken.saturating_add(1);
                preset.id = Some(taken);
            }
            let registered = match preset.id {
                Some(id) => world.registry.import(&preset.subject, &preset.schema, id),
                None => world.registry.register(&preset.subject, &preset.schema),
            };
            registered.map_err(|error| format!("cannot register the schema of {}: {error}", preset.subject))?;
        }
        Ok((world, presets))
    }

    /// Creates the topic of a source unless it exists.
    pub(crate) fn ensure_topic(&self, create: &CreateSource, default_partitions: i32) {
        let number = |name: &str| {
            let value = &create.properties.get(name)?.value;
            value.as_i64().or_else(|| value.as_str()?.parse().ok()).filter(|number| *number > 0)
        };
        if let Some(topic) = topic_of(create).filter(|topic| self.topics.describe(topic) == Ok(None)) {
            let partitions = number("PARTITIONS").and_then(|number| number.try_into().ok()).unwrap_or(default_partitions);
            self.topics.insert(topic, partitions, number("REPLICAS").and_then(|number| number.try_into().ok()).unwrap_or(1));
        }
    }

    pub(crate) fn execute(&mut self, statement: &Statement, text: &str, session: &Properties) -> SqlResult<Applied> {
        self.engine.execute(statement, text, session, &self.topics)
    }

    /// Returns the source that a statement makes where nothing else exists.
    pub(crate) fn declare(&mut self, create: &CreateSource, session: &Properties) -> Result<Arc<Source>, String> {
        self.ensure_topic(create, 1);
        let statement = Statement::CreateSource(create.clone());
        self.execute(&statement, &format!("{statement};"), session).map_err(|error| error.message)?;
        self.engine.source(&create.name.name).cloned().ok_or_else(|| format!("the statement makes no source {}", create.name.name))
    }
}

fn topic_of(create: &CreateSource) -> Option<&str> {
    create.properties.get("KAFKA_TOPIC")?.value.as_str()
}

/// Returns the schemas that follow from a statement's own columns.
fn declared_schemas(create: &CreateSource, session: &Properties) -> Vec<Preset> {
    let Ok(mut scratch) = World::new() else { return Vec::new() };
    let Ok(source) = scratch.declare(create, session) else { return Vec::new() };
    let preset = |part| {
        let subject = subject(&source.topic, part);
        Some(Preset { schema: scratch.registry.latest(&subject).ok()??.schema, subject, id: None })
    };
    [Part::Key, Part::Value].into_iter().filter_map(preset).collect()
}
