//! Diffs a topics file against the cluster, and formats the result.

use std::collections::BTreeMap;
use std::fmt::Display;

use ottla_cli::exit::Failure;
use ottla_cli::output::{Tone, paint, printable};
use ottla_cli::units;
use ottla_log::metadata::config;
use ottla_operations::configs::values::Configs;
use ottla_operations::risks::Risk;
use serde::Serialize;

use super::cluster::{TopicState, is_throttle};
use super::file::TopicSpec;

/// How one topic differs from the file. It serializes as an entry of `--output json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TopicChange<'a> {
    #[serde(skip)]
    pub(super) spec: &'a TopicSpec,
    pub(super) topic: &'a str,
    pub(super) action: Action,
    pub(super) partitions: Option<Change<i32>>,
    replication_factor: Option<Change<i16>>,
    pub(super) configs: BTreeMap<&'a str, ConfigChange<'a>>,
    pub(super) errors: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Alter,
}

#[derive(Clone, Copy, Serialize)]
pub(super) struct Change<T> {
    pub(super) from: Option<T>,
    pub(super) to: T,
}

/// A change to a config override. `None` in `from` or `to` means the inherited default.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConfigChange<'a> {
    from: Option<&'a str>,
    pub(super) to: Option<&'a str>,
    /// The inherited value, if it is known and applies before or after the change.
    default: Option<&'a str>,
    drops_records: bool,
}

/// Returns the overrides to remove because the file omits them. Skips overrides that the cluster
/// manages: reassignment throttles, and tiered storage on new topics.
pub(super) fn unlisted_overrides<'a>(
    spec: &'a TopicSpec,
    state: &'a TopicState,
) -> impl Iterator<Item = &'a String> {
    state.overrides.iter().filter_map(|(name, value)| {
        let is_automatic = is_throttle(name)
            || name == "remote.storage.enable"
            || (name.starts_with("local.retention.") && value == "-2");
        (!is_automatic && !spec.configs.as_ref()?.contains_key(name)).then_some(name)
    })
}

/// Compares parsed values rather than strings, because the broker reports `0.50` as `0.5`, and two
/// numbers mean an unlimited retention.
fn is_same_value(name: &str, left: &str, right: &str) -> bool {
    let canonical = |value| {
        let text = config::topic().get(name)?.parse(value).ok()?.to_text()?;
        Some(units::format_with_unit(name, &text).unwrap_or(text))
    };
    left == right || canonical(left).is_some_and(|left| Some(left) == canonical(right))
}

/// Returns the config overrides to set, change or remove. `state` is `None` for a new topic.
fn config_changes<'a>(
    spec: &'a TopicSpec,
    state: Option<&'a TopicState>,
    defaults: &'a Configs,
) -> BTreeMap<&'a str, ConfigChange<'a>> {
    let effective = |name: &str| state?.effective.get(name).map(String::as_str);
    let listed = spec
        .configs()
        .map(|(name, config)| (name, Some(config.value.as_str())));
    let removed = state
        .into_iter()
        .flat_map(|state| unlisted_overrides(spec, state))
        .map(|name| (name, None));

    let mut changes = BTreeMap::new();
    for (name, to) in listed.chain(removed) {
        let from = state
            .and_then(|state| state.overrides.get(name))
            .map(String::as_str);
        let default = match (from, to) {
            (Some(from), Some(to)) if is_same_value(name, from, to) => continue,
            (Some(_), Some(_)) => None,
            (Some(_), None) => defaults.get(name).map(String::as_str),
            // Without an override, the effective value is the inherited one.
            (None, _) => effective(name),
        };

        changes.insert(
            name.as_str(),
            ConfigChange {
                from,
                to,
                default,
                drops_records: false,
            },
        );
    }
    changes
}

impl<T: Copy + PartialEq + Display> Change<T> {
    fn between(from: Option<T>, to: Option<T>) -> Option<Change<T>> {
        to.filter(|_| from != to).map(|to| Change { from, to })
    }

    fn line(self, key: &str) -> String {
        match self.from {
            Some(from) => format!("{key}: {from} -> {}", self.to),
            None => format!("{key}: {}", self.to),
        }
    }
}

impl<'a> TopicChange<'a> {
    /// Returns `None` if the topic matches the file.
    pub(super) fn new(
        spec: &'a TopicSpec,
        state: Option<&'a TopicState>,
        defaults: &'a Configs,
    ) -> Option<TopicChange<'a>> {
        let partitions = Change::between(state.map(|state| state.partitions), spec.partitions);
        let replication_factor = Change::between(
            state.map(|state| state.replication_factor),
            spec.replication_factor,
        );

        let configs = config_changes(spec, state, defaults);
        let action = if state.is_some() {
            Action::Alter
        } else {
            Action::Create
        };

        let differs = state.is_none()
            || partitions.is_some()
            || replication_factor.is_some()
            || !configs.is_empty();
        differs.then_some(TopicChange {
            spec,
            topic: &spec.name,
            action,
            partitions,
            replication_factor,
            configs,
            errors: Vec::new(),
        })
    }

    /// Marks the configs of this topic that are the cause of a risk.
    pub(super) fn mark_risks(&mut self, risks: &[Risk]) {
        for risk in risks.iter().filter(|risk| risk.topic == self.topic) {
            let name = risk.config.as_deref().unwrap_or_default();
            if let Some(change) = self.configs.get_mut(name) {
                change.drops_records = true;
            }
        }
    }

    /// Returns an error for each difference that `apply` cannot resolve.
    pub(super) fn unsupported(&self) -> Vec<Failure> {
        let mut failures = Vec::new();

        if let Some(Change {
            from: Some(from),
            to,
        }) = self.partitions
            && to < from
        {
            let advice = format!(
                "set 'partitions: {from}', or move the records to a new topic; \
                 see 'ottla copy --help'"
            );
            failures.push(
                Failure::new(format!("cannot reduce partitions from {from} to {to}"))
                    .advise(advice),
            );
        }

        if let Some(Change {
            from: Some(from),
            to,
        }) = self.replication_factor
        {
            let advice = format!(
                "set 'replicationFactor: {from}', or first run 'ottla reassign-partitions --topic \
                 {} --replication-factor {to} --execute'",
                self.topic
            );
            failures.push(
                Failure::new(format!(
                    "cannot change the replication factor from {from} to {to}"
                ))
                .advise(advice),
            );
        }

        failures
    }

    pub(super) fn diff(&self, color: bool) -> String {
        let mut lines = vec![match self.action {
            Action::Create => paint(&format!("+ {}", self.topic), Tone::Good, color),
            Action::Alter => paint(&format!("~ {}", self.topic), Tone::Warning, color),
        }];

        if let Some(change) = self.partitions {
            let note = if change.from.is_some_and(|from| from < change.to) {
                "  # keys will map to different partitions"
            } else {
                ""
            };
            lines.push(change.line("partitions") + &paint(note, Tone::Quiet, color));
        }
        lines.extend(
            self.replication_factor
                .map(|change| change.line("replicationFactor")),
        );

        for (name, change) in &self.configs {
            let readable = |value: &str| {
                units::format_with_unit(name, value).unwrap_or_else(|| value.to_owned())
            };
            let default = || {
                change.default.map_or_else(
                    || "default".to_owned(),
                    |value| format!("default ({})", readable(value)),
                )
            };
            let [from, to] =
                [change.from, change.to].map(|value| value.map_or_else(default, readable));
            let line = if self.action == Action::Create {
                format!("{name}: {to}")
            } else {
                format!("{name}: {from} -> {to}")
            };
            let note = if change.drops_records {
                "  # may delete records"
            } else {
                ""
            };
            lines.push(printable(&line) + &paint(note, Tone::Bad, color));
        }

        lines.join("\n    ")
    }
}
