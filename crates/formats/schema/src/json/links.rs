//! Lists a JSON Schema's ids and external references, for code that loads its files.
//!
//! URIs are relative to the document's location, unless an `$id` makes them absolute.

use std::collections::HashSet;

use indexmap::IndexSet;

use super::documents::{self, Documents};
use super::text::Json;
use crate::limits;
use crate::model::SchemaError;

/// A `$ref` to another document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ExternalRef {
    /// The `$ref` without its fragment.
    pub written: String,
    /// The `$ref` resolved against the enclosing `$id`s.
    pub uri: String,
}

#[derive(Debug, Default)]
pub struct Links {
    /// The document's `$id`, or an empty string.
    pub id: String,
    /// The ids of the document and of its subschemas.
    pub ids: Vec<String>,
    /// The referenced external documents, deduplicated and in source order.
    pub references: Vec<ExternalRef>,
}

impl Links {
    pub fn parse(text: &str) -> Result<Links, SchemaError> {
        limits::check_size(text, &[])?;
        let root = documents::read(text)?;
        let documents = Documents::new(&root, &[])?;
        let mut references = IndexSet::new();
        for missing in documents.missing() {
            let (_, written, uri) = missing?;
            references.insert(ExternalRef {
                written: written.to_owned(),
                uri,
            });
            if references.len() > limits::DEPENDENCIES {
                return Err(SchemaError::TooLarge(format!(
                    "the schema refers to more than {} other schemas",
                    limits::DEPENDENCIES
                )));
            }
        }

        let id = documents.base(&root).to_owned();
        let ids = documents.ids().map(str::to_owned).collect();
        Ok(Links {
            id,
            ids,
            references: references.into_iter().collect(),
        })
    }
}

/// Resolves a `$ref` or reference name against a base URI, like a registry.
pub fn resolve(base: &str, address: &str) -> Result<String, SchemaError> {
    documents::resolve_uri(base, address)
}

/// Returns the path of an absolute URI, or `None` for a relative URI.
pub fn absolute_path(uri: &str) -> Option<&str> {
    let (origin, path) = documents::split_origin(uri);
    (!origin.is_empty()).then_some(path)
}

/// Reduces each `$ref` in `own` to its fragment. Those references use the schema's own file name,
/// which a registry does not know.
pub fn localize_self_refs(text: &str, own: &[ExternalRef]) -> Result<String, SchemaError> {
    let mut root = documents::read(text)?;
    let referrers = find_self_refs(&root, own)?;
    root.edit(&mut |value| {
        if referrers.contains(&value.address())
            && let Json::Object(members) = value
            && let Some(Json::String(reference)) = members.get_mut("$ref")
        {
            *reference = format!(
                "#{}",
                reference
                    .split_once('#')
                    .map_or("", |(_, fragment)| fragment)
            )
            .into();
        }
    });
    Ok(root.to_string())
}

/// Returns the addresses of the subschemas whose `$ref` is among `own`.
fn find_self_refs(root: &Json, own: &[ExternalRef]) -> Result<HashSet<usize>, SchemaError> {
    let documents = Documents::new(root, &[])?;
    let own: HashSet<&str> = own.iter().map(|link| link.uri.as_str()).collect();
    let mut referrers = HashSet::new();
    for missing in documents.missing() {
        let (schema, _, uri) = missing?;
        if !own.contains(uri.as_str()) {
            continue;
        }
        // Inside a subschema with its own `$id`, a bare fragment would resolve relative to that.
        if documents.base(schema) != documents.base(root) {
            return Err(SchemaError::Invalid(
                "a subschema with an $id refers to the file by its name; use the file's $id"
                    .to_owned(),
            ));
        }
        referrers.insert(schema.address());
    }
    Ok(referrers)
}
