//! Selects the topics of a multi-topic copy, by name or by regular expression.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::select;
use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use ottla_tiered_storage::records::is_tiering_topic;
use ottla_wire::common::pattern::{Pattern, PatternError};
use ottla_wire::common::topic_name;

/// The extension of the per-topic files in a backup directory.
const FILE_EXTENSION: &str = ".ottla";

pub(super) struct Selection {
    /// The topics given by name. If empty, the patterns select from all topics.
    named: BTreeSet<String>,
    include: Option<Pattern>,
    exclude: Option<Pattern>,
}

pub(super) fn topic_file_path(dir: &Path, topic: &str) -> PathBuf {
    dir.join(format!("{topic}{FILE_EXTENSION}"))
}

fn compile_patterns(list: &str) -> Result<Pattern, PatternError> {
    Pattern::whole(&select::join_patterns(list))
}

impl Selection {
    pub(super) fn new(
        named: &[&str],
        include: Option<&str>,
        exclude: Option<&str>,
    ) -> Result<Selection, Usage> {
        let pattern = |flag: &str, text: Option<&str>| {
            let pattern = text.map(compile_patterns).transpose();
            pattern.map_err(|error| Usage(format!("--{flag} is not a regular expression: {error}")))
        };
        Ok(Selection {
            named: named.iter().map(ToString::to_string).collect(),
            include: pattern("include", include)?,
            exclude: pattern("exclude", exclude)?,
        })
    }

    fn has(&self, topic: &str) -> anyhow::Result<bool> {
        let matches = |pattern: &Option<Pattern>| {
            pattern
                .as_ref()
                .map(|pattern| pattern.is_match(topic))
                .transpose()
        };
        Ok(!topic_name::is_internal(topic)
            && matches(&self.include)? != Some(false)
            && matches(&self.exclude)? != Some(true))
    }

    /// Returns the selected topics, sorted. `place` names the cluster or directory for errors.
    fn select_from(&self, all: BTreeSet<String>, place: &str) -> anyhow::Result<Vec<String>> {
        let mut chosen = Vec::new();
        let candidates = if self.named.is_empty() {
            all
        } else {
            self.named.clone()
        };
        for topic in candidates {
            if self.has(&topic)? {
                chosen.push(topic);
            }
        }

        if chosen.is_empty() {
            let advice = if self.include.is_some() {
                "--include must match a whole name, as 'orders.*' does"
            } else {
                "nothing was changed"
            };
            return Err(Failure::new(format!("{place} has no topic to copy"))
                .advise(advice)
                .into());
        }

        Ok(chosen)
    }

    pub(super) async fn select_in_cluster(
        &self,
        admin: &Admin,
        label: &str,
    ) -> anyhow::Result<Vec<String>> {
        let listed = if self.named.is_empty() {
            admin.list_topics().await?
        } else {
            Vec::new()
        };
        // Skip tiered storage's internal topics, which are valid only in their own cluster.
        self.select_from(
            listed
                .into_iter()
                .filter(|topic| !topic.is_internal && !is_tiering_topic(&topic.name))
                .map(|topic| topic.name)
                .collect(),
            label,
        )
    }

    pub(super) fn select_in_dir(
        &self,
        session: &mut Session,
        dir: &Path,
    ) -> anyhow::Result<Vec<String>> {
        let unreadable = || format!("cannot read {}", dir.display());
        let mut all = BTreeSet::new();
        for entry in fs::read_dir(dir).with_context(unreadable)? {
            let name = entry
                .with_context(unreadable)?
                .file_name()
                .to_string_lossy()
                .into_owned();

            if let Some(topic) = name.strip_suffix(FILE_EXTENSION) {
                all.insert(topic.to_owned());
            } else if let Some(topic) = name
                .strip_suffix(".partial")
                .and_then(|name| name.strip_suffix(FILE_EXTENSION))
                && (self.named.is_empty() || self.named.contains(topic))
                && self.has(topic)?
            {
                session.warn(format_args!(
                    "skipping {name}, because the copy that writes it has not finished"
                ));
            }
        }

        self.select_from(all, &dir.display().to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_separate_patterns_except_in_quantifiers() {
        let pattern = compile_patterns("shop.a, shop.ab,t[0-9]{1,2},x").unwrap();
        let matches = ["shop.a", "shop.ab", "t12", "x", "shop.abc", "t123"]
            .map(|topic| pattern.is_match(topic).unwrap());
        assert_eq!(matches, [true, true, true, true, false, false]);
    }
}
