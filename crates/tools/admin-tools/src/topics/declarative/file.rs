//! Parses a topics file in YAML or JSON.
//!
//! Invariant: every scalar is read as the text that the user wrote, so YAML never turns `010`, `no`
//! or a topic named `null` into something else.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read};
use std::str::FromStr;

use ottla_cli::exit::{Failure, excerpt};
use ottla_wire::common::{text, topic_name};
use serde::{Deserialize, Deserializer};
use serde_saphyr::{MessageFormatter, Spanned, UserMessageFormatter};

use crate::units;

const MAX_BYTES: usize = 32 << 20;
/// The maximum number of YAML nodes, applied separately to the file and to alias expansion.
const MAX_NODES: usize = 4_000_000;
const SEE_HELP: &str = "see 'ottla topics apply --help' for the file format";

/// The desired state of a topic. A field that is `None` is not managed by the file.
pub(super) struct TopicSpec {
    pub(super) name: String,
    pub(super) line: u64,
    pub(super) partitions: Option<i32>,
    pub(super) replication_factor: Option<i16>,
    pub(super) configs: Option<BTreeMap<String, ConfigSpec>>,
}

pub(super) struct ConfigSpec {
    /// The config value, with any duration or size unit converted to a plain number.
    pub(super) value: String,
    pub(super) line: u64,
}

impl TopicSpec {
    pub(super) fn configs(&self) -> impl Iterator<Item = (&String, &ConfigSpec)> {
        self.configs.iter().flatten()
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFile {
    topics: Vec<RawTopic>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct RawTopic {
    name: Spanned<String>,
    #[serde(default, deserialize_with = "present")]
    partitions: Option<Spanned<String>>,
    #[serde(default, deserialize_with = "present")]
    replication_factor: Option<Spanned<String>>,
    #[serde(default, deserialize_with = "present")]
    configs: Option<Option<RawConfigs>>,
}

type RawConfigs = BTreeMap<String, Spanned<Option<String>>>;

/// Distinguishes a key without a value from a missing key.
fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

pub(super) fn with_location(path: &str, line: u64, failure: Failure) -> Failure {
    Failure {
        message: format!("{path}: line {line}: {}", failure.message),
        ..failure
    }
}

/// Reads topic specs from `input`. `path` is used in error messages.
pub(super) fn read(path: &str, input: io::Result<impl Read>) -> Result<Vec<TopicSpec>, Failure> {
    let mut bytes = Vec::new();
    let length = input
        .and_then(|input| input.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| Failure::new(format!("cannot read {path}: {error}")))?;
    if length > MAX_BYTES {
        return Err(
            Failure::new(format!("{path} is larger than {} MiB", MAX_BYTES >> 20))
                .advise("split it into several files"),
        );
    }

    parse(path, &text::decode(&bytes))
}

fn parse(path: &str, text: &str) -> Result<Vec<TopicSpec>, Failure> {
    if text.trim().is_empty() {
        return Err(Failure::new(format!("{path} is empty")).advise(SEE_HELP));
    }

    let options = serde_saphyr::options! {
        // JSON quotes all strings, so an unquoted null is never a name.
        null_as_string: !text.trim_start().starts_with('{'),
        with_snippet: false,
        reject_unsupported_tags: true,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_NODES },
        // Raise the parser's limits, because thousands of topics may share one YAML anchor.
        budget: serde_saphyr::budget! {
            max_nodes: MAX_NODES,
            max_events: 2 * MAX_NODES,
            max_aliases: MAX_NODES,
            max_merge_keys: MAX_NODES,
            enforce_alias_anchor_ratio: false,
        },
    };

    let file: RawFile = serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let message = excerpt(match &*UserMessageFormatter.format_message(&error) {
            "expected mapping start" => {
                "expected a key, such as 'topics:', 'name: orders' or 'retention.ms: 7d'"
            }
            "expected sequence start" => "expected a list of topics, such as '- name: orders'",
            "expected string scalar" => "expected a single value, such as 7d or \"compact,delete\"",
            other => other,
        });
        let line = error.location().map_or(1, |location| location.line());
        with_location(path, line, Failure::new(message).advise(SEE_HELP))
    })?;

    let mut lines = HashMap::new();
    let mut topics = Vec::new();
    for raw in file.topics {
        let topic = validate(path, raw)?;
        if let Some(first) = lines.insert(topic.name.clone(), topic.line) {
            let message = format!("topic '{}' is already defined on line {first}", topic.name);
            return Err(with_location(path, topic.line, Failure::new(message)));
        }
        topics.push(topic);
    }
    Ok(topics)
}

fn validate(path: &str, raw: RawTopic) -> Result<TopicSpec, Failure> {
    let name = raw.name.value;
    let line = raw.name.referenced.line();

    if topic_name::validate(&name).is_err() {
        let failure = Failure::new(format!("invalid topic name '{}'", excerpt(&name)));
        return Err(with_location(
            path,
            line,
            failure.advise("use 1 to 249 letters, digits, '.', '_' or '-'"),
        ));
    }

    if matches!(raw.configs, Some(None)) {
        let failure = Failure::new(format!("'configs' of topic '{name}' has no value"));
        return Err(with_location(
            path,
            line,
            failure.advise(
                "write 'configs: {}' to remove all overrides, or omit the key to keep them",
            ),
        ));
    }

    let config = |(name, value): (String, Spanned<Option<String>>)| {
        let line = value.defined.line();
        let missing = || {
            Failure::new(format!("{} has no value", excerpt(&name)))
                .advise("set a value, or remove the key")
        };
        let value = value
            .value
            .ok_or_else(missing)
            .and_then(|value| units::resolve(&name, value.trim()));
        value
            .map(|value| (name, ConfigSpec { value, line }))
            .map_err(|failure| with_location(path, line, failure))
    };

    Ok(TopicSpec {
        name,
        line,
        partitions: raw
            .partitions
            .map(|text| parse_positive(path, "partitions", &text, i32::MAX))
            .transpose()?,
        replication_factor: raw
            .replication_factor
            .map(|text| parse_positive(path, "replicationFactor", &text, i16::MAX))
            .transpose()?,
        configs: raw
            .configs
            .flatten()
            .map(|configs| configs.into_iter().map(config).collect())
            .transpose()?,
    })
}

fn parse_positive<T: FromStr + Copy + Into<i32>>(
    path: &str,
    key: &str,
    text: &Spanned<String>,
    max: T,
) -> Result<T, Failure> {
    let parsed = text.value.trim().parse::<T>().ok();
    if let Some(number) = parsed.filter(|&number| number.into() > 0) {
        return Ok(number);
    }

    let message = format!(
        "{key} must be an integer from 1 to {}, not '{}'",
        max.into(),
        excerpt(&text.value)
    );
    Err(with_location(
        path,
        text.defined.line(),
        Failure::new(message),
    ))
}
