//! Loads a schema file according to `--format`, `--include` and `--reference`.

use std::path::{Path, PathBuf};

use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_operations::schemas::subjects;
use ottla_operations::schemas::validation::{InvalidFile, check_not_empty};
use ottla_schema::SchemaType;
use ottla_schema::names::{is_context, is_reserved, qualify_reference};
use ottla_serdes_core::{LocalSchema, Reference, Registry, SchemaFile, Version};

/// How to read schema files.
pub(super) struct FileSettings {
    /// `None` detects the format from the file.
    pub(super) format: Option<SchemaType>,
    /// The additional directories to search for imports.
    pub(super) include: Vec<PathBuf>,
    /// The name, the subject and the version of each import that comes from the registry.
    pub(super) references: Vec<(String, String, Version)>,
}

/// Reads a schema file, and prints its format if that was guessed.
pub(super) fn read(
    session: &mut Session,
    settings: &FileSettings,
    path: &str,
) -> anyhow::Result<SchemaFile> {
    let file = SchemaFile::read(Path::new(path), settings.format)
        .map_err(|error| InvalidFile(error.to_string()))?;
    if file.is_guessed && !session.quiet() {
        session.warn(format_args!(
            "treating {path} as {}; use --format to override",
            file.schema_type()
        ));
    }
    Ok(file)
}

/// Loads a schema file to check or register under a subject.
pub(super) async fn load(
    session: &mut Session,
    settings: &FileSettings,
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

    let mut wanted = settings.references.clone();
    let file = read(session, settings, path)?;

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
            subjects::fetch(registry, &qualify_reference(&home, &target), version, false).await?;
        direct.push(Reference {
            name,
            subject: target,
            version: found.version.unwrap_or(-1),
        });
    }

    let registered = registry.references(&home, direct).await?;
    let schema = file
        .load(&settings.include, registered)
        .map_err(|error| InvalidFile(error.with_include_flag("--include").to_string()))?;
    check_not_empty(&schema, path)?;
    Ok((schema, file))
}
