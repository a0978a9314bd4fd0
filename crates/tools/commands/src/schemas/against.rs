//! `ottla schemas check FILE --against EARLIER` compares files without a registry.

use std::path::PathBuf;

use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_operations::schemas::assessment::{Assessment, CheckResult};
use ottla_operations::schemas::breaks::{self, NamedSchema};
use ottla_operations::schemas::validation::{InvalidFile, check_as_new, check_not_empty};
use ottla_operations::schemas::warnings::Warnings;
use ottla_schema::compatibility::{Level, Policy};
use ottla_serdes_core::{SchemaFile, SharedFile, Side};

use super::check;
use super::file::{self, FileSettings};

pub(super) struct Request {
    pub(super) path: String,
    /// The earlier files, oldest first.
    pub(super) old_paths: Vec<String>,
    pub(super) files: FileSettings,
    /// The directories with the imports of the earlier files, if they have their own.
    pub(super) old_include: Vec<PathBuf>,
    pub(super) level: Level,
    /// Whether warnings count as a failure.
    pub(super) is_strict: bool,
}

pub(super) fn run(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let Request {
        ref path,
        ref old_paths,
        ref files,
        level,
        is_strict,
        ..
    } = *request;
    if old_paths.len() > 1 && !level.is_transitive() {
        return Err(Usage(format!(
            "{} compares with one file; give one --against, or a transitive --level",
            level.name()
        ))
        .into());
    }

    let new_file = file::read(session, files, path)?;
    let old_files = old_paths
        .iter()
        .map(|name| file::read(session, files, name))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let all: Vec<&SchemaFile> = old_files.iter().chain([&new_file]).collect();

    // With `--against-include`, the `--include` directories are used exactly as given.
    let (old_include, others) = if request.old_include.is_empty() {
        (&files.include, &all[..])
    } else {
        (&request.old_include, &[][..])
    };
    let new_side = load(&files.include, path, &new_file, others)?;
    check_as_new(&new_side.schema, path)?;

    let new = NamedSchema {
        name: path,
        schema: &*new_side.schema.parsed,
    };
    let mut found = Vec::new();
    let mut warnings = Warnings::from_schema(new);

    // `--against` lists the oldest file first, so age 0 is the latest.
    for (age, (name, old_file)) in old_paths.iter().zip(&old_files).rev().enumerate() {
        let old_side = load(
            old_include,
            name,
            old_file,
            if others.is_empty() {
                &all[..old_paths.len()]
            } else {
                others
            },
        )?;

        if let Some(gap) = check_shared_imports(new_side.shared_with(&old_side), path, name)? {
            if is_strict {
                warnings.add_gap(format!(
                    "{gap}; give {name} its own imports with --against-include"
                ));
            } else if !session.quiet() {
                session.warn(format_args!("{gap}"));
            }
        }

        let old = NamedSchema {
            name,
            schema: &*old_side.schema.parsed,
        };
        found.extend(breaks::find_breaks(old, new, level, Policy::Strict)?);
        warnings.compare(old, new, level, Policy::Strict);
        if age == 0 {
            warnings.compare_tags(old, &old_file.others, new);
        }
    }

    let assessment = if found.is_empty() {
        Assessment {
            warnings,
            ..Assessment::new(level)
        }
    } else {
        Assessment {
            verdict: CheckResult::Incompatible,
            breaks: found,
            ..Assessment::new(level)
        }
    };

    check::report_result(
        session,
        is_strict,
        new,
        None,
        &join_names(old_paths, "and"),
        &assessment,
    )
}

fn load(
    include: &[PathBuf],
    path: &str,
    file: &SchemaFile,
    others: &[&SchemaFile],
) -> Result<Side, InvalidFile> {
    let side = Side::load(file, include, others).map_err(|error| InvalidFile(error.to_string()))?;
    check_not_empty(&side.schema, path).map(|()| side)
}

/// Returns a warning if both versions import the same file, whose changes cannot be detected.
fn check_shared_imports(
    shared: Vec<SharedFile>,
    new: &str,
    old: &str,
) -> Result<Option<String>, Usage> {
    for SharedFile { path, twin } in &shared {
        if let Some(twin) = twin {
            return Err(Usage(format!(
                "{new} and {old} both import {}, although {} differs; name the folders of {old} \
                 with --against-include",
                path.display(),
                twin.display()
            )));
        }
    }

    let Some(first) = shared.first() else {
        return Ok(None);
    };

    let more = if shared.len() > 1 {
        format!(" and {} more", shared.len() - 1)
    } else {
        String::new()
    };
    Ok(Some(format!(
        "{new} and {old} both import {}{more}, so a change there is not checked",
        first.path.display()
    )))
}
