//! Resolves a schema's references and parses it, through a cache of bounded size.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_schema::identity::Reference;
use ottla_schema::{Dependency, Schema, SchemaError, SchemaType, Strictness, limits, names};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::error::{ApiError, Result};
use super::strict;
use crate::store::Store;
use crate::store::version::{SchemaContent, Version};

/// The schema text size per cache generation. Parsed schemas use several times more memory.
const CACHE_GENERATION_BYTES: usize = 2 << 20;

/// The store together with the cache of parsed schemas.
#[derive(Clone, Copy)]
pub(crate) struct Schemas<'a> {
    pub(crate) store: &'a RwLock<Store>,
    pub(crate) cache: &'a Cache,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParsePurpose {
    /// Parsed leniently, because it may match an old stored schema.
    LookUp,
    Register,
}

/// A schema from a request, as it would be stored.
pub(crate) struct ParsedSchema {
    pub(crate) content: SchemaContent,
    pub(crate) schema: Arc<dyn Schema>,
}

impl<'a> Schemas<'a> {
    pub(crate) fn read(self) -> RwLockReadGuard<'a, Store> {
        self.store.read()
    }

    pub(crate) fn parse_stored(self, version: &Version) -> Result<Arc<dyn Schema>> {
        self.parse(&version.subject, &version.content, Strictness::Stored, true)
    }

    /// Parses a request's schema unchanged, with the lenient validation used for stored schemas.
    pub(crate) fn parse_leniently(
        self,
        subject: &str,
        content: &SchemaContent,
    ) -> Result<Arc<dyn Schema>> {
        self.parse(subject, content, Strictness::Stored, true)
    }

    /// Converts a schema to its canonical or normalized text, and resolves its reference versions.
    pub(crate) fn canonicalize(
        self,
        subject: &str,
        content: &SchemaContent,
        purpose: ParsePurpose,
        normalize: bool,
    ) -> Result<ParsedSchema> {
        if content.is_blank() {
            return Err(ApiError::invalid_schema("Empty schema"));
        }

        let mut content = content.clone();
        let store = self.read();
        let config = store.config(subject);
        let is_import_mode = store.mode(subject).imports();
        let is_new = purpose == ParsePurpose::Register && !is_import_mode;
        let validates = is_new
            && config
                .validate_new_schemas
                .unwrap_or(store.settings().validate_new_schemas);
        let validates_fields = is_new
            && config
                .validate_fields
                .unwrap_or(store.settings().validate_fields);

        // Pin each reference to the latest version (-1) to its current number.
        for reference in content
            .references
            .iter_mut()
            .filter(|reference| reference.version == -1)
        {
            reference.version = store
                .version(
                    &names::resolve_relative(subject, &reference.subject),
                    -1,
                    false,
                )
                .map_or(-1, |latest| latest.number);
        }

        drop(store);

        // `validateNewSchemas=false` only relaxes validation for Avro.
        let is_strict = validates || is_new && content.schema_type != SchemaType::Avro.name();
        let mut schema = self.parse(
            subject,
            &content,
            if is_strict {
                Strictness::New
            } else {
                Strictness::Stored
            },
            !validates,
        )?;

        if validates_fields {
            let dependencies = resolve_references(&self.read(), subject, &content.references, true)
                .map_err(|cause| invalid(&content, &cause))?;
            strict::check(&*schema, &dependencies)
                .map_err(|error| invalid(&content, &error.to_string()))?;
        }

        if (normalize || config.normalize == Some(true)) && !is_import_mode {
            content.text = schema
                .normalized()
                .map_err(|error| invalid(&content, &error.to_string()))?
                .into();
            content
                .references
                .sort_by(|a, b| (&a.subject, a.version).cmp(&(&b.subject, b.version)));
            content.references.dedup();
            schema = self.parse(subject, &content, Strictness::Stored, true)?;
        } else {
            content.text = schema.canonical().into();
        }

        // A comment-only Protobuf schema has an empty canonical text, which cannot be stored.
        if content.is_blank() {
            return Err(ApiError::invalid_schema("Empty schema"));
        }

        Ok(ParsedSchema { content, schema })
    }

    /// Rejects a schema that is invalid under every config.
    pub(crate) fn check_valid(self, subject: &str, content: &SchemaContent) -> Result<()> {
        if content.schema_type != SchemaType::Avro.name() && !self.read().mode(subject).imports() {
            self.parse(subject, content, Strictness::New, true)?;
        }
        Ok(())
    }

    fn parse(
        self,
        subject: &str,
        content: &SchemaContent,
        strictness: Strictness,
        with_deleted: bool,
    ) -> Result<Arc<dyn Schema>> {
        let schema_type = SchemaType::from_name(&content.schema_type).ok_or_else(|| {
            ApiError::invalid_schema(format!("Invalid schema type {}", content.schema_type))
        })?;
        let dependencies =
            resolve_references(&self.read(), subject, &content.references, with_deleted)
                .map_err(|cause| invalid(content, &cause))?;
        self.cache
            .parse(schema_type, &content.text, &dependencies, strictness)
            .map_err(|error| invalid(content, &error.to_string()))
    }
}

pub(crate) fn invalid(content: &SchemaContent, cause: &str) -> ApiError {
    ApiError::invalid_schema(format!(
        "Invalid schema of type {}, details: {cause}",
        content.schema_type
    ))
}

/// Resolves references transitively, in dependency order. Visiting each name once breaks cycles.
fn resolve_references(
    store: &Store,
    subject: &str,
    references: &[Reference],
    with_deleted: bool,
) -> std::result::Result<Vec<Dependency>, String> {
    let mut dependencies = Vec::new();
    let mut seen = HashMap::new();
    // The traversal stack: a subject, its unvisited references, and the dependency to emit after
    // them.
    let mut path = vec![(subject, references.iter(), None)];
    while let Some((parent, pending, _)) = path.last_mut() {
        let Some(Reference {
            name,
            subject,
            version,
        }) = pending.next()
        else {
            dependencies.extend(path.pop().and_then(|(_, _, finished)| finished));
            continue;
        };

        if name.is_empty() || subject.is_empty() || *version == 0 {
            return Err(format!(
                "Invalid reference: {{name='{name}', subject='{subject}', version={version}}}"
            ));
        }

        let subject = names::resolve_relative(parent, subject);
        let target = store.version(&subject, *version, with_deleted);
        let target = target.ok_or_else(|| {
            format!("No schema reference found for subject \"{subject}\" and version {version}")
        })?;

        if let Some(&first) = seen.get(name) {
            if first != target.number && store.settings().reference_versions_strict {
                return Err(format!(
                    "Conflicting reference versions for \"{name}\": version {first} and version {}",
                    target.number
                ));
            }
        } else if seen.len() == limits::DEPENDENCIES {
            return Err(format!(
                "the schema exceeds the limit of {} referenced schemas",
                limits::DEPENDENCIES
            ));
        } else {
            seen.insert(name, target.number);
            let dependency = Dependency {
                name: name.clone(),
                text: target.content.text.clone(),
            };
            path.push((
                &target.subject,
                target.content.references.iter(),
                Some(dependency),
            ));
        }
    }

    Ok(dependencies)
}

/// Recently parsed schemas. The key is the parser's whole input, so no entry goes stale.
pub(crate) struct Cache {
    generation_entries: usize,
    generations: Mutex<CacheGenerations>,
}

/// A two-generation cache. When the young generation fills up, it replaces the old generation.
#[derive(Default)]
struct CacheGenerations {
    young: HashMap<CacheKey, Arc<dyn Schema>>,
    young_bytes: usize,
    old: HashMap<CacheKey, Arc<dyn Schema>>,
}

#[derive(PartialEq, Eq, Hash)]
struct CacheKey {
    schema_type: SchemaType,
    is_new: bool,
    text: Arc<str>,
    dependencies: Vec<(String, Arc<str>)>,
}

impl Cache {
    pub(crate) fn new(entries: usize) -> Cache {
        Cache {
            generation_entries: entries / 2,
            generations: Mutex::default(),
        }
    }

    /// Parses a schema through the cache. A hit in the old generation moves to the young one, and a
    /// full young generation replaces the old.
    fn parse(
        &self,
        schema_type: SchemaType,
        text: &Arc<str>,
        dependencies: &[Dependency],
        strictness: Strictness,
    ) -> std::result::Result<Arc<dyn Schema>, SchemaError> {
        let bytes = text.len()
            + dependencies
                .iter()
                .map(|dependency| dependency.name.len() + dependency.text.len())
                .sum::<usize>();
        if bytes > CACHE_GENERATION_BYTES || self.generation_entries == 0 {
            return ottla_schema::parse(schema_type, text, dependencies, strictness);
        }
        let named = dependencies
            .iter()
            .map(|dependency| (dependency.name.clone(), dependency.text.clone()))
            .collect();
        let input = CacheKey {
            schema_type,
            is_new: strictness == Strictness::New,
            text: text.clone(),
            dependencies: named,
        };
        let mut generations = self.generations.lock();
        if let Some(schema) = generations.young.get(&input) {
            return Ok(schema.clone());
        }
        let old = generations.old.remove(&input);
        drop(generations);

        let schema = old.map_or_else(
            || ottla_schema::parse(schema_type, text, dependencies, strictness),
            Ok,
        )?;
        let mut generations = self.generations.lock();
        if generations.young.len() >= self.generation_entries
            || generations.young_bytes + bytes > CACHE_GENERATION_BYTES
        {
            generations.old = std::mem::take(&mut generations.young);
            generations.young_bytes = 0;
        }
        generations.young_bytes += bytes;
        generations.young.insert(input, schema.clone());
        Ok(schema)
    }
}
