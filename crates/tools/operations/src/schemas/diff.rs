//! Compares two schemas line by line, in their canonical form.

use std::sync::Arc;
use std::time::Duration;

use ottla_schema::Schema;
use ottla_serdes_core::{Reference, Registry, Version};
use ottla_wire::common::escape::escaped;
use similar::{ChangeTag, TextDiff};

use super::breaks::NamedSchema;
use super::subjects;

/// The time limit for minimizing the diff. After it, the diff is correct but may be longer.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

pub struct DiffInput {
    pub name: String,
    pub schema: Arc<dyn Schema>,
    /// A registered version's references, metadata and rules. `None` for a file.
    pub extras: Option<String>,
}

impl DiffInput {
    pub fn named(&self) -> NamedSchema<'_> {
        NamedSchema {
            name: &self.name,
            schema: &*self.schema,
        }
    }
}

pub async fn load_from_registry(
    registry: &Registry,
    subject: &str,
    wanted: Version,
    deleted: bool,
) -> anyhow::Result<DiffInput> {
    let version = subjects::fetch(registry, subject, wanted, deleted).await?;
    let mut extras = String::new();
    for Reference {
        name,
        subject,
        version,
    } in &version.schema.references
    {
        extras.push_str(&format!(
            "reference: {} is {}, version {version}\n",
            escaped(name, &[]),
            escaped(subject, &[])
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
            .map_or_else(|| wanted.to_string(), |number| number.to_string())
    );
    Ok(DiffInput {
        name,
        schema: registry.resolve(version).await?.parse()?,
        extras: Some(extras),
    })
}

/// Returns a full line diff of two versions. Each line is marked `-`, `+` or space.
pub async fn lines(
    registry: &Registry,
    subject: &str,
    old: i32,
    new: i32,
) -> anyhow::Result<Vec<(char, String)>> {
    let old = load_from_registry(registry, subject, Version::Number(old), false).await?;
    let (before, after) = texts(
        &old,
        &load_from_registry(registry, subject, Version::Number(new), false).await?,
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

pub fn unified_diff(old: &DiffInput, new: &DiffInput) -> String {
    let (before, after) = texts(old, new);
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(before.as_str(), after.as_str());
    diff.unified_diff()
        .header(&escaped(&old.name, &[]), &escaped(&new.name, &[]))
        .to_string()
}
