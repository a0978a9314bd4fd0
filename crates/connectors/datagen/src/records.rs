//! Loads the configured schema, and generates Connect keys and values from it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};

use ottla_connect_api::{Config, ConfigProblem, ConnectError, Data, Result, Schema, Type, Value};
use ottla_data::registry::{self, Options, ValueCodec};
use ottla_generator::{Generator, UnionEncoding, quickstarts};
use ottla_schema::limits::TEXT_BYTES;
use ottla_schema::{Codec, CodecOptions, SchemaType, Strictness};
use ottla_wire::common::random::Random;

use crate::config::{KEY_FIELD, QUICKSTART, SCHEMA_FILENAME, SCHEMA_STRING};

pub(crate) struct RecordGenerator {
    generator: Generator,
    codec: Box<dyn Codec>,
    plan: Box<dyn ValueCodec>,
    /// The position of the key among the fields.
    key: Option<usize>,
}

impl RecordGenerator {
    /// Loads the schema on a blocking thread, because it may read a file.
    pub(crate) async fn load(config: &Config) -> Result<RecordGenerator, ConfigProblem> {
        let config = config.clone();
        let loaded =
            tokio::task::spawn_blocking(move || RecordGenerator::from_config(&config)).await;
        loaded.unwrap_or_else(|error| {
            Err(ConfigProblem::new(
                QUICKSTART,
                format!("The schema cannot be loaded: {error}"),
            ))
        })
    }

    /// Validates the config without reading the schema file, which is on the worker's machine.
    pub(crate) fn validate_offline(config: &Config) -> Option<ConfigProblem> {
        if matches!(source_of_schema(config), Ok(SCHEMA_FILENAME)) {
            None
        } else {
            RecordGenerator::from_config(config).err()
        }
    }

    fn from_config(config: &Config) -> Result<RecordGenerator, ConfigProblem> {
        let source = source_of_schema(config)?;
        let problem = |reason: String| {
            ConfigProblem::new(
                source,
                format!("Invalid value for configuration {source}: {reason}"),
            )
        };
        let value = config.string(source);

        let (text, default_key_field) = match source {
            QUICKSTART => quickstarts::find(value)
                .map(|quickstart| (quickstart.schema.to_owned(), Some(quickstart.key_field)))
                .map_err(problem)?,
            SCHEMA_FILENAME => (
                read(value).map_err(|error| problem(format!("cannot read {value}: {error}")))?,
                None,
            ),
            _ => (value.to_owned(), None),
        };

        let schema = ottla_schema::parse(SchemaType::Avro, &text, &[], Strictness::Stored)
            .map_err(|error| match source {
                // Hide the parse error, which could leak the contents of any local file.
                SCHEMA_FILENAME => problem(format!(
                    "{value} holds no Avro schema; give its text as {SCHEMA_STRING} to see why"
                )),
                _ => problem(error.to_string()),
            })?;

        let mut records = RecordGenerator::from_schema(&*schema).map_err(problem)?;
        if let Some(field) = config.optional(KEY_FIELD).or(default_key_field) {
            let missing = || {
                ConfigProblem::new(
                    KEY_FIELD,
                    format!("The schema does not contain the field provided in '{KEY_FIELD}'"),
                )
            };
            records.key = Some(
                records
                    .plan
                    .schema()
                    .and_then(|schema| schema.index_of(field))
                    .ok_or_else(missing)?,
            );
        }

        Ok(records)
    }

    fn from_schema(schema: &dyn ottla_schema::Schema) -> Result<RecordGenerator, String> {
        if schema.name().is_none() {
            return Err("the schema must be a record".to_owned());
        }

        let mut records = RecordGenerator {
            plan: registry::build_codec(schema, &[], &[], Options::default())
                .map_err(|error| error.to_string())?,
            codec: schema
                .codec(&CodecOptions {
                    plain_json: true,
                    ..CodecOptions::default()
                })
                .map_err(|error| error.to_string())?,
            generator: Generator::from_schema(schema, &[], UnionEncoding::Named)?,
            key: None,
        };

        // Generate one record, so that a schema that always fails is caught by validation.
        records
            .next(&mut Random::new(0))
            .map_err(|error| error.to_string())?;
        records.continue_after(0);
        Ok(records)
    }

    pub(crate) fn warnings(&self) -> &[String] {
        self.generator.warnings()
    }

    pub(crate) fn continue_after(&mut self, records: u64) {
        self.generator.continue_after(records);
    }

    /// Returns a key, a value and their approximate size in bytes.
    pub(crate) fn next(&mut self, random: &mut Random) -> Result<(Data, Data, usize)> {
        let json = self
            .generator
            .record(random)
            .map_err(ConnectError::failed)?;
        let mut bytes = Vec::new();
        self.codec.encode(&json, &mut bytes).map_err(|error| {
            ConnectError::failed(format!("a value does not fit the schema: {error}"))
        })?;

        let value = self
            .plan
            .read(bytes.into(), &|_| {})
            .map_err(ConnectError::failed)?;
        let key = match (self.key, &value.value) {
            (Some(at), Value::Struct(fields)) => Data::new(
                fields.schema().fields()[at].schema.clone(),
                fields.values()[at].clone(),
            ),
            _ => Data::new(Schema::shared(Type::String, true), Value::Null),
        };
        Ok((key, value, json.len()))
    }
}

/// Returns the config key that supplies the schema. Exactly one must be set.
fn source_of_schema(config: &Config) -> Result<&'static str, ConfigProblem> {
    let given: Vec<_> = [QUICKSTART, SCHEMA_STRING, SCHEMA_FILENAME]
        .into_iter()
        .filter(|key| config.optional(key).is_some())
        .collect();
    let [source] = given[..] else {
        let message =
            format!("Must set exactly one of {SCHEMA_STRING}, {SCHEMA_FILENAME}, {QUICKSTART}");
        return Err(ConfigProblem::new(
            given.last().copied().unwrap_or(QUICKSTART),
            message,
        ));
    };
    Ok(source)
}

/// Reads a regular file, falling back to the schema of that name bundled with the Java connector.
fn read(path: &str) -> io::Result<String> {
    let metadata = match (fs::metadata(path), quickstarts::find_by_resource(path)) {
        (Err(error), Some(quickstart)) if error.kind() == ErrorKind::NotFound => {
            return Ok(quickstart.schema.to_owned());
        }
        (metadata, _) => metadata?,
    };

    // Reading a pipe or device could block forever.
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }

    let mut bytes = Vec::new();
    if File::open(path)?
        .take(TEXT_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?
        > TEXT_BYTES
    {
        return Err(io::Error::other(format!(
            "it has more than {TEXT_BYTES} bytes"
        )));
    }

    Ok(ottla_wire::common::text::decode(&bytes)?.into_owned())
}
