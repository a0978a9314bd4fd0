//! Generates random JSON records for `ottla produce --generate` and the Datagen connector.
//!
//! `avro`, `json_schema` and `samples` compile their input into templates (`template`), from which
//! `writer` generates a record. The caller encodes the record with the schema's codec.
//!
//! Invariant: a record depends only on the seed and its sequence number, never on the clock.
//!
//! This crate is internal: it may change in any release, and `ottla` does not re-export it.

mod annotations;
mod avro;
mod json_schema;
mod pattern;
pub mod quickstarts;
mod samples;
mod template;
#[cfg(test)]
mod tests;
mod writer;

use ottla_java::json::{self, Dialect, Json};
use ottla_schema::{Codec, CodecOptions, Dependency, Schema};
use ottla_wire::common::random::Random;

use self::samples::StringMode;
use self::template::Templates;
use self::writer::Writer;

/// The maximum number of attempts to generate a record that passes JSON Schema validation.
const MAX_RECORD_ATTEMPTS: usize = 200;
/// The number of trial records that must match the schema before sample strings are randomized.
const TRIAL_RECORD_COUNT: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnionEncoding {
    /// Writes a union value without its branch name, for plain JSON topics.
    Bare,
    /// Adds the branch name if there are several branches, so that the encoder need not guess.
    Named,
}

/// Generates random records. Errors are one-line, user-facing messages.
pub struct Generator {
    shapes: Templates,
    /// The number of times each template was used. Counters derive their next value from it.
    uses: Vec<u64>,
    validator: Option<Box<dyn Codec>>,
}

impl Generator {
    /// Creates a generator from an Avro schema with `arg.properties`, or from a JSON Schema.
    pub fn from_schema(
        schema: &dyn Schema,
        dependencies: &[Dependency],
        unions: UnionEncoding,
    ) -> Result<Generator, String> {
        if let Some(types) = ottla_schema::avro::types_of(schema) {
            return Generator::new(
                avro::compile_templates(types, schema.canonical(), unions)?,
                None,
            );
        }
        if schema.schema_type() != ottla_schema::SchemaType::Json {
            return Err("only Avro and JSON Schema are supported".to_owned());
        }
        let validator = schema
            .codec(&CodecOptions {
                validate: true,
                ..CodecOptions::default()
            })
            .map_err(|error| error.to_string())?;
        Generator::new(
            json_schema::compile_templates(schema.canonical(), dependencies)?,
            Some(validator),
        )
    }

    /// Creates a generator that imitates the sample JSON values in `text`.
    pub fn from_samples(text: &str) -> Result<Generator, String> {
        Generator::new(
            samples::infer_templates(&samples::parse_samples(text)?, StringMode::Varied)?,
            None,
        )
    }

    /// Like `from_samples`, but the records must also match `schema`.
    pub fn from_samples_and_schema(text: &str, schema: &dyn Schema) -> Result<Generator, String> {
        let samples = samples::parse_samples(text)?;
        let mut varied = Generator::new(
            samples::infer_templates(&samples, StringMode::Varied)?,
            None,
        )?;
        let codec = schema.codec(&CodecOptions {
            plain_json: true,
            validate: true,
            ..CodecOptions::default()
        });

        // If the sample itself violates the schema, let the encoder report the error later.
        let Some(codec) = codec.ok().filter(|codec| {
            codec
                .encode(&samples[0].to_string(), &mut Vec::new())
                .is_ok()
        }) else {
            return Ok(varied);
        };

        // Some strings, such as enum symbols, must not be randomized.
        let mut random = Random::new(0);
        let fits = (0..TRIAL_RECORD_COUNT).all(|_| {
            varied
                .record(&mut random)
                .is_ok_and(|record| codec.encode(&record, &mut Vec::new()).is_ok())
        });

        Generator::new(
            if fits {
                varied.shapes
            } else {
                samples::infer_templates(&samples, StringMode::Kept)?
            },
            Some(codec),
        )
    }

    fn new(shapes: Templates, validator: Option<Box<dyn Codec>>) -> Result<Generator, String> {
        let mut generator = Generator {
            uses: vec![0; shapes.len()],
            shapes,
            validator,
        };
        // Generate a trial record, so that an unsatisfiable schema fails before anything is sent.
        generator.record(&mut Random::new(0))?;
        generator.continue_after(0);
        Ok(generator)
    }

    /// Returns one warning per ignored annotation.
    pub fn warnings(&self) -> &[String] {
        &self.shapes.warnings
    }

    /// Advances all counters as if `records` records had each used them once.
    pub fn continue_after(&mut self, records: u64) {
        self.uses.fill(records);
    }

    /// Returns the next record as one line of JSON. Avro time types are written as numbers.
    pub fn record(&mut self, random: &mut Random) -> Result<String, String> {
        let mut writer = Writer::new(&self.shapes, &mut self.uses, random);
        let mut refusal = String::new();
        for _ in 0..MAX_RECORD_ATTEMPTS {
            let record = writer.record()?;
            match self
                .validator
                .as_ref()
                .map(|validator| validator.encode(&record, &mut Vec::new()))
            {
                Some(Err(error)) => refusal = error.0,
                _ => return Ok(record),
            }
        }
        Err(format!(
            "none of {MAX_RECORD_ATTEMPTS} random records fits the schema: {refusal}"
        ))
    }

    /// Returns whether records can have this top-level field.
    pub fn has_field(&self, name: &str) -> bool {
        let mut uses = self.uses.clone();
        let mut random = Random::new(0);
        let mut writer = Writer::new(&self.shapes, &mut uses, &mut random);
        (0..MAX_RECORD_ATTEMPTS)
            .map_while(|_| writer.record().ok())
            .any(|record| extract_field(&record, name).is_some())
    }
}

pub fn extract_field<'a>(record: &'a str, name: &str) -> Option<Json<'a>> {
    json::read(record, Dialect::STANDARD)
        .ok()?
        .get(name)
        .cloned()
}
