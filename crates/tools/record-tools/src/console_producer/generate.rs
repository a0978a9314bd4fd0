//! `--generate` produces synthetic records instead of reading input.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::Context;
use clap::Arg;
use ottla_cli::args::{optional_value, value};
use ottla_cli::exit::{Failure, Usage, excerpt};
use ottla_cli::session::Session;
use ottla_generator::quickstarts;
use ottla_generator::{Generator, UnionEncoding};
use ottla_schema::SchemaType;
use ottla_schema::limits::TEXT_BYTES;
use ottla_serdes_core::{LocalSchema, References};
use ottla_wire::common::random::Random;
use ottla_wire::common::text;

use super::pacer::Pacer;
use crate::schema_options;

/// The default records per second, if neither `--rate` nor `--count` is given.
pub(super) const DEFAULT_RATE: f64 = 10.0;

pub(super) fn args() -> [Arg; 5] {
    [
        optional_value(
            "generate",
            "SOURCE",
            "Generate test records from a quickstart or schema",
        )
        .long_help(format!(
            "Generate test records instead of reading standard input. SOURCE is a file with an \
             Avro schema or a JSON Schema, or a quickstart. Without it, --sample or the value \
             schema is used. Quickstarts: {}",
            quickstarts::NAMES.join(", ")
        )),
        value(
            "sample",
            "FILE",
            "Generate records like this JSON file or object",
        )
        .long_help("Generate records like this JSON file or object. Requires --generate"),
        value(
            "generate-key",
            "FIELD",
            "Use this generated field as the key",
        )
        .long_help("Use this generated field as the key [default: the quickstart's key field]"),
        value(
            "count",
            "N",
            "Number of records to generate [default: unlimited]",
        ),
        value(
            "seed",
            "N",
            "Random seed, to generate the same records again",
        ),
    ]
}

/// The schema or samples from which records are generated.
#[derive(Clone, Debug)]
pub(super) enum GeneratorSource {
    /// A built-in quickstart schema, or a schema file.
    Schema(LocalSchema),
    Samples(String),
    /// Generate from the schema that is used to serialize the values.
    Encoding,
}

/// Which records to generate.
#[derive(Clone, Debug)]
pub(super) struct Generation {
    pub(super) model: GeneratorSource,
    pub(super) key_field: Option<String>,
    /// Whether `--key` sets the same key for all records.
    pub(super) has_fixed_key: bool,
    pub(super) count: Option<u64>,
    pub(super) rate: Option<f64>,
    pub(super) seed: Option<i64>,
}

impl GeneratorSource {
    /// `source` is a quickstart or a schema file, or is empty if `--generate` has no value.
    pub(super) fn load(
        source: &str,
        sample: Option<&str>,
        encoding: text::Encoding,
    ) -> anyhow::Result<GeneratorSource> {
        match (source, sample) {
            ("", None) => Ok(GeneratorSource::Encoding),
            ("", Some(sample)) => read_samples(sample, encoding).map(GeneratorSource::Samples),
            (_, None) => load_schema(source).map(GeneratorSource::Schema),
            (_, Some(_)) => Err(Usage::new(
                "--sample takes the place of the source; write --generate --sample FILE",
            )
            .into()),
        }
    }
}

/// Loads the schema that `--generate` names: a quickstart, or else a file.
fn load_schema(source: &str) -> anyhow::Result<LocalSchema> {
    match quickstarts::find(source) {
        Ok(quickstart) => Ok(LocalSchema::new(
            SchemaType::Avro,
            quickstart.schema,
            References::default(),
        )?),
        Err(_) if source.starts_with('{') => {
            Err(Usage::new("for a sample record, write --generate --sample JSON").into())
        }
        Err(advice) if !Path::new(source).exists() => Err(Failure::new(format!(
            "'{}' is neither a quickstart nor a file",
            excerpt(source)
        ))
        .advise(advice)
        .into()),
        Err(_) => schema_options::load(source, None, &[], References::default()).map_err(|error| {
            Failure::new(format!("{error:#}"))
                .advise("for sample records, write --generate --sample FILE")
                .into()
        }),
    }
}

/// Returns the text of `--sample`, which is a JSON object or the name of a file.
fn read_samples(argument: &str, encoding: text::Encoding) -> anyhow::Result<String> {
    if argument.trim_start().starts_with('{') {
        return Ok(argument.to_owned());
    }

    let mut bytes = Vec::new();
    let length = File::open(argument)
        .and_then(|file| file.take(TEXT_BYTES as u64 + 1).read_to_end(&mut bytes))
        .with_context(|| format!("cannot read {argument}"))?;
    if length > TEXT_BYTES {
        return Err(
            Failure::new(format!("{argument} has more than {} MiB", TEXT_BYTES >> 20))
                .advise("take fewer samples")
                .into(),
        );
    }
    let text = encoding
        .decode(&bytes)
        .with_context(|| argument.to_owned())?;
    Ok(text.into_owned())
}

enum KeySource {
    None,
    /// A field of the value: as JSON if keys have a schema, otherwise as plain text.
    Field {
        name: String,
        as_json: bool,
    },
    /// Keys are generated from the key schema.
    Generated(Box<Generator>),
}

/// Generates keys and values at the configured rate.
pub(super) struct RecordGenerator {
    values: Generator,
    keys: KeySource,
    random: Random,
    /// The number of records left to generate, or `None` if unlimited.
    remaining: Option<u64>,
    /// `None` if the rate is unlimited.
    pacer: Option<Pacer>,
}

impl RecordGenerator {
    /// Creates a generator. `encodings` holds the key and value serialization schemas.
    pub(super) fn new(
        session: &mut Session,
        generation: &Generation,
        encodings: [Option<&LocalSchema>; 2],
    ) -> anyhow::Result<RecordGenerator> {
        let [key_schema, value_schema] = encodings;
        let values = match &generation.model {
            GeneratorSource::Samples(text) => {
                let generator = match value_schema {
                    Some(schema) => Generator::from_samples_and_schema(text, &*schema.parsed),
                    None => Generator::from_samples(text),
                };
                generator.map_err(|reason| Failure::new(format!("--sample: {reason}")))?
            }
            GeneratorSource::Schema(schema) => {
                let is_avro = value_schema
                    .is_some_and(|encoding| encoding.parsed.schema_type() == SchemaType::Avro);
                let unions = if is_avro {
                    UnionEncoding::Named
                } else {
                    UnionEncoding::Bare
                };
                generator(session, schema, unions)?
            }
            GeneratorSource::Encoding => {
                let schema =
                    value_schema.context("--generate needs a source or the values' schema")?;
                generator(session, schema, UnionEncoding::Named)?
            }
        };

        let keys = match (&generation.key_field, key_schema) {
            (Some(name), _) if !values.has_field(name) => {
                return Err(Usage(format!(
                    "--generate-key: the records have no top-level field '{}'",
                    excerpt(name)
                ))
                .into());
            }
            (Some(name), _) => KeySource::Field {
                name: name.clone(),
                as_json: key_schema.is_some(),
            },
            (None, Some(schema)) if !generation.has_fixed_key => {
                KeySource::Generated(Box::new(generator(session, schema, UnionEncoding::Named)?))
            }
            (None, _) => KeySource::None,
        };

        let random = generation.seed.map_or_else(Random::from_entropy, |seed| {
            Random::new(seed.cast_unsigned())
        });
        Ok(RecordGenerator {
            values,
            keys,
            random,
            remaining: generation.count,
            pacer: generation.rate.map(Pacer::new),
        })
    }

    /// Waits until the next record is due, and returns its key and value, or `None` after the last.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<(Option<String>, String)>> {
        if self.remaining == Some(0) {
            return Ok(None);
        }
        self.remaining = self.remaining.map(|remaining| remaining - 1);

        if let Some(pacer) = &mut self.pacer {
            pacer.wait().await;
        }

        let value = self
            .values
            .record(&mut self.random)
            .map_err(generation_error)?;
        let key = match &mut self.keys {
            KeySource::None => None,
            KeySource::Field { name, as_json } => {
                let field =
                    ottla_generator::extract_field(&value, name).filter(|field| !field.is_null());
                field.map(|field| match field.as_str() {
                    Some(text) if !*as_json => text.to_owned(),
                    _ => field.to_string(),
                })
            }
            KeySource::Generated(keys) => {
                Some(keys.record(&mut self.random).map_err(generation_error)?)
            }
        };
        Ok(Some((key, value)))
    }
}

fn generator(
    session: &mut Session,
    schema: &LocalSchema,
    unions: UnionEncoding,
) -> Result<Generator, Failure> {
    if schema.parsed.schema_type() == SchemaType::Protobuf {
        let advice = "provide a sample value with --generate --sample FILE --value-schema FILE, \
                      and the key with --generate-key FIELD";
        return Err(
            Failure::new("cannot generate records from a Protobuf schema alone").advise(advice),
        );
    }

    let generator = Generator::from_schema(&*schema.parsed, &schema.dependencies(), unions)
        .map_err(generation_error)?;
    for warning in generator.warnings() {
        session.warn(warning);
    }
    Ok(generator)
}

fn generation_error(reason: String) -> Failure {
    Failure::new(format!("cannot generate records: {reason}"))
}
