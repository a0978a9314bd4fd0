//! `ottla schemas check FILE`: a read-only compatibility check for CI, with distinct exit codes.

use std::io::{self, Write};

use ottla_cli::args::join_names;
use ottla_cli::exit::{Exit, is_broken_pipe};
use ottla_cli::output::{Format, Tone, paint, print_json, printable};
use ottla_cli::session::Session;
use ottla_operations::schemas::assessment::{Assessment, Candidate, CheckResult};
use ottla_operations::schemas::breaks::{self, BreakingChange, NamedSchema};
use ottla_operations::schemas::subjects;
use ottla_operations::schemas::validation::InvalidFile;
use ottla_operations::schemas::warnings::Warnings;
use ottla_schema::compatibility::Level;
use ottla_serdes_core::Registry;
use serde_json::json;

use super::file::{self, FileSettings};

const EXIT_NOT_CONFIRMED: Exit = Exit(3);
const INVALID_FILE: Exit = Exit(4);
const UNKNOWN_SUBJECT: Exit = Exit(5);

/// A schema file, and the subject to check it against or to register it under.
pub(super) struct Proposal {
    pub(super) path: String,
    pub(super) subject: String,
    pub(super) files: FileSettings,
    pub(super) normalizes: bool,
    /// Whether warnings count as a failure.
    pub(super) is_strict: bool,
}

pub(super) struct Request {
    pub(super) proposal: Proposal,
    /// A level to check in addition to the subject's.
    pub(super) level: Option<Level>,
    pub(super) allows_new: bool,
}

pub(super) async fn run(
    session: &mut Session,
    registry: &Registry,
    request: &Request,
) -> anyhow::Result<Exit> {
    let Proposal {
        path,
        subject,
        files,
        normalizes,
        is_strict,
    } = &request.proposal;
    let (schema, _) = file::load(session, files, registry, subject, path).await?;
    let versions = subjects::version_numbers(registry, subject, false).await?;

    // A registry reports any schema as compatible with an unknown subject.
    if versions.is_empty() && !request.allows_new {
        let mut failure = subjects::unknown_subject(registry, subject).await;
        failure.message.push_str(" (--allow-new accepts that)");
        session.report(&failure.into());
        return Ok(UNKNOWN_SUBJECT);
    }

    let candidate = Candidate {
        registry,
        subject,
        path,
        schema: &schema,
        normalize: *normalizes,
    };

    let assessment = candidate.assess(&versions, request.level).await?;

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
        *is_strict,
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

pub(super) fn fails_strict_mode(is_strict: bool, assessment: &Assessment) -> bool {
    is_strict && !assessment.warnings.is_empty()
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
    is_strict: bool,
    NamedSchema { name: path, schema }: NamedSchema<'_>,
    subject: Option<&str>,
    target: &str,
    assessment: &Assessment,
) -> anyhow::Result<Exit> {
    let level = assessment.level.name();
    let (word, exit, sentence) = match &assessment.verdict {
        _ if fails_strict_mode(is_strict, assessment) => (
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
    print_breaks(session, &assessment.breaks)?;
    if assessment.breaks.is_empty() {
        for message in &assessment.messages {
            writeln!(session.out, "  The registry says: {}", printable(message))?;
        }
    }
    Ok(())
}

pub(super) fn print_breaks(session: &mut Session, breaks: &[BreakingChange]) -> io::Result<()> {
    for broken in breaks {
        let reader = printable(&broken.reader);
        let writer = printable(&broken.writer);
        writeln!(
            session.out,
            "Consumers that use {reader} cannot read records written with {writer}:"
        )?;

        for cause in &broken.causes {
            let field = paint(
                &printable(if cause.field.is_empty() {
                    "the schema"
                } else {
                    &cause.field
                }),
                Tone::Strong,
                session.color(),
            );

            writeln!(
                session.out,
                "  {field}: {}",
                printable(&broken.reason(cause))
            )?;
        }
    }

    Ok(())
}
