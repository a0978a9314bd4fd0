//! JSON Schema support (drafts 4 to 2020-12), compatible with Confluent's registry.
//!
//! `text` reads JSON, and `documents` resolves references. `load` checks a schema and turns it into
//! a `graph`; `compare` compares two graphs, and `report` formats the result. `codec` validates
//! records against the `bundle` of a schema and its dependencies, within the steps that `meter`,
//! `extra_costs` and `matching` count. `tags` finds and edits tags. `hazards` finds changes that
//! the registry misses, and `links` lists references for file loaders.

mod assertions;
mod bundle;
mod codec;
mod compare;
mod decimal;
mod documents;
mod extra_costs;
mod graph;
pub(crate) mod hazards;
pub mod links;
mod load;
mod matching;
mod meter;
mod pattern;
mod report;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
mod text;
mod value_types;

use std::sync::Arc;

use self::codec::JsonCodec;
use self::documents::Documents;
use self::graph::Graph;
use self::text::Json;
use crate::compatibility::Policy;
use crate::model::{
    Codec, CodecOptions, Dependency, Incompatibility, Schema, SchemaError, SchemaType, Strictness,
};

/// A JSON Schema. Only its text is kept, because a registry stores many and compares few.
#[derive(Debug)]
struct JsonSchema {
    canonical: String,
    dependencies: Vec<Dependency>,
    title: Option<String>,
    /// The names of the top-level properties, sorted.
    fields: Vec<String>,
}

pub(crate) fn parse(
    text: &str,
    dependencies: &[Dependency],
    strictness: Strictness,
) -> Result<Arc<dyn Schema>, SchemaError> {
    let root = documents::read(text)?;
    if strictness == Strictness::New {
        load::load(&Documents::new(&root, &documents::read_all(dependencies)?)?)?;
    }
    let mut fields: Vec<String> = root
        .get("properties")
        .and_then(Json::members)
        .into_iter()
        .flat_map(|map| map.keys().map(str::to_owned))
        .collect();
    fields.sort_unstable();
    let title = root.get("title").and_then(Json::as_str).map(str::to_owned);
    Ok(Arc::new(JsonSchema {
        canonical: root.to_string(),
        dependencies: dependencies.to_vec(),
        title,
        fields,
    }))
}

impl JsonSchema {
    fn graph(&self) -> Result<Graph, SchemaError> {
        load::load(&Documents::new(
            &documents::read(&self.canonical)?,
            &documents::read_all(&self.dependencies)?,
        )?)
    }
}

impl Schema for JsonSchema {
    fn schema_type(&self) -> SchemaType {
        SchemaType::Json
    }

    fn canonical(&self) -> &str {
        &self.canonical
    }

    fn normalized(&self) -> Result<String, SchemaError> {
        let mut root = documents::read(&self.canonical)?;
        root.edit(&mut |json| {
            if let Json::Object(members) = json {
                members.sort();
            }
        });
        Ok(root.to_string())
    }

    fn formatted(&self, _format: &str) -> Result<String, SchemaError> {
        Ok(self.canonical.clone())
    }

    fn name(&self) -> Option<String> {
        self.title.clone()
    }

    fn has_top_level_field(&self, name: &str) -> bool {
        self.fields
            .binary_search_by(|field| field.as_str().cmp(name))
            .is_ok()
    }

    fn incompatibilities(
        &self,
        writer: &dyn Schema,
        policy: Policy,
    ) -> Result<Vec<Incompatibility>, SchemaError> {
        let Some(writer) = writer.downcast::<JsonSchema>() else {
            return Err(SchemaError::Invalid(format!(
                "cannot compare a JSON schema with one of type {}",
                writer.schema_type()
            )));
        };
        let old = writer.graph()?;
        let new = self.graph()?;
        Ok(compare::compare(&old, &new, policy)?
            .incompatibilities(policy, self.title.as_deref().unwrap_or_default()))
    }

    fn codec(&self, options: &CodecOptions) -> Result<Box<dyn Codec>, SchemaError> {
        if !options.validate {
            return Ok(Box::new(JsonCodec::unchecked()));
        }
        let (root, dependencies) = (
            documents::read(&self.canonical)?,
            documents::read_all(&self.dependencies)?,
        );
        let documents = Documents::new(&root, &dependencies)?;
        // Validate now, because stored schemas are not validated when parsed.
        load::load(&documents)?;
        Ok(Box::new(JsonCodec::validating(&documents)?))
    }
}
