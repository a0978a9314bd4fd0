//! `ottla schemas check FILE`: a read-only compatibility check for CI, with distinct exit codes.

use std::io::{self, Write};

use ottla_cli::args::{Options, join_names};
use ottla_cli::exit::{Exit, Usage, is_broken_pipe};
use ottla_cli::output::{Format, Tone, paint, print_json, printable};
use ottla_cli::session::Session;
use ottla_serdes_core::Registry;
use serde_json::json;

use super::assessment::{Assessment, Candidate, CheckResult};
use super::breaks::{self, NamedSchema};
use super::file::{self, InvalidFile};
use super::warnings::Warnings;
use super::{options, registry};

const EXIT_NOT_CONFIRMED: Exit = Exit(3);
const INVALID_FILE: Exit = Exit(4);
const UNKNOWN_SUBJECT: Exit = Exit(5);

pub(super) async fn run(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    path: &str,
) -> anyhow::Result<Exit> {
    let subject = options
        .value("subject")?
        .filter(|subject| !subject.trim().is_empty());
    let subject =
        subject.ok_or_else(|| Usage::new("check needs --subject SUBJECT, or --against FILE"))?;
    let (schema, _) = file::load(session, options, registry, subject, path).await?;
    let versions = registry::version_numbers(registry, subject, false).await?;

    // A registry reports any schema as compatible with an unknown subject.
    if versions.is_empty() && !options.has("allow-new") {
        let mut failure = registry::unknown_subject(registry, subject).await;
        failure.message.push_str(" (--allow-new accepts that)");
        session.report(&failure.into());
        return Ok(UNKNOWN_SUBJECT);
    }

    let candidate = Candidate {
        registry,
        subject,
        path,
        schema: &schema,
        normalize: options.has("normalize"),
    };

    let assessment = candidate
        .assess(&versions, options::level(options)?)
        .await?;

    let target = format!(
        "{}'{subject}'",
        if versions.is_empty() {
            "the new subject "
        } else {
            ""
        }
    );

    report_result(
        session,
        options,
        NamedSchema {
            name: path,
            schema: &*schema.parsed,
        },
        Some(subject),
        &target,
        &assessment,
    )
}

/// Prints an error, and returns an exit code distinct from those of compatibility results.
pub(super) fn report_error(session: &mut Session, error: &anyhow::Error) -> Exit {
    match session.report(error) {
        Exit::FAILURE if error.is::<InvalidFile>() => INVALID_FILE,
        Exit::FAILURE => EXIT_NOT_CONFIRMED,
        usage => usage,
    }
}

pub(super) fn fails_strict_mode(options: &Options, assessment: &Assessment) -> bool {
    options.has("strict") && !assessment.warnings.is_empty()
}

/// Prints warnings on standard error, so that a pipe gets only the result.
pub(super) fn print_warnings(session: &mut Session, warnings: &Warnings) {
    warnings
        .lines()
        .for_each(|line| session.warn(format_args!("warning: {line}")));
}

/// Prints an assessment and returns its exit code. `target` names what the file was compared with.
pub(super) fn report_result(
    session: &mut Session,
    options: &Options,
    NamedSchema { name: path, schema }: NamedSchema<'_>,
    subject: Option<&str>,
    target: &str,
    assessment: &Assessment,
) -> anyhow::Result<Exit> {
    let level = assessment.level.name();
    let (word, exit, sentence) = match &assessment.verdict {
        _ if fails_strict_mode(options, assessment) => (
            "harmful",
            Exit::FAILURE,
            format!(
                "{path} is compatible with {target} ({level}), but has warnings, which --strict \
                 refuses."
            ),
        ),
        CheckResult::Compatible => (
            "compatible",
            Exit::SUCCESS,
            format!("{path} is compatible with {target} ({level})."),
        ),
        CheckResult::Registered(number) => (
            "registered",
            Exit::SUCCESS,
            format!("{path} is version {number} of {target} already."),
        ),
        CheckResult::Incompatible => (
            "incompatible",
            Exit::FAILURE,
            format!("{path} is incompatible with {target} ({level})."),
        ),
        CheckResult::Closed(mode) => (
            "closed",
            EXIT_NOT_CONFIRMED,
            format!("{path} breaks nothing ({level}), but {target} is in the mode {mode}."),
        ),
        CheckResult::Unconfirmed => {
            let imports = join_names(assessment.new_imports.iter().map(String::as_str), "and");
            let sentence = format!(
                "{path} breaks nothing by the local rules ({level}). The registry can confirm that \
                 once it has the new {imports}."
            );
            ("unconfirmed", EXIT_NOT_CONFIRMED, sentence)
        }
    };

    let printed = if session.format() == Format::Json {
        let result = json!({
            "file": path,
            "schemaType": schema.schema_type().name(),
            "subject": subject,
            "level": level,
            "verdict": word,
            "incompatibilities": breaks::to_json(&assessment.breaks),
            "warnings": assessment.warnings.to_json(),
            "registryMessages": assessment.messages,
            "newImports": assessment.new_imports,
        });
        print_json(session, &result)
    } else {
        print_warnings(session, &assessment.warnings);
        print(session, &sentence, exit, assessment).map_err(anyhow::Error::from)
    };

    match printed.and_then(|()| Ok(session.out.flush()?)) {
        // The exit code must report the result, even if the pipe was closed.
        Err(error) if is_broken_pipe(&error) => session.out = Box::new(io::sink()),
        printed => printed?,
    }

    Ok(exit)
}

fn print(
    session: &mut Session,
    sentence: &str,
    exit: Exit,
    assessment: &Assessment,
) -> io::Result<()> {
    let tone = match exit {
        Exit::SUCCESS => Tone::Good,
        Exit::FAILURE => Tone::Bad,
        _ => Tone::Warning,
    };
    let sentence = paint(&printable(sentence), tone, session.color());
    writeln!(session.out, "{sentence}")?;
    breaks::print(session, &assessment.breaks)?;
    if assessment.breaks.is_empty() {
        for message in &assessment.messages {
            writeln!(session.out, "  The registry says: {}", printable(message))?;
        }
    }
    Ok(())
}
