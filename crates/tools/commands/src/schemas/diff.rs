//! `ottla schemas diff` compares two versions, or a version and a file. Both are printed in their
//! canonical form first, so that the layout of a file makes no difference.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, Tone, paint, print_json, printable};
use ottla_cli::session::Session;
use ottla_schema::Schema;
use ottla_schema::compatibility::Level;
use ottla_serdes_core::{Reference, Registry};
use serde_json::json;
use similar::{ChangeTag, TextDiff};

use super::breaks::{self, NamedSchema};
use super::{assessment, file, options, registry};

/// The time limit for minimizing the diff. After it, the diff is correct but may be longer.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

struct DiffInput {
    name: String,
    schema: Arc<dyn Schema>,
    /// A registered version's references, metadata and rules. `None` for a file.
    extras: Option<String>,
}

impl DiffInput {
    fn named(&self) -> NamedSchema<'_> {
        NamedSchema {
            name: &self.name,
            schema: &*self.schema,
        }
    }
}

pub(super) async fn run(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    subject: &str,
    words: &[&str],
) -> anyhow::Result<Exit> {
    let (old, new) = match *words {
        [old, new] => (old.to_owned(), new.to_owned()),
        [word] if is_version(word) => (word.to_owned(), "latest".to_owned()),
        [path] => ("latest".to_owned(), path.to_owned()),
        _ => match registry::require_versions(registry, subject, options.has("deleted")).await?[..]
        {
            [.., old, new] => (old.to_string(), new.to_string()),
            _ => {
                return Err(Failure::new(format!("'{subject}' has only one version"))
                    .advise("specify a file to compare it with")
                    .into());
            }
        },
    };

    let old = load_input(session, options, registry, subject, &old).await?;
    let new = load_input(session, options, registry, subject, &new).await?;
    let diff = unified_diff(&old, &new);

    let mut found = Vec::new();
    if session.format() != Format::Plain {
        let (_, policy) = assessment::fetch_level_and_policy(registry, subject).await?;
        found = breaks::find_breaks(old.named(), new.named(), Level::Full, policy)?;
    }

    if session.format() == Format::Json {
        let result = json!({
            "subject": subject,
            "old": old.name,
            "new": new.name,
            "diff": diff,
            "incompatibilities": breaks::to_json(&found),
        });
        print_json(session, &result)?;
        return Ok(Exit::SUCCESS);
    }

    if diff.is_empty() && !session.quiet() {
        session.warn(format_args!(
            "{} and {} have the same text",
            old.name, new.name
        ));
    }

    for line in diff.lines() {
        let tone = match line.chars().next() {
            Some('+') => Tone::Good,
            Some('-') => Tone::Bad,
            Some('@') => Tone::Quiet,
            _ => Tone::Normal,
        };
        let line = paint(line, tone, session.color());
        writeln!(session.out, "{line}")?;
    }

    if !found.is_empty() {
        writeln!(session.out)?;
        breaks::print(session, &found)?;
    }

    Ok(Exit::SUCCESS)
}

fn is_version(word: &str) -> bool {
    word == "latest" || word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Loads one side of the diff. `word` is a version of `subject`, or else the path of a file.
async fn load_input(
    session: &mut Session,
    options: &Options,
    registry: &Registry,
    subject: &str,
    word: &str,
) -> anyhow::Result<DiffInput> {
    if !is_version(word) {
        let (schema, _) = file::load(session, options, registry, subject, word).await?;
        return Ok(DiffInput {
            name: word.to_owned(),
            schema: schema.parsed,
            extras: None,
        });
    }
    load_from_registry(registry, subject, word, options.has("deleted")).await
}

async fn load_from_registry(
    registry: &Registry,
    subject: &str,
    word: &str,
    deleted: bool,
) -> anyhow::Result<DiffInput> {
    let version = registry::fetch(registry, subject, options::version(word)?, deleted).await?;
    let mut extras = String::new();
    for Reference {
        name,
        subject,
        version,
    } in &version.schema.references
    {
        extras.push_str(&format!(
            "reference: {} is {}, version {version}\n",
            printable(name),
            printable(subject)
        ));
    }

    for field in ["metadata", "ruleSet"] {
        extras.extend(
            version
                .others
                .get(field)
                .filter(|value| !value.is_null())
                .map(|value| format!("{field}: {value}\n")),
        );
    }

    let name = format!(
        "version {}",
        version
            .version
            .map_or_else(|| word.to_owned(), |number| number.to_string())
    );
    Ok(DiffInput {
        name,
        schema: registry.resolve(version).await?.parse()?,
        extras: Some(extras),
    })
}

/// Returns a full line diff of two versions. Each line is marked `-`, `+` or space.
pub(super) async fn lines(
    registry: &Registry,
    subject: &str,
    old: i32,
    new: i32,
) -> anyhow::Result<Vec<(char, String)>> {
    let old = load_from_registry(registry, subject, &old.to_string(), false).await?;
    let (before, after) = texts(
        &old,
        &load_from_registry(registry, subject, &new.to_string(), false).await?,
    );
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(before.as_str(), after.as_str());
    let mark = |tag| match tag {
        ChangeTag::Delete => '-',
        ChangeTag::Insert => '+',
        ChangeTag::Equal => ' ',
    };
    Ok(diff
        .iter_all_changes()
        .map(|change| (mark(change.tag()), change.value().trim_end().to_owned()))
        .collect())
}

fn texts(old: &DiffInput, new: &DiffInput) -> (String, String) {
    let (old_extras, new_extras) = old
        .extras
        .as_deref()
        .zip(new.extras.as_deref())
        .unwrap_or_default();
    let text =
        |side: &DiffInput, extras: &str| format!("{}\n{extras}", side.schema.pretty().trim_end());
    (text(old, old_extras), text(new, new_extras))
}

fn unified_diff(old: &DiffInput, new: &DiffInput) -> String {
    let (before, after) = texts(old, new);
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(before.as_str(), after.as_str());
    diff.unified_diff()
        .header(&printable(&old.name), &printable(&new.name))
        .to_string()
}
