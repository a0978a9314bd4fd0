//! Reads tags from stored schemas, and applies tag edits to a schema before registration.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_schema::tags::EntityTags;
use ottla_schema::{Schema, SchemaType};

use super::error::{ApiError, Result};
use super::parser::{self, Schemas};
use crate::store::Store;
use crate::store::version::{SchemaContent, Version};

pub(crate) struct TagEdits {
    pub(crate) added: Vec<EntityTags>,
    pub(crate) removed: Vec<EntityTags>,
    /// Whether the schema also gets the tags of the subject's latest version.
    pub(crate) propagates: bool,
}

impl TagEdits {
    /// Returns whether the request adds or removes tags.
    pub(crate) fn edits(&self) -> bool {
        !self.added.is_empty() || !self.removed.is_empty()
    }

    /// Returns the version to propagate tags from, if it may have any.
    pub(crate) fn source(&self, store: &Store, subject: &str) -> Option<Arc<Version>> {
        let propagates = self.propagates && !store.mode(subject).imports();
        propagates
            .then(|| store.version(subject, -1, false))
            .flatten()
            .filter(|latest| may_have_tags(&latest.content))
            .cloned()
    }

    /// Applies the tag edits. As in Confluent, propagation restores tags that the request removed.
    pub(crate) fn apply(
        &self,
        schemas: Schemas<'_>,
        subject: &str,
        content: &mut SchemaContent,
    ) -> Result<()> {
        if self.edits() {
            edit(schemas, subject, content, &self.added, &self.removed)?;
        }

        // A request without schema text reuses the latest text, which already has the tags.
        let source = self
            .source(&schemas.read(), subject)
            .filter(|_| !content.is_blank());
        let Some(source) = source else { return Ok(()) };
        let mut propagated = version_tags(schemas, &source)?;

        if content.schema_type == SchemaType::Avro.name() && !content.references.is_empty() {
            // Tags of referenced records come with the reference, and are not in this text.
            let own: HashSet<EntityTags> =
                find(&*schemas.parse_leniently(subject, content)?, content)?
                    .into_iter()
                    .collect();
            propagated.retain(|tagged| !own.contains(tagged));
        }

        if propagated.is_empty() {
            return Ok(());
        }

        edit(schemas, subject, content, &propagated, &[]).map_err(|error| {
            let advice = format!(
                "if the tags of version {} no longer apply, register without propagateSchemaTags",
                source.number
            );
            ApiError::new(error.code, format!("{}; {advice}", error.message))
        })
    }
}

fn edit(
    schemas: Schemas<'_>,
    subject: &str,
    content: &mut SchemaContent,
    added: &[EntityTags],
    removed: &[EntityTags],
) -> Result<()> {
    if content.is_blank() {
        return Err(ApiError::invalid_schema("Empty schema"));
    }
    let edited =
        ottla_schema::edit_tags(&*schemas.parse_leniently(subject, content)?, added, removed);
    content.text = edited
        .map_err(|error| parser::invalid(content, &error.to_string()))?
        .into();
    Ok(())
}

pub(crate) fn version_tags(schemas: Schemas<'_>, version: &Version) -> Result<Vec<EntityTags>> {
    if may_have_tags(&version.content) {
        find(&*schemas.parse_stored(version)?, &version.content)
    } else {
        Ok(Vec::new())
    }
}

fn find(schema: &dyn Schema, content: &SchemaContent) -> Result<Vec<EntityTags>> {
    ottla_schema::find_tags(schema).map_err(|error| parser::invalid(content, &error.to_string()))
}

/// A cheap check without parsing. Returns `false` only if the schema definitely has no tags.
fn may_have_tags(content: &SchemaContent) -> bool {
    let has_referred_records =
        content.schema_type == SchemaType::Avro.name() && !content.references.is_empty();
    has_referred_records
        || content.text.contains("confluent:tags")
        || content.text.contains("_meta") && content.text.contains("tags")
}
