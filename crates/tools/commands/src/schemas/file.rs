//! Loads a schema file according to `--format`, `--include` and `--reference`.

use std::path::{Path, PathBuf};

use ottla_cli::args::Options;
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_schema::names::{is_context, is_reserved, qualify_reference};
use ottla_schema::{SchemaType, Strictness};
use ottla_serdes_core::{LocalSchema, Reference, Registry, SchemaFile, Version};

use super::{options, registry};

/// The error for a file that cannot be read, or is not a schema.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct InvalidFile(pub(super) String);

/// Reads a schema file, and prints its format if that was guessed.
pub(super) fn read(
    session: &mut Session,
    options: &Options,
    path: &str,
) -> anyhow::Result<SchemaFile> {
    let stated = options
        .value("format")?
        .and_then(|name| SchemaType::from_name(&name.to_ascii_uppercase()));
    let file = SchemaFile::read(Path::new(path), stated)
        .map_err(|error| InvalidFile(error.to_string()))?;
    if file.is_guessed && !session.quiet() {
        session.warn(format_args!(
            "treating {path} as {}; use --format to override",
            file.schema_type()
        ));
    }
    Ok(file)
}

pub(super) fn folders(options: &Options, flag: &str) -> Vec<PathBuf> {
    options
        .values(flag)
        .into_iter()
        .map(PathBuf::from)
        .collect()
}

/// Loads a schema file to check or register under a subject.
pub(super) async fn load(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    subject: &str,
    path: &str,
) -> anyhow::Result<(LocalSchema, SchemaFile)> {
    if is_context(subject) {
        return Err(Usage(format!(
            "'{subject}' is a context; add the name of the subject, as in :.staging:orders-value"
        ))
        .into());
    }

    // Registries reject reserved subjects on registration, but not in compatibility checks.
    if is_reserved(subject) {
        return Err(Usage(format!(
            "'{}' is not a valid subject name",
            subject.escape_debug()
        ))
        .into());
    }

    let mut wanted = options
        .values("reference")
        .into_iter()
        .map(reference)
        .collect::<Result<Vec<_>, Usage>>()?;
    let file = read(session, options, path)?;

    // Add the file's own references, unless `--reference` overrides them.
    for Reference {
        name,
        subject: target,
        version,
    } in &file.references
    {
        if wanted.iter().all(|(given, ..)| given != name) {
            wanted.push((
                name.clone(),
                target.clone(),
                if *version > 0 {
                    Version::Number(*version)
                } else {
                    Version::Latest
                },
            ));
        }
    }

    let home = if wanted.is_empty() {
        subject.to_owned()
    } else {
        registry.home(subject).await?
    };
    let mut direct = Vec::new();

    for (name, target, version) in wanted {
        let found =
            registry::fetch(registry, &qualify_reference(&home, &target), version, false).await?;
        direct.push(Reference {
            name,
            subject: target,
            version: found.version.unwrap_or(-1),
        });
    }

    let registered = registry.references(&home, direct).await?;
    let schema = file
        .load(&folders(options, "include"), registered)
        .map_err(|error| InvalidFile(error.with_include_flag("--include").to_string()))?;
    check_not_empty(&schema, path)?;
    Ok((schema, file))
}

/// Returns the name, the subject and the version of a `--reference`.
fn reference(text: &str) -> Result<(String, String, Version), Usage> {
    let (name, target) = text.split_once('=').ok_or_else(|| {
        Usage(format!(
            "--reference takes NAME=SUBJECT[@VERSION], not '{text}'"
        ))
    })?;
    let versioned = target
        .rsplit_once('@')
        .and_then(|(target, version)| Some((target, options::version(version).ok()?)));
    let (target, version) = versioned.unwrap_or((target, Version::Latest));
    Ok((name.to_owned(), target.to_owned(), version))
}

/// Rejects a comment-only Protobuf file, which is valid but cannot be registered.
pub(super) fn check_not_empty(schema: &LocalSchema, path: &str) -> Result<(), InvalidFile> {
    if schema.parsed.canonical().trim().is_empty() {
        Err(InvalidFile(format!("{path} contains no schema")))
    } else {
        Ok(())
    }
}

/// Validates a schema by the stricter rules for new registrations.
pub(super) fn check_as_new(schema: &LocalSchema, path: &str) -> Result<(), InvalidFile> {
    let parsed = ottla_schema::parse(
        schema.parsed.schema_type(),
        &schema.text,
        &schema.dependencies(),
        Strictness::New,
    );
    parsed
        .map(drop)
        .map_err(|error| InvalidFile(format!("{path}: {error}")))
}
