//! Looks up schema versions by number, id or content. An unqualified subject is searched in the
//! default context first, and then in the other contexts.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use ottla_schema::identity::{Metadata, RuleSet};
use ottla_schema::names::{self, ANY_CONTEXT, DEFAULT_CONTEXT};
use ottla_schema::{Schema, SchemaType, Strictness};

use super::error::{ApiError, INVALID_SCHEMA, Result};
use super::parser::{ParsePurpose, ParsedSchema, Schemas};
use crate::store::Store;
use crate::store::config::Config;
use crate::store::version::{SchemaContent, Version};

/// The metadata property that a client sets to request a specific version number.
const VERSION_PROPERTY: &str = "confluent:version";

/// Returns the qualified subjects that a name may refer to, in search order.
fn candidate_subjects<'a>(store: &'a Store, subject: &'a str) -> impl Iterator<Item = String> + 'a {
    let (context, name) = names::split(subject);
    let others = [DEFAULT_CONTEXT, ANY_CONTEXT].contains(&context).then(|| {
        store
            .contexts()
            .map(move |(other, _)| names::join(other, name))
    });
    std::iter::once(subject.to_owned()).chain(
        others
            .into_iter()
            .flatten()
            .filter(move |other| other != subject),
    )
}

/// Returns the error `otherwise` if the subject exists, or else "subject not found".
pub(crate) fn not_found_error(
    store: &Store,
    subject: &str,
    with_deleted: bool,
    otherwise: ApiError,
) -> ApiError {
    if store
        .versions(subject)
        .any(|version| with_deleted || !version.deleted)
    {
        otherwise
    } else {
        ApiError::subject_not_found(subject)
    }
}

pub(crate) fn by_number(
    store: &Store,
    subject: &str,
    number: i32,
    with_deleted: bool,
) -> Result<Arc<Version>> {
    let version = candidate_subjects(store, subject)
        .find_map(|subject| store.version(&subject, number, with_deleted));
    version.cloned().ok_or_else(|| {
        not_found_error(
            store,
            subject,
            with_deleted,
            ApiError::version_not_found(number),
        )
    })
}

/// Returns a version with the id in exactly this subject or context.
pub(crate) fn by_id_in_scope<'a>(
    store: &'a Store,
    id: i32,
    scope: &str,
) -> Option<&'a Arc<Version>> {
    let context = store.context_of(scope)?;
    // If the scope is a whole context, take the first subject that has the id.
    context.subject_version_with_id(
        id,
        if names::split(scope).1.is_empty() {
            &context.versions_holding_id(id).next()?.subject
        } else {
            scope
        },
    )
}

/// Finds a version by schema id. An unqualified subject is only a hint for choosing the context.
pub(crate) fn by_id<'a>(store: &'a Store, id: i32, scope: &str) -> Option<&'a Arc<Version>> {
    if scope.is_empty() || names::is_qualified(scope) {
        return by_id_in_scope(store, id, scope);
    }
    candidate_subjects(store, scope)
        .find_map(|subject| by_id_in_scope(store, id, &subject))
        .or_else(|| by_id_in_scope(store, id, ""))
}

/// Finds a version with identical content, without parsing. As in Confluent, it has no timestamp.
pub(crate) fn find_identical(
    store: &Store,
    subject: &str,
    content: &SchemaContent,
    with_deleted: bool,
) -> Option<Version> {
    let context = store.context_of(subject)?;
    let versions_holding_id = context
        .ids_of(content.guid())
        .filter_map(|(id, _)| context.subject_version_with_id(id, subject));
    let matching = versions_holding_id
        .filter(|version| (with_deleted || !version.deleted) && *version.content == *content);
    matching
        .max_by_key(|version| (!version.deleted, version.number))
        .map(|version| Version {
            timestamp: None,
            ..Version::clone(version)
        })
}

/// Finds a subject's version by its schema, for `POST /subjects/{subject}`.
pub(crate) fn by_schema(
    schemas: Schemas<'_>,
    subject: &str,
    content: &SchemaContent,
    normalize: bool,
    with_deleted: bool,
) -> Result<Version> {
    if !content.is_blank() {
        let store = schemas.read();
        let subjects: Vec<_> = candidate_subjects(&store, subject)
            .filter(|other| other == subject || store.versions(other).next().is_some())
            .collect();
        drop(store);

        for candidate in subjects {
            match find_with_optional_defaults(schemas, &candidate, content, normalize, with_deleted)
            {
                Ok(Some(version)) => return Ok(version),
                // Ignore invalid-schema errors in fallback contexts, where the references may not
                // exist.
                Err(error) if error.code != INVALID_SCHEMA || candidate == subject => {
                    return Err(error);
                }
                _ => {}
            }
        }

        // Validate now. The search parsed leniently, to match schemas from older registries.
        schemas.check_valid(subject, content)?;
    }

    Err(not_found_error(
        &schemas.read(),
        subject,
        with_deleted,
        ApiError::schema_not_found(),
    ))
}

/// Finds the schema as given, or else with the metadata and rules that registration would add.
fn find_with_optional_defaults(
    schemas: Schemas<'_>,
    subject: &str,
    content: &SchemaContent,
    normalize: bool,
    with_deleted: bool,
) -> Result<Option<Version>> {
    let mut parsed = schemas.canonicalize(subject, content, ParsePurpose::LookUp, normalize)?;
    if let Some(version) = find_in_subject(schemas, subject, &parsed, with_deleted) {
        return Ok(Some(version));
    }
    let store = schemas.read();
    let config = store.config(subject);
    let latest = store.version(subject, -1, false).cloned();
    drop(store);
    inherit_metadata_and_rules(&mut parsed.content, latest.as_deref(), &config);
    let has_changed =
        parsed.content.metadata != content.metadata || parsed.content.rule_set != content.rule_set;
    Ok(has_changed
        .then(|| find_in_subject(schemas, subject, &parsed, with_deleted))
        .flatten())
}

/// Finds the identical version in exactly this subject, or else the latest equivalent one.
pub(crate) fn find_in_subject(
    schemas: Schemas<'_>,
    subject: &str,
    parsed: &ParsedSchema,
    with_deleted: bool,
) -> Option<Version> {
    let store = schemas.read();
    if let Some(version) = find_identical(&store, subject, &parsed.content, with_deleted) {
        return Some(version);
    }
    let versions: Vec<_> = store
        .versions(subject)
        .filter(|version| with_deleted || !version.deleted)
        .cloned()
        .collect();
    drop(store);
    find_equivalent(schemas, parsed, &versions)
}

/// Returns the latest of `versions` that equals the schema apart from cosmetic differences.
pub(crate) fn find_equivalent(
    schemas: Schemas<'_>,
    new: &ParsedSchema,
    versions: &[Arc<Version>],
) -> Option<Version> {
    let mut comparable = versions
        .iter()
        .rev()
        .filter(|old| is_comparable(&new.content, old))
        .peekable();
    comparable.peek()?;
    let wanted = equivalence_key(&*new.schema, &new.content)?;
    let wanted_hash = hash(Some(&wanted));
    let key_of = |old: &Version| equivalence_key(&*schemas.parse_stored(old).ok()?, &old.content);
    // Compare the cached hashes first, to avoid parsing versions that cannot match.
    let found = comparable.find(|old| {
        *old.shape.get_or_init(|| hash(key_of(old).as_deref())) == wanted_hash
            && key_of(old).as_ref() == Some(&wanted)
    });
    found.map(|version| Version::clone(version))
}

/// Returns whether all but the text matches. If `new` has no references, it may inline `old`'s.
fn is_comparable(new: &SchemaContent, old: &Version) -> bool {
    let pinned_version =
        |content: &SchemaContent| content.property(VERSION_PROPERTY)?.parse::<i32>().ok();
    let metadata_without_version = |content: &SchemaContent| {
        let mut metadata = content.metadata.clone().unwrap_or_default();
        metadata.properties.remove(VERSION_PROPERTY);
        metadata
    };
    new.schema_type == old.content.schema_type
        && (new.references.is_empty() || new.references == old.content.references)
        && new.rule_set == old.content.rule_set
        && match (pinned_version(new), pinned_version(&old.content)) {
            (None, Some(_)) => {
                metadata_without_version(new) == metadata_without_version(&old.content)
            }
            (Some(number), None) => {
                number == old.number
                    && metadata_without_version(new) == metadata_without_version(&old.content)
            }
            _ => new.metadata == old.content.metadata,
        }
}

/// Returns a key shared by equivalent schemas. For Avro it ignores property order and inlining.
fn equivalence_key(schema: &dyn Schema, content: &SchemaContent) -> Option<String> {
    match schema.schema_type() {
        SchemaType::Avro if content.references.is_empty() => schema.normalized().ok(),
        SchemaType::Avro => ottla_schema::parse(
            SchemaType::Avro,
            &schema.formatted("resolved").ok()?,
            &[],
            Strictness::Stored,
        )
        .ok()?
        .normalized()
        .ok(),
        SchemaType::Json | SchemaType::Protobuf => Some(schema.canonical().to_owned()),
    }
}

fn hash(shape: Option<&str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    shape.hash(&mut hasher);
    hasher.finish()
}

/// Inherits absent metadata and rules from the latest version, then merges defaults and overrides.
pub(crate) fn inherit_metadata_and_rules(
    content: &mut SchemaContent,
    latest: Option<&Version>,
    config: &Config,
) {
    let own = content
        .metadata
        .take()
        .or_else(|| latest?.content.metadata.clone());
    let layers = [
        config.default_metadata.clone(),
        own.map(|own| *own),
        config.override_metadata.clone(),
    ];
    content.metadata = layers
        .into_iter()
        .flatten()
        .reduce(Metadata::merge)
        .map(Box::new);

    let own = content
        .rule_set
        .take()
        .or_else(|| latest?.content.rule_set.clone());
    let layers = [
        config.default_rule_set.clone(),
        own.map(|own| *own),
        config.override_rule_set.clone(),
    ];
    content.rule_set = layers
        .into_iter()
        .flatten()
        .reduce(RuleSet::merge)
        .map(Box::new);
}

/// Stores the version number in the metadata, if the request or the metadata specifies one.
pub(crate) fn pin_version(content: &mut SchemaContent, number: i32, is_requested: bool) {
    if is_requested || content.property(VERSION_PROPERTY).is_some() {
        content
            .metadata
            .get_or_insert_default()
            .properties
            .insert(VERSION_PROPERTY.to_owned(), number.to_string());
    }
}
