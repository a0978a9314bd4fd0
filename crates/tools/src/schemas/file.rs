//! Loads a schema's file as `--format`, `--include` and `--reference` say.

use std::path::{Path, PathBuf};

use ottla_schema::names::{in_context_of, is_context, is_reserved};
use ottla_schema::{SchemaType, Strictness};
use ottla_serdes::internal::{LocalSchema, Reference, References, Registry, Version, load_schema};

use super::{options, registry};
use crate::args::Options;
use crate::exit::Usage;

/// The error for a file that cannot be read, or is not a schema.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct InvalidFile(pub(super) String);

/// Loads a file whose imports are all files.
pub(super) fn load_local(options: &Options, path: &str) -> anyhow::Result<LocalSchema> {
    read(options, path, References::default())
}

pub(super) async fn load(options: &Options, registry: &Registry, subject: &str, path: &str) -> anyhow::Result<LocalSchema> {
    if is_context(subject) {
        return Err(Usage(format!("'{subject}' is a context; add the name of the subject, as in :.staging:orders-value")).into());
    }
    // A registry refuses these names when it registers, but not when it checks.
    if is_reserved(subject) {
        return Err(Usage(format!("'{}' cannot be the name of a subject", subject.escape_debug())).into());
    }
    let home = if options.has("reference") { registry.home(subject).await? } else { subject.to_owned() };
    let mut direct = Vec::new();
    for text in options.values("reference") {
        let (name, target) =
            text.split_once('=').ok_or_else(|| Usage(format!("--reference takes NAME=SUBJECT[@VERSION], not '{text}'")))?;
        let versioned = target.rsplit_once('@').and_then(|(target, version)| Some((target, options::version(version).ok()?)));
        let (target, version) = versioned.unwrap_or((target, Version::Latest));
        let found = registry::fetch(registry, &in_context_of(&home, target), version, false).await?;
        direct.push(Reference { name: name.to_owned(), subject: target.to_owned(), version: found.version.unwrap_or(-1) });
    }
    read(options, path, registry.references(&home, direct).await?)
}

fn read(options: &Options, path: &str, registered: References) -> anyhow::Result<LocalSchema> {
    let schema_type = options.value("format")?.and_then(|name| SchemaType::from_name(&name.to_ascii_uppercase()));
    let includes: Vec<PathBuf> = options.values("include").into_iter().map(PathBuf::from).collect();
    let schema = load_schema(Path::new(path), schema_type, &includes, registered).map_err(|error| InvalidFile(error.to_string()))?;
    // Protobuf allows a file with nothing but comments, which no registry can store.
    if schema.parsed.canonical().trim().is_empty() {
        return Err(InvalidFile(format!("{path} has no schema in it")).into());
    }
    Ok(schema)
}

/// Applies the rules for a new schema, which are stricter than those for a stored one.
pub(super) fn check_as_new(schema: &LocalSchema, path: &str) -> Result<(), InvalidFile> {
    let parsed = ottla_schema::parse(schema.parsed.schema_type(), &schema.text, &schema.dependencies(), Strictness::New);
    parsed.map(drop).map_err(|error| InvalidFile(format!("{path}: {error}")))
}
