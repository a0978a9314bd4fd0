//! Schema tags such as `PII`, by which rules select records and fields. This is the shared code;
//! each format has its own `tags` module.

#[cfg(test)]
mod tests;

use std::collections::HashMap;

use indexmap::{IndexMap, IndexSet};
use ottla_java::json::Json;
use serde_json::{Value, json};

use crate::fields::{Fields, object_without_empty};
use crate::limits::TEXT_BYTES;
use crate::model::{Schema, SchemaError};

/// The property that holds the tags in Avro and in JSON Schema.
pub(crate) const TAGS_PROPERTY: &str = "confluent:tags";

const MAX_QUOTED_CHARS: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Entity {
    Record,
    Field,
}

impl Entity {
    fn name(self) -> &'static str {
        match self {
            Entity::Record => "sr_record",
            Entity::Field => "sr_field",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct EntityTags {
    entity: Entity,
    path: String,
    pub tags: Vec<String>,
}

impl EntityTags {
    pub fn from_json(value: &Value) -> Result<EntityTags, String> {
        let fields = Fields::from_value(value, "an entry of a list of tags")?;
        let place = Fields::from_value(
            fields.get("schemaEntity").unwrap_or(&Value::Null),
            "'schemaEntity'",
        )?;
        let name = place
            .choice("entityType", &[Entity::Record.name(), Entity::Field.name()])?
            .ok_or("'entityType' is missing")?;
        Ok(EntityTags {
            entity: if name == Entity::Record.name() {
                Entity::Record
            } else {
                Entity::Field
            },
            path: place.text("entityPath")?.ok_or("'entityPath' is missing")?,
            tags: fields.text_list("tags")?,
        })
    }

    pub fn to_json(&self) -> Value {
        object_without_empty(vec![
            (
                "schemaEntity",
                json!({"entityPath": self.path, "entityType": self.entity.name()}),
            ),
            ("tags", json!(self.tags)),
        ])
    }
}

/// Collects tagged entities under a size limit, because full paths can outgrow the schema.
#[derive(Default)]
pub(crate) struct TagCollector {
    list: Vec<EntityTags>,
    path_bytes: usize,
}

impl TagCollector {
    /// Records an entity, unless it has no tags.
    pub(crate) fn add(
        &mut self,
        entity: Entity,
        path: impl FnOnce() -> String,
        tags: IndexSet<String>,
    ) -> Result<(), SchemaError> {
        if tags.is_empty() {
            return Ok(());
        }
        let path = path();
        self.path_bytes += path.len();
        if self.path_bytes > TEXT_BYTES {
            return Err(SchemaError::TooLarge(format!(
                "the paths of the schema's tags have more than the limit of {TEXT_BYTES} bytes"
            )));
        }
        self.list.push(EntityTags {
            entity,
            path,
            tags: tags.into_iter().collect(),
        });
        Ok(())
    }

    pub(crate) fn into_list(self) -> Vec<EntityTags> {
        self.list
    }
}

/// The tags to add and remove at one path.
pub(crate) struct Edit<'a> {
    pub(crate) entity: Entity,
    /// The path without its optional leading dot.
    pub(crate) path: &'a str,
    pub(crate) added: IndexSet<&'a str>,
    pub(crate) removed: IndexSet<&'a str>,
}

impl Edit<'_> {
    pub(crate) fn apply(&self, tags: &mut IndexSet<String>) {
        tags.extend(self.added.iter().map(|tag| (*tag).to_owned()));
        tags.retain(|tag| !self.removed.contains(tag.as_str()));
    }

    /// Returns the error for a path that matches nothing. `example` shows the format's path syntax.
    pub(crate) fn unmatched_path_error(&self, example: &str) -> SchemaError {
        let path = self.quoted_path();
        let entity = self.entity.name();
        SchemaError::Invalid(format!(
            "No matching path '{path}' found in the schema for an {entity}; the path of a field is \
             like {example}"
        ))
    }

    /// Returns the error for an existing [`TAGS_PROPERTY`] that is not a list and cannot be edited.
    pub(crate) fn not_a_list_error(&self) -> SchemaError {
        SchemaError::Invalid(format!(
            "'{}' has a {TAGS_PROPERTY} that is not a list; register the schema with a list there",
            self.quoted_path()
        ))
    }

    fn quoted_path(&self) -> String {
        self.path
            .chars()
            .take(MAX_QUOTED_CHARS)
            .flat_map(char::escape_debug)
            .collect()
    }
}

pub(crate) fn group_edits_by_path<'a>(
    added: &'a [EntityTags],
    removed: &'a [EntityTags],
) -> Vec<Edit<'a>> {
    let mut edits = IndexMap::new();
    for (entries, adds) in [(added, true), (removed, false)] {
        for EntityTags { entity, path, tags } in entries {
            let entity = *entity;
            let path = path.strip_prefix('.').unwrap_or(path);
            let edit = edits.entry((entity, path)).or_insert_with(|| Edit {
                entity,
                path,
                added: IndexSet::new(),
                removed: IndexSet::new(),
            });
            let changed = if adds {
                &mut edit.added
            } else {
                &mut edit.removed
            };
            changed.extend(tags.iter().map(String::as_str));
        }
    }

    edits.into_values().collect()
}

/// Returns the tags in the value of [`TAGS_PROPERTY`], or `None` if that is not a list.
pub(crate) fn parse_tag_list(property: Option<&Json<'_>>) -> Option<IndexSet<String>> {
    match property {
        None => Some(IndexSet::new()),
        Some(Json::Array(tags)) => Some(
            tags.iter()
                .map(|tag| tag.as_str().map_or_else(|| tag.to_string(), str::to_owned))
                .collect(),
        ),
        Some(_) => None,
    }
}

/// Replaces the tags of the JSON objects in `changed`, which is keyed by object address.
pub(crate) fn replace(root: &mut Json<'_>, mut changed: HashMap<usize, IndexSet<String>>) {
    root.edit(&mut |json| {
        let (Some(tags), Json::Object(members)) = (changed.remove(&json.address()), json) else {
            return;
        };
        members.edit(|list| match tags.is_empty() {
            true => list.retain(|(name, _)| name != TAGS_PROPERTY),
            false => list.push((
                TAGS_PROPERTY.into(),
                Json::Array(
                    tags.into_iter()
                        .map(|tag| Json::String(tag.into()))
                        .collect(),
                ),
            )),
        });
    });
}

pub(crate) fn downcast_schema<T: Schema>(schema: &dyn Schema) -> Result<&T, SchemaError> {
    schema.downcast().ok_or_else(|| {
        SchemaError::Invalid(format!("this {} schema has no tags", schema.schema_type()))
    })
}
