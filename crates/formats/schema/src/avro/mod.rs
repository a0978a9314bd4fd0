//! Avro schemas and records, matching a Schema Registry that uses Apache Avro 1.12 for Java.
//!
//! The tools, broker, serializers, Connect and SQL all use this implementation. `apache-avro` is
//! only used to map Rust types for the serializers: it parses, prints and checks compatibility
//! differently from Java, and schema ids depend on the exact canonical text.
//!
//! | File | Purpose |
//! |---|---|
//! | `syntax`, `text` | JSON dialects, and quoting user input in messages |
//! | `types`, `parser`, `names`, `defaults` | the schema model, parsing and validation |
//! | `printer`, `normalize` | canonical, resolved and normalized schema text |
//! | `matching` | matching reader types, branches and fields to the writer's |
//! | `resolution`, `findings` | the compatibility check and its messages |
//! | `hazards` | compatible changes that silently alter values |
//! | `binary`, `fault` | binary encoding primitives, and record errors |
//! | `plan`, `decode`, `encode` | JSON conversion, with `scalar`, `logical`, `union`, `map_order` |
//! | `validate` | record validation without decoding |
//! | `resolver` | converting records from the writer's schema to the reader's |

pub mod binary;
mod decode;
mod defaults;
mod encode;
mod fault;
mod findings;
pub(crate) mod hazards;
mod logical;
mod map_order;
mod matching;
mod names;
mod normalize;
mod parser;
mod plan;
mod printer;
mod resolution;
mod resolver;
mod scalar;
mod syntax;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
mod text;
pub mod types;
mod union;
mod validate;

use std::sync::Arc;

pub use self::encode::write_default;
pub use self::parser::{SchemaNames, scan_names};
use self::plan::CodecPlan;
use self::printer::PrintStyle;
pub use self::resolver::{ExtraFields, Resolver};
pub use self::syntax::Json;
use self::types::{Field, Kind, Types};
use crate::compatibility::Policy;
pub use crate::fault::Fault;
use crate::model::{
    Codec, CodecError, CodecOptions, Dependency, Incompatibility, Schema, SchemaError, SchemaType,
    Strictness,
};

pub(crate) fn parse(
    text: &str,
    dependencies: &[Dependency],
    strictness: Strictness,
) -> Result<Arc<dyn Schema>, SchemaError> {
    let types = parser::parse(text, dependencies, strictness)?;
    let canonical = printer::print(&types, types.root, PrintStyle::Canonical)?;
    Ok(Arc::new(AvroSchema {
        types: Arc::new(types),
        canonical,
        dependencies: dependencies.to_vec(),
        strictness,
    }))
}

/// Returns the types of an Avro schema and its dependencies, or `None` for other formats.
pub fn types_of(schema: &dyn Schema) -> Option<&Arc<Types>> {
    schema.downcast::<AvroSchema>().map(|schema| &schema.types)
}

/// Returns a function that prints a field's default as a codec with these options prints its value.
pub fn default_printer(
    types: &Arc<Types>,
    options: &CodecOptions,
) -> impl Fn(&Field) -> Option<String> + use<> {
    let plan = CodecPlan::new(Arc::clone(types), options);
    move |field| {
        let mut bytes = Vec::new();
        let mut json = Vec::new();
        let (written, _) = write_default(
            &plan.types,
            field.id,
            field.default.as_ref()?,
            0,
            &mut bytes,
        );
        written.ok()?;
        decode::decode(&plan, field.id, &bytes, &mut json).ok()?;
        String::from_utf8(json).ok()
    }
}

/// Strips comments from schema text. Returns `None` if the rest is not valid JSON.
pub fn strip_comments(schema: &str) -> Option<String> {
    syntax::to_stored(
        &syntax::read(schema, syntax::SCHEMA_DIALECT).ok()?,
        2 * crate::limits::DEPTH,
    )
    .map(|json| json.to_string())
}

#[derive(Debug)]
struct AvroSchema {
    types: Arc<Types>,
    canonical: String,
    dependencies: Vec<Dependency>,
    strictness: Strictness,
}

impl Schema for AvroSchema {
    fn schema_type(&self) -> SchemaType {
        SchemaType::Avro
    }

    fn canonical(&self) -> &str {
        &self.canonical
    }

    fn normalized(&self) -> Result<String, SchemaError> {
        // Parsing again affects the result: a type without a namespace inherits the enclosing one.
        let sorted = printer::print(&self.types, self.types.root, PrintStyle::Sorted)?;
        let types = parser::parse(&sorted, &self.dependencies, self.strictness)?;
        printer::print(&types, types.root, PrintStyle::Canonical)
    }

    fn formatted(&self, format: &str) -> Result<String, SchemaError> {
        if format.eq_ignore_ascii_case("resolved") {
            printer::print(&self.types, self.types.root, PrintStyle::Resolved)
        } else {
            Ok(self.canonical.clone())
        }
    }

    fn name(&self) -> Option<String> {
        let root = &self.types[self.types.root];
        matches!(root.kind, Kind::Record(_)).then(|| root.full_name().to_owned())
    }

    fn has_top_level_field(&self, name: &str) -> bool {
        match &self.types[self.types.root].kind {
            Kind::Record(record) => record.fields.contains_key(name),
            _ => false,
        }
    }

    fn incompatibilities(
        &self,
        writer: &dyn Schema,
        _policy: Policy,
    ) -> Result<Vec<Incompatibility>, SchemaError> {
        match types_of(writer) {
            Some(writer) => resolution::find_incompatibilities(&self.types, writer),
            None => Err(SchemaError::Invalid(format!(
                "an AVRO schema cannot be compared with a {} schema",
                writer.schema_type()
            ))),
        }
    }

    fn codec(&self, options: &CodecOptions) -> Result<Box<dyn Codec>, SchemaError> {
        Ok(Box::new(CodecPlan::new(Arc::clone(&self.types), options)))
    }
}

impl Codec for CodecPlan {
    fn decode(
        &self,
        _message_path: &[i32],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        decode::decode(self, self.types.root, bytes, out)
            .map_err(|fault| fault.with_path(&self.types))
    }

    fn validate(
        &self,
        _message_path: &[i32],
        bytes: &[u8],
        _scratch: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        validate::validate(&self.types, bytes).map_err(|fault| fault.with_path(&self.types))
    }

    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        encode::encode(self, json, out).map_err(|fault| fault.with_path(&self.types))
    }
}
