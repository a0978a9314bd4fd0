//! Checks a schema's compatibility with earlier versions, according to the subject's config.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_schema::compatibility::Policy;
use ottla_schema::{Incompatibility, Schema};

use super::error::{ApiError, Result};
use super::parser::{self, ParsedSchema, Schemas};
use crate::store::version::{SchemaContent, Version};

const MAX_QUOTED_CHARS: usize = 10 << 10;

pub(crate) fn parse_policy(name: Option<&str>) -> Result<Policy> {
    match name {
        None | Some("STRICT" | "") => Ok(Policy::Strict),
        Some("LENIENT") => Ok(Policy::Lenient),
        Some("LOGICAL") => Err(ApiError::unsupported(
            "the compatibility policy LOGICAL; use STRICT or LENIENT",
        )),
        Some(_) => Err(ApiError::new(
            42203,
            "Invalid compatibility policy. Valid values are strict and lenient",
        )),
    }
}

/// Returns the incompatibilities with the `earlier` versions, which are sorted oldest first.
pub(crate) fn find_incompatibilities(
    schemas: Schemas<'_>,
    subject: &str,
    new: &ParsedSchema,
    earlier: &[Arc<Version>],
) -> Result<Vec<String>> {
    let store = schemas.read();
    let config = store.config(subject);
    let validate_fields = config
        .validate_fields
        .unwrap_or(store.settings().validate_fields);
    drop(store);

    let level = config.level.unwrap_or_default();
    let policy = parse_policy(config.policy.as_deref())?;

    let mut reasons = if validate_fields {
        reserved_field_reasons(new, earlier.last())
    } else {
        Vec::new()
    };
    let is_in_group = |old: &&Arc<Version>| {
        config
            .group
            .as_ref()
            .is_none_or(|group| old.content.property(group) == new.content.property(group))
    };
    let versions_to_check = if level.is_transitive() {
        usize::MAX
    } else {
        usize::from(level.is_backward() || level.is_forward())
    };

    for old in earlier
        .iter()
        .rev()
        .filter(is_in_group)
        .take(versions_to_check)
    {
        if old.content.schema_type != new.content.schema_type {
            reasons.push("Incompatible because of different schema type".to_owned());
            break;
        }

        let old_schema = schemas.parse_stored(old)?;
        let compare = |reader: &dyn Schema,
                       writer: &dyn Schema,
                       [reader_word, writer_word]: [&str; 2]|
         -> Result<Vec<String>> {
            let found = reader
                .incompatibilities(writer, policy)
                .map_err(|error| parser::invalid(&new.content, &error.to_string()))?;
            let word = |found: &Incompatibility| {
                found
                    .message
                    .replace(Incompatibility::READER, reader_word)
                    .replace(Incompatibility::WRITER, writer_word)
            };
            Ok(found.iter().map(word).collect())
        };

        let forward = if level.is_forward() {
            compare(&*old_schema, &*new.schema, ["old", "new"])?
        } else {
            Vec::new()
        };
        let backward = if level.is_backward() {
            compare(&*new.schema, &*old_schema, ["new", "old"])?
        } else {
            Vec::new()
        };
        if forward.is_empty() && backward.is_empty() {
            continue;
        }

        // Under FULL, Confluent reports the old version only for backward incompatibilities.
        let names_version = !backward.is_empty() || !level.is_backward();
        reasons.extend(forward.into_iter().chain(backward));

        if names_version {
            let text = old_schema.canonical();
            reasons.push(format!("{{oldSchemaVersion: {}}}", old.number));
            reasons.push(match text.char_indices().nth(MAX_QUOTED_CHARS) {
                None => format!("{{oldSchema: '{text}'}}"),
                Some((end, _)) => format!("{{oldSchema: <truncated> '{}...'}}", &text[..end]),
            });
        }
        break;
    }

    if !reasons.is_empty() {
        reasons.push(format!(
            "{{validateFields: '{validate_fields}', compatibility: '{}'}}",
            level.name()
        ));
    }

    Ok(reasons)
}

/// Returns a message for each field that is no longer reserved, and for each reserved field that
/// the new schema uses.
fn reserved_field_reasons(new: &ParsedSchema, latest: Option<&Arc<Version>>) -> Vec<String> {
    let reserved = reserved_fields(&new.content);
    let earlier = latest
        .map(|latest| reserved_fields(&latest.content))
        .unwrap_or_default();
    let removed = earlier.difference(&reserved).map(|field| {
        format!(
            "The new schema has reserved field {field} removed from its metadata which is present \
             in the old schema's metadata."
        )
    });
    let used = reserved
        .iter()
        .filter(|field| new.schema.has_top_level_field(field));
    removed
        .chain(used.map(|field| {
            format!("The new schema has field that conflicts with the reserved field {field}.")
        }))
        .collect()
}

fn reserved_fields(content: &SchemaContent) -> BTreeSet<&str> {
    content
        .property("confluent:reserved")
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|field| !field.is_empty())
        .collect()
}
