//! `ottla schemas check FILE` tells a build pipeline whether a file may become the next version. It
//! changes nothing, and each outcome has its own exit code.

use std::io::{self, Write};

use ottla_cli::schema_registry;
use ottla_schema::compatibility::Policy;
use ottla_serdes::internal::Registry;
use serde_json::json;

use super::assessment::{Assessment, Candidate, Verdict};
use super::breaks::{self, Named};
use super::file::{self, InvalidFile};
use super::{options, registry};
use crate::args::{Options, listed};
use crate::exit::{Exit, Usage, is_broken_pipe};
use crate::output::{Format, Tone, paint, print_json, printable};
use crate::session::Session;

const NOT_CONFIRMED: Exit = Exit(3);
const INVALID_FILE: Exit = Exit(4);
const UNKNOWN_SUBJECT: Exit = Exit(5);

pub(super) async fn run(session: &mut Session, options: &Options, registry: &Registry, path: &str) -> anyhow::Result<Exit> {
    let subject = options.value("subject")?.filter(|subject| !subject.trim().is_empty());
    let subject = subject.ok_or_else(|| Usage::new("check needs --subject SUBJECT, or --against FILE"))?;
    let schema = file::load(options, registry, subject, path).await?;
    let versions = registry::numbers(registry, subject, false).await?;
    // A registry calls every schema compatible with a subject that it does not have.
    if versions.is_empty() && !options.has("allow-new") {
        let mut failure = registry::unknown_subject(registry, subject).await;
        failure.message.push_str(" (--allow-new accepts that)");
        session.report(&failure.into());
        return Ok(UNKNOWN_SUBJECT);
    }
    let candidate = Candidate { registry, subject, path, schema: &schema, normalize: options.has("normalize") };
    let assessment = candidate.assess(&versions, options::level(options)?).await?;
    conclude(
        session,
        path,
        Some(subject),
        &format!("{}'{subject}'", if versions.is_empty() { "the new subject " } else { "" }),
        &assessment,
    )
}

/// Checks against the files of `--against`.
pub(super) fn offline(session: &mut Session, options: &Options, path: &str) -> anyhow::Result<Exit> {
    options.conflict("against", &["subject", "reference", "normalize", "allow-new", "profile", "command-config"])?;
    options.conflict("against", &schema_registry::FLAGS)?;
    let (level, earlier) = (options::level(options)?.unwrap_or_default(), options.values("against"));
    if earlier.len() > 1 && !level.is_transitive() {
        return Err(Usage(format!("{} compares with one file; give one --against, or a transitive --level", level.name())).into());
    }
    let schema = file::load_local(options, path)?;
    file::check_as_new(&schema, path)?;
    let mut found = Vec::new();
    for &name in earlier.iter().rev() {
        let old = file::load_local(options, name)?;
        let (old, new) = (Named { name, schema: &*old.parsed }, Named { name: path, schema: &*schema.parsed });
        found.extend(breaks::between(old, new, level, Policy::Strict)?);
    }
    let verdict = if found.is_empty() { Verdict::Compatible } else { Verdict::Incompatible };
    let assessment = Assessment { verdict, level, breaks: found, messages: Vec::new(), new_imports: Vec::new() };
    conclude(session, path, None, &listed(earlier, "and"), &assessment)
}

/// Prints an error, and returns an exit code that cannot be taken for a verdict.
pub(super) fn failed(session: &mut Session, error: &anyhow::Error) -> Exit {
    match session.report(error) {
        Exit::FAILURE if error.is::<InvalidFile>() => INVALID_FILE,
        Exit::FAILURE => NOT_CONFIRMED,
        usage => usage,
    }
}

/// Prints an assessment and returns its exit code. `target` names what the file was held against.
pub(super) fn conclude(
    session: &mut Session,
    path: &str,
    subject: Option<&str>,
    target: &str,
    assessment: &Assessment,
) -> anyhow::Result<Exit> {
    let level = assessment.level.name();
    let (word, exit, sentence) = match &assessment.verdict {
        Verdict::Compatible => ("compatible", Exit::SUCCESS, format!("{path} is compatible with {target} ({level}).")),
        Verdict::Registered(number) => ("registered", Exit::SUCCESS, format!("{path} is version {number} of {target} already.")),
        Verdict::Incompatible => ("incompatible", Exit::FAILURE, format!("{path} is incompatible with {target} ({level}).")),
        Verdict::Closed(mode) => ("closed", NOT_CONFIRMED, format!("{path} breaks nothing ({level}), but {target} is in the mode {mode}.")),
        Verdict::Unconfirmed => {
            let imports = listed(assessment.new_imports.iter().map(String::as_str), "and");
            let sentence =
                format!("{path} breaks nothing by the local rules ({level}). The registry can confirm that once it has the new {imports}.");
            ("unconfirmed", NOT_CONFIRMED, sentence)
        }
    };
    let printed = if session.format() == Format::Json {
        let result = json!({
            "file": path,
            "subject": subject,
            "level": level,
            "verdict": word,
            "incompatibilities": breaks::to_json(&assessment.breaks),
            "registryMessages": assessment.messages,
            "newImports": assessment.new_imports,
        });
        print_json(session, &result)
    } else {
        print(session, &sentence, exit, assessment).map_err(anyhow::Error::from)
    };
    match printed.and_then(|()| Ok(session.out.flush()?)) {
        // The exit code is the verdict, even if the reader of the pipe is gone.
        Err(error) if is_broken_pipe(&error) => session.out = Box::new(io::sink()),
        printed => printed?,
    }
    Ok(exit)
}

fn print(session: &mut Session, sentence: &str, exit: Exit, assessment: &Assessment) -> io::Result<()> {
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
