//! What a run of the console producer sends, and where. Kafka's flags, Confluent's tools and
//! `ottla produce` all build this request.

use bytes::Bytes;
use ottla_cli::exit::Failure;
use ottla_client_core::ClientConfig;
use ottla_client_core::producer::ProducerRecord;
use ottla_operations::configs::values::Configs;
use ottla_wire::protocol::batch::RecordHeader;

use super::behavior::Behavior;
use super::generate::Generation;
use super::reader::LineReader;
use super::schemas::Schemas;
use super::source::{self, STDIN};
use super::split::InputSplitter;
use super::template_reader::TemplateReader;

/// The format of standard input.
#[derive(Clone, Debug)]
pub(super) enum Input {
    Lines(Box<LineReader>),
    Template(Box<TemplateReader>),
    /// Each line is the key of a record to delete.
    Keys,
    /// Records as the consumer exports them with `--output json`.
    Json,
    /// Send one tombstone, without reading standard input.
    OneTombstone,
    /// Generate the records, without reading standard input.
    Generated(Box<Generation>),
}

impl Input {
    /// Returns whether a line is parsed into fields or is a key, rather than being the value.
    pub(super) fn has_fields(&self) -> bool {
        match self {
            Input::Lines(reader) => reader.parses_keys() || reader.parses_headers(),
            Input::Template(_) | Input::Keys => true,
            Input::Json | Input::OneTombstone | Input::Generated(_) => false,
        }
    }
}

/// What to do if a record's topic does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MissingTopic {
    /// Fail, even if the brokers would create it.
    Fail,
    /// Leave it to the brokers, as Kafka's tool does.
    AutoCreate,
    /// Create it, even if the brokers do not auto-create it.
    Create,
}

pub(super) struct Request {
    pub(super) config: ClientConfig,
    pub(super) behavior: Behavior,
    /// The topic of all records. JSON records may name their own.
    pub(super) topic: Option<String>,
    pub(super) missing_topic: MissingTopic,
    /// The configs of a topic that this run creates.
    pub(super) topic_configs: Configs,
    /// Whether records may be older than their topic's retention.
    pub(super) allows_cleanup: bool,
    /// Whether advice names `ottla` commands instead of Kafka's tools.
    pub(super) suggests_short_commands: bool,
    pub(super) is_dry_run: bool,
    pub(super) input: Input,
    /// The input files. Several are allowed only if each file is sent as one record.
    pub(super) paths: Vec<String>,
    /// How to split the input, if not by lines.
    pub(super) split: Option<InputSplitter>,
    /// Whether to reject input that does not look line-delimited.
    pub(super) checks_lines: bool,
    pub(super) schemas: Option<Schemas>,
    pub(super) sync: bool,
    /// The records per second of input that is read. The generator keeps to its own rate.
    pub(super) rate: Option<f64>,
    pub(super) prints_offsets: bool,
    pub(super) key: Option<Bytes>,
    pub(super) headers: Vec<RecordHeader>,
    pub(super) partition: Option<i32>,
    /// Whether JSON records are partitioned by key, ignoring their own partition field.
    pub(super) repartition: bool,
    /// Whether to check that imported keys go to the partitions in which their topic has them.
    pub(super) checks_placement: bool,
    /// Whether a sample of the topic chooses the partitions of keys, instead of the producer.
    pub(super) routes_keys: bool,
    /// The record timestamp override, in Unix milliseconds.
    pub(super) timestamp: Option<i64>,
}

impl Request {
    /// Describes a record's input location for error messages. `number` is 1-based.
    pub(super) fn place(&self, number: u64) -> String {
        match &self.split {
            Some(split) if split.is_one_record_per_file() => {
                source::name(&self.paths[number as usize - 1]).to_owned()
            }
            _ if matches!(self.input, Input::Generated(_)) => format!("record {number}"),
            _ => format!("line {number}"),
        }
    }

    pub(super) fn reads_stdin_lines(&self) -> bool {
        self.split.is_none() && self.paths == [STDIN] && !matches!(self.input, Input::OneTombstone)
    }

    pub(super) fn has_value_serializer(&self) -> bool {
        self.schemas
            .as_ref()
            .is_some_and(|schemas| schemas.serializers[1].is_some())
    }

    /// Returns a record without a value, with the fields that the flags set for all records.
    pub(super) fn base_record(&self) -> ProducerRecord<'_> {
        ProducerRecord {
            topic: self.topic.as_deref().unwrap_or_default(),
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: None,
            headers: &self.headers,
        }
    }

    /// Validates all input files up front and returns their total known size. `max_bytes` limits
    /// files that are sent as a single record.
    pub(super) fn check_files(&self, max_bytes: Option<usize>) -> Result<u64, Failure> {
        if matches!(self.input, Input::Generated(_) | Input::OneTombstone) {
            return Ok(0);
        }

        let sends_whole_files = self
            .split
            .as_ref()
            .is_some_and(InputSplitter::is_one_record_per_file);
        let mut total = 0;
        for path in &self.paths {
            let size = source::size(path)?.unwrap_or(0);
            if sends_whole_files
                && let Some(max) = max_bytes
                && size > max as u64
            {
                let message = format!(
                    "{} has {size} bytes, but max.request.size limits a record to {max}",
                    source::name(path)
                );
                let advice = "raise it with --command-property, or split the file with --input";
                return Err(Failure::new(message).advise(advice));
            }
            total += size;
        }
        Ok(total)
    }
}
