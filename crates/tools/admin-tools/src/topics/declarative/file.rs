//! Parses a topics file in YAML or JSON, or a directory of them.
//!
//! Invariant: every scalar is read as the text that the user wrote, so YAML never turns `010`, `no`
//! or a topic named `null` into something else.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use ottla_cli::exit::{Failure, excerpt};
use ottla_cli::units;
use ottla_wire::common::text::Encoding;
use ottla_wire::common::topic_name;
use serde::{Deserialize, Deserializer};
use serde_saphyr::{MessageFormatter, Spanned, UserMessageFormatter};

/// The maximum size of all files together.
const MAX_BYTES: usize = 32 << 20;
/// The maximum number of YAML nodes, applied separately to the file and to alias expansion.
const MAX_NODES: usize = 4_000_000;
const SEE_HELP: &str =
    "see 'ottla topics apply --help' for the file format, or 'ottla topics export' for an example";
const CONVERT: &str = "if this is another tool's file, apply it with that tool and run 'ottla \
                       topics export'; otherwise see 'ottla topics apply --help'";

/// The desired state of a topic. A field that is `None` is not managed by the file.
pub(super) struct TopicSpec {
    pub(super) name: String,
    /// The file that defines the topic, for error messages.
    pub(super) path: String,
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
struct RawDocument {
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

/// Reads the topics of files, and of the files below directories. `None` is standard input.
pub(super) fn read(paths: &[Option<&Path>], encoding: Encoding) -> Result<Vec<TopicSpec>, Failure> {
    let mut reader = SpecReader {
        encoding,
        ..SpecReader::default()
    };
    let mut name = Cow::from("standard input");
    if paths.contains(&None) {
        reader.add(&name, Ok(io::stdin()))?;
    }

    let mut files = BTreeSet::new();
    for &path in paths.iter().flatten() {
        name = path.to_string_lossy();
        if !path.is_dir() {
            files.insert(path.to_owned());
            continue;
        }

        let found = topics_files(path)?;
        if found.is_empty() {
            let failure = Failure::new(format!("{name} has no .yaml, .yml or .json file"));
            return Err(failure.advise("name the directory that contains the files"));
        }
        files.extend(found);
    }

    // Links and overlapping operands can reach one file by several paths.
    let mut seen = BTreeSet::new();
    for file in files {
        if seen.insert(file.canonicalize().unwrap_or_else(|_| file.clone())) {
            reader.add(&file.to_string_lossy(), File::open(&file))?;
        }
    }
    reader.finish(&name)
}

fn unreadable(path: &str, error: &io::Error) -> Failure {
    Failure::new(format!("cannot read {path}: {error}"))
}

/// Lists the topics files of a directory and of its subdirectories.
///
/// The extension excludes editors' backups. Hidden entries are their lock files, or the `..data` of
/// a Kubernetes volume, whose visible entries are symbolic links.
fn topics_files(root: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    let mut pending = vec![root.to_owned()];
    let mut visited: BTreeSet<PathBuf> = BTreeSet::new();

    while let Some(directory) = pending.pop() {
        let failed = |error: io::Error| unreadable(&directory.to_string_lossy(), &error);
        let real = directory.canonicalize().map_err(failed)?;
        if !visited.insert(real.clone()) {
            continue;
        }
        // A link to a parent of the root forms a cycle too, and would add the root's siblings.
        if directory == root {
            visited.extend(real.ancestors().map(Path::to_owned));
        }

        let listed = fs::read_dir(&directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = listed.map_err(failed)?;

        for entry in entries {
            let name = entry.file_name().to_string_lossy().to_lowercase();
            let has_extension = [".yaml", ".yml", ".json"]
                .iter()
                .any(|extension| name.ends_with(extension));

            match fs::metadata(entry.path()) {
                // Only root can read the `lost+found` of a volume.
                _ if name.starts_with('.') || name == "lost+found" => {}
                Ok(target) if target.is_dir() => pending.push(entry.path()),
                Ok(target) if !target.is_file() => {}
                // A broken link is kept, so that opening it reports the error.
                _ => files.extend(has_extension.then(|| entry.path())),
            }
        }
    }
    Ok(files)
}

/// Collects the topics of several files, within limits that apply to their sum.
#[derive(Default)]
struct SpecReader {
    encoding: Encoding,
    topics: Vec<TopicSpec>,
    has_document: bool,
    bytes: usize,
    /// The number of configs, which aliases can make far larger than the files.
    configs: usize,
}

impl SpecReader {
    /// Parses one file and adds its topics. The size limits apply to all files together.
    fn add(&mut self, path: &str, input: io::Result<impl Read>) -> Result<(), Failure> {
        let too_large = || {
            let limit = format!("{} MiB or {MAX_NODES} configs", MAX_BYTES >> 20);
            Failure::new(format!("{path}: the input is larger than {limit}"))
                .advise("apply it in parts")
        };

        let mut bytes = Vec::new();
        self.bytes += input
            .and_then(|input| input.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| unreadable(path, &error))?;
        if self.bytes > MAX_BYTES {
            return Err(too_large());
        }

        let text = self
            .encoding
            .decode(&bytes)
            .map_err(|error| error.in_file(path))?;
        for document in parse(path, &text)? {
            self.has_document = true;
            for raw in document.topics {
                let topic = validate(path, raw)?;
                self.configs += topic.configs().count();
                self.topics.push(topic);
            }
        }
        if self.configs > MAX_NODES {
            return Err(too_large());
        }
        Ok(())
    }

    /// Returns the topics, unless there is no input or a topic is defined twice.
    fn finish(self, path: &str) -> Result<Vec<TopicSpec>, Failure> {
        if !self.has_document {
            return Err(Failure::new(format!("{path} is empty")).advise(SEE_HELP));
        }

        let mut by_name = HashMap::new();
        for topic in &self.topics {
            if let Some(first) = by_name.insert(&topic.name, topic) {
                let message = format!(
                    "topic '{}' is already defined on line {} of {}",
                    topic.name, first.line, first.path
                );
                let failure = Failure::new(message).advise("keep one definition");
                return Err(with_location(&topic.path, topic.line, failure));
            }
        }
        Ok(self.topics)
    }
}

/// Returns the documents of a file, without the empty ones.
fn parse(path: &str, text: &str) -> Result<Vec<RawDocument>, Failure> {
    let options = serde_saphyr::options! {
        // JSON quotes all strings, so an unquoted null is never a name.
        null_as_string: !text.trim_start().starts_with('{'),
        with_snippet: false,
        reject_unsupported_tags: true,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_NODES },
        // Raise the parser's limits, because thousands of topics may share one YAML anchor.
        budget: serde_saphyr::budget! {
            max_documents: MAX_NODES,
            max_nodes: MAX_NODES,
            max_events: 2 * MAX_NODES,
            max_aliases: MAX_NODES,
            max_merge_keys: MAX_NODES,
            enforce_alias_anchor_ratio: false,
        },
    };

    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| {
        let reason = UserMessageFormatter.format_message(&error);
        let message = excerpt(match &*reason {
            "expected mapping start" => {
                "expected a key, such as 'topics:', 'name: orders' or 'retention.ms: 7d'"
            }
            "expected sequence start" => "expected a list of topics, such as '- name: orders'",
            "expected string scalar" => "expected a single value, such as 7d or \"compact,delete\"",
            other => other,
        });

        // Other tools' files have other keys at the top, or a map of topics as in kafka-gitops.
        let is_foreign =
            reason.ends_with("expected `topics`") || reason == "expected sequence start";
        let advice = if is_foreign { CONVERT } else { SEE_HELP };

        let line = error.location().map_or(1, |location| location.line());
        with_location(path, line, Failure::new(message).advise(advice))
    })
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
        path: path.to_owned(),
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
