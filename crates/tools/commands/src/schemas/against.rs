//! `ottla schemas check FILE --against EARLIER` compares files without a registry.

use ottla_cli::args::{Options, join_names};
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::schema_registry;
use ottla_cli::session::Session;
use ottla_schema::compatibility::Policy;
use ottla_serdes_core::{SchemaFile, SharedFile, Side};

use super::assessment::{Assessment, CheckResult};
use super::breaks::{self, NamedSchema};
use super::file::{self, InvalidFile};
use super::warnings::Warnings;
use super::{check, options};

pub(super) fn run(session: &mut Session, options: &Options, path: &str) -> anyhow::Result<Exit> {
    options.conflict(
        "against",
        &[
            "subject",
            "reference",
            "normalize",
            "allow-new",
            "profile",
            "command-config",
        ],
    )?;

    options.conflict("against", &schema_registry::FLAGS)?;
    let level = options::level(options)?.unwrap_or_default();
    let old_paths = options.values("against");
    if old_paths.len() > 1 && !level.is_transitive() {
        return Err(Usage(format!(
            "{} compares with one file; give one --against, or a transitive --level",
            level.name()
        ))
        .into());
    }

    let new_file = file::read(session, options, path)?;
    let old_files = old_paths
        .iter()
        .map(|name| file::read(session, options, name))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let all: Vec<&SchemaFile> = old_files.iter().chain([&new_file]).collect();

    // With `--against-include`, the `--include` directories are used exactly as given.
    let (old_include_flag, others) = if options.has("against-include") {
        ("against-include", &[][..])
    } else {
        ("include", &all[..])
    };
    let new_side = load(options, "include", path, &new_file, others)?;
    file::check_as_new(&new_side.schema, path)?;

    let new = NamedSchema {
        name: path,
        schema: &*new_side.schema.parsed,
    };
    let mut found = Vec::new();
    let mut warnings = Warnings::from_schema(new);

    // `--against` lists the oldest file first, so age 0 is the latest.
    for (age, (&name, old_file)) in old_paths.iter().zip(&old_files).rev().enumerate() {
        let old_side = load(
            options,
            old_include_flag,
            name,
            old_file,
            if others.is_empty() {
                &all[..old_paths.len()]
            } else {
                others
            },
        )?;

        if let Some(gap) = check_shared_imports(new_side.shared_with(&old_side), path, name)? {
            if options.has("strict") {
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
        options,
        new,
        None,
        &join_names(old_paths, "and"),
        &assessment,
    )
}

fn load(
    options: &Options,
    flag: &str,
    path: &str,
    file: &SchemaFile,
    others: &[&SchemaFile],
) -> Result<Side, InvalidFile> {
    let side = Side::load(file, &file::folders(options, flag), others)
        .map_err(|error| InvalidFile(error.to_string()))?;
    file::check_not_empty(&side.schema, path).map(|()| side)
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
