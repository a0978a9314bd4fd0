//! `ottla schemas register FILE` adds a file to a subject, and each import to its own subject.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, or_dash, print_json, printable};
use ottla_cli::session::Session;
use ottla_operations::schemas::assessment::{Candidate, CheckResult};
use ottla_operations::schemas::breaks::NamedSchema;
use ottla_operations::schemas::subjects;
use ottla_operations::schemas::validation::InvalidFile;
use ottla_operations::schemas::warnings::Warnings;
use ottla_serdes_core::{PublishMode, Registry, SerdesError, has_metadata};
use serde_json::json;

use super::check::{self, Proposal};
use super::file;

pub(super) async fn run(
    session: &mut Session,
    registry: &Registry,
    proposal: &Proposal,
    is_dry: bool,
) -> anyhow::Result<Exit> {
    let Proposal {
        path,
        subject,
        files,
        normalizes,
        is_strict,
    } = proposal;
    let (schema, schema_file) = file::load(session, files, registry, subject, path).await?;
    schema_file
        .check_no_rules()
        .map_err(|error| InvalidFile(error.to_string()))?;

    if has_metadata(&schema_file.others) {
        let problem = format!(
            "{path} has metadata, which this command cannot register; remove it from the file, or \
             use the REST API"
        );
        return Err(InvalidFile(problem).into());
    }

    let new = NamedSchema {
        name: path,
        schema: &*schema.parsed,
    };
    let candidate = Candidate {
        registry,
        subject,
        path,
        schema: &schema,
        normalize: *normalizes,
    };

    // Check compatibility first, so that no imports are registered for a rejected file.
    let assessed = match subjects::version_numbers(registry, subject, false).await {
        Ok(versions) => candidate
            .assess(&versions, None)
            .await
            .map(|assessment| (versions.is_empty(), assessment)),
        Err(error) => Err(error.into()),
    };

    let mut is_new_subject = false;
    let mut is_registered = false;
    let mut imports = Vec::new();
    let mut warnings = Warnings::from_schema(new);
    let may_go_unchecked = !is_dry && !is_strict;

    match assessed {
        // The user may have permission to register schemas but not to read them.
        Err(error)
            if may_go_unchecked
                && matches!(
                    error.downcast_ref(),
                    Some(SerdesError::Registry { status: 403, .. })
                ) => {}
        Err(error) => return Err(error),
        Ok((is_new, assessment)) => {
            if matches!(assessment.verdict, CheckResult::Incompatible)
                || check::fails_strict_mode(*is_strict, &assessment)
            {
                return check::report_result(
                    session,
                    *is_strict,
                    new,
                    Some(subject),
                    &format!("'{subject}'"),
                    &assessment,
                );
            }

            match &assessment.verdict {
                CheckResult::Closed(mode) => {
                    let failure = Failure::new(format!(
                        "'{subject}' is in {mode} mode and does not accept new versions"
                    ));
                    return Err(failure.advise("change it with 'ottla schemas mode'").into());
                }
                CheckResult::Registered(_) => is_registered = true,
                CheckResult::Unconfirmed if is_dry => {
                    session.warn("the registry lacks imports, so only the local rules were applied")
                }
                CheckResult::Compatible | CheckResult::Unconfirmed | CheckResult::Incompatible => {}
            }

            is_new_subject = is_new;
            imports = assessment.new_imports;
            warnings = assessment.warnings;
        }
    }

    if session.format() != Format::Json {
        check::print_warnings(session, &warnings);
    }

    if is_new_subject
        && !session.quiet()
        && let Some(near) = subjects::similar_subject(registry, subject).await
    {
        session.warn(format_args!(
            "'{subject}' is a new subject; a similar one is '{near}'"
        ));
    }

    let mode = if is_registered {
        PublishMode::LookUp
    } else {
        PublishMode::Register
    };
    let registered = if is_dry && !is_registered {
        None
    } else {
        let published = schema.publish(registry, subject, mode, candidate.normalize);
        Some(published.await?)
    };

    let (version, id) = registered.as_ref().map_or((None, None), |registered| {
        (registered.version, registered.id)
    });
    if session.format() == Format::Json {
        let guid = registered
            .and_then(|registered| registered.guid)
            .map(|guid| guid.to_string());
        let result = json!({
            "subject": subject,
            "version": version,
            "id": id,
            "guid": guid,
            "schemaType": schema_file.schema_type().name(),
            "existed": is_registered,
            "newImports": imports,
            "warnings": warnings.to_json(),
            "dryRun": is_dry,
        });
        print_json(session, &result)?;
        return Ok(Exit::SUCCESS);
    }

    let verb = if is_dry {
        "Would register"
    } else {
        "Registered"
    };
    for import in &imports {
        writeln!(session.out, "{verb} the import {}.", printable(import))?;
    }

    let target = if is_new_subject {
        format!("the new subject '{subject}'")
    } else {
        format!("'{subject}'")
    };
    let version = or_dash(&version);
    let id = or_dash(&id);
    let sentence = if is_registered {
        format!("{path} is version {version} of {target} already, with the id {id}.")
    } else if is_dry {
        format!("Would register {path} under {target}.")
    } else {
        format!("Registered {path} as version {version} of {target}, with the id {id}.")
    };
    writeln!(session.out, "{}", printable(&sentence))?;
    Ok(Exit::SUCCESS)
}
