//! Summarizes keys or values in bounded memory, and infers the columns of schemaless records.

use std::collections::BTreeSet;

use ottla_java::json::Json;
use ottla_serdes_core::Part;
use ottla_sql_language::{Column, Namespace, SqlType, is_system_column};
use ottla_wire::common::text::without_mark;
use ottla_wire::protocol::batch::RecordHeader;

use super::SchemaGuess;
use super::shape::{InferenceRules, Shape};
use crate::declared::{TopicSchemas, parse_frame};
use crate::format::{Format, FormatSpec, Wrapping};
use crate::inferred_type::{InferredType, Member, StringContent};

/// Members first seen after this many columns are left out.
pub(super) const MAX_COLUMNS: usize = 1_000;
/// The limit on the fields of all nested objects together.
const MAX_INNER_FIELDS: usize = 100_000;
/// Up to one in this many records may be an outlier.
const OUTLIER_RATIO: u64 = 20;

pub struct Sample {
    pub(super) part: Part,
    pub(super) counts: RecordCounts,
    /// The records with a schema id that have not been decoded yet.
    pub(super) frames: Vec<(Vec<RecordHeader>, Vec<u8>)>,
    pub(super) schemas: Option<TopicSchemas>,
    /// Whether a schema's TIME or TIMESTAMP keeps its type although values are more precise.
    pub truncates_times: bool,
    /// The values that no schema describes.
    pub(super) shape: Shape,
    pub(super) rules: InferenceRules,
    /// The delimiter and field count of the first text record.
    first_line: Option<(char, usize)>,
}

#[derive(Default)]
pub(super) struct RecordCounts {
    pub(super) all: u64,
    pub(super) framed: u64,
    pub(super) of_eight_bytes: u64,
    of_four_bytes: u64,
    doubles: u64,
    zeros: u64,
    texts: u64,
    like_first_line: u64,
    pub(super) documents: u64,
    pub(super) objects: u64,
    numbers: u64,
}

impl Sample {
    /// `is_time` recognizes strings that are timestamps.
    pub fn new(part: Part, is_time: fn(&str) -> bool) -> Sample {
        let rules = InferenceRules {
            is_time,
            room: MAX_INNER_FIELDS,
        };
        Sample {
            part,
            counts: RecordCounts::default(),
            frames: Vec::new(),
            schemas: None,
            truncates_times: false,
            shape: Shape::default(),
            rules,
            first_line: None,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.counts.all == 0
    }

    /// Whether there are records, and none has a schema id.
    pub fn is_without_schemas(&self) -> bool {
        !self.is_empty() && self.counts.framed == 0
    }

    /// Whether most records carry a schema id.
    pub(super) fn is_framed(&self) -> bool {
        self.counts.framed * 2 > self.counts.all
    }

    /// Adds a non-null key or value to the sample. Blank values are ignored.
    pub fn add(&mut self, headers: &[RecordHeader], bytes: &[u8]) {
        let is_framed = parse_frame(self.part, headers, bytes).is_some();
        if self.part == Part::Value && is_blank(bytes) && !is_framed {
            return;
        }
        let counts = &mut self.counts;
        counts.all += 1;
        counts.of_four_bytes += u64::from(bytes.len() == 4);
        counts.of_eight_bytes += u64::from(bytes.len() == 8);
        counts.doubles += u64::from(is_double(bytes));
        counts.zeros += u64::from(bytes == [0; 8]);
        counts.texts += u64::from(text(bytes).is_some());
        if is_framed {
            counts.framed += 1;
            self.frames.push((headers.to_vec(), bytes.to_vec()));
        } else {
            self.add_plain(bytes);
        }
    }

    /// Adds the aliases among these uppercased names to the next guess. False if it has no schema.
    pub fn request_aliases(&mut self, names: &BTreeSet<String>) -> bool {
        self.schemas
            .as_mut()
            .map(|schemas| schemas.requested.clone_from(names))
            .is_some()
    }

    pub(super) fn add_plain(&mut self, bytes: &[u8]) {
        match parse_document(self.part, bytes) {
            Some(node) => self.add_document(&node),
            None => self.add_line(bytes),
        }
    }

    fn add_document(&mut self, node: &Json<'_>) {
        self.counts.documents += 1;
        self.counts.numbers += u64::from(matches!(node, Json::Number(_)));
        if self.part == Part::Value && matches!(node, Json::Object(_)) {
            self.counts.objects += 1;
            self.shape.add_columns(node, MAX_COLUMNS, &mut self.rules);
        } else {
            self.shape.add(node, 0, &mut self.rules);
        }
    }

    /// Counts a text record that has as many delimited fields as the first one, which also decides
    /// the delimiter.
    fn add_line(&mut self, bytes: &[u8]) {
        let Some(line) = text(bytes).filter(|line| !line.starts_with(['{', '['])) else {
            return;
        };
        let field_count = |delimiter: char| {
            1 + line
                .split('"')
                .step_by(2)
                .map(|unquoted| unquoted.matches(delimiter).count())
                .sum::<usize>()
        };

        let likeliest = || {
            ['|', '\t', ';', ',']
                .into_iter()
                .map(|delimiter| (delimiter, field_count(delimiter)))
                .max_by_key(|found| found.1)
        };
        self.first_line = self.first_line.or_else(likeliest);
        self.counts.like_first_line +=
            u64::from(self.first_line.is_some_and(|(delimiter, count)| {
                field_count(delimiter) == count && !is_log_line(line, delimiter)
            }));
    }

    /// Returns the delimiter and the number of fields, if the records look like lines of CSV.
    pub fn delimiter(&self) -> Option<(char, usize)> {
        self.first_line
            .filter(|(_, count)| *count > 1 && self.is_usual(self.counts.like_first_line))
    }

    fn is_usual(&self, count: u64) -> bool {
        (self.counts.all - count) * OUTLIER_RATIO <= self.counts.all
    }

    pub(super) fn guess_without_schema(&self) -> SchemaGuess {
        let counts = &self.counts;
        let is_value = self.part == Part::Value;
        if self.is_empty() {
            return if is_value {
                self.bare(Format::Kafka, InferredType::Unknown)
            } else {
                self.build_guess(Format::Kafka, Vec::new())
            };
        }

        if counts.objects * 2 > counts.all {
            let guess = self.build_guess(Format::Json, self.shape.members(0, true));
            if !guess.members.is_empty() {
                return guess;
            }
        }

        if counts.documents == counts.all {
            let kind = self.shape.kind(0);
            // A key cannot contain a map.
            if is_value
                || !kind
                    .sql_type()
                    .contains(&|inner| matches!(inner, SqlType::Map(..)))
            {
                let guess = self.bare(Format::Json, kind);
                return SchemaGuess {
                    spec: guess.spec.with_wrapping(Some(Wrapping::Unwrap)),
                    ..guess
                };
            }
        }

        let sql_type = match () {
            () if counts.texts == counts.all => SqlType::String,
            () if counts.of_four_bytes == counts.all => SqlType::Integer,
            () if counts.doubles == counts.all && counts.zeros < counts.all => SqlType::Double,
            () if counts.of_eight_bytes == counts.all => SqlType::BigInt,
            () if is_value && self.is_usual(counts.texts) => SqlType::String,
            () => SqlType::Bytes,
        };

        let content = if counts.numbers * 2 > counts.all {
            StringContent::Numbers
        } else {
            StringContent::Plain
        };
        let mut guess = self.bare(Format::Kafka, InferredType::Text(content));

        if sql_type != SqlType::String {
            guess.members.clear();
            guess.columns[0].sql_type = sql_type;
        }

        SchemaGuess {
            has_only_zeros: counts.zeros == counts.all,
            ..guess
        }
    }

    pub(super) fn bare(&self, format: Format, kind: InferredType) -> SchemaGuess {
        let name = if self.part == Part::Key {
            "ROWKEY"
        } else {
            "ROWVAL"
        };
        self.build_guess(
            format,
            vec![Member {
                name: name.into(),
                ..Member::new("", kind)
            }],
        )
    }

    pub(super) fn build_guess(&self, format: Format, mut members: Vec<Member>) -> SchemaGuess {
        let reserved = members
            .extract_if(.., |member| is_system_column(&member.name))
            .map(|member| member.spelling)
            .collect();
        let namespace = if self.part == Part::Key {
            Namespace::Key
        } else {
            Namespace::Value
        };
        let column = |member: &Member| Column {
            name: member.name.clone(),
            sql_type: member.kind.sql_type(),
            namespace: namespace.clone(),
        };
        let spec = FormatSpec {
            is_strict: true,
            ..FormatSpec::new(format)
        };

        let columns = members.iter().map(column).collect();
        SchemaGuess {
            part: self.part,
            spec,
            columns,
            members,
            reserved,
            schemas: None,
            has_only_zeros: false,
        }
    }
}

/// Recognizes syslog, whose lines begin with a time and several words, and formats with
/// `name=value` pairs such as InfluxDB's line protocol.
fn is_log_line(line: &str, delimiter: char) -> bool {
    let mut fields = line.split(delimiter);
    let first = fields.next().unwrap_or_default();
    let is_name = |name: &str| {
        name.chars()
            .all(|letter| letter.is_alphanumeric() || "_-. ".contains(letter))
    };
    let is_pair = |field: &str| field.split_once('=').is_some_and(|(name, _)| is_name(name));

    let has_header =
        first.contains(':') && first.matches(' ').count() >= 3 && !first.starts_with('"');
    has_header || fields.next().is_some_and(is_pair)
}

pub fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(u8::is_ascii_whitespace)
}

pub(super) fn text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| {
        !text.contains(|character: char| character.is_control() && !character.is_whitespace())
    })
}

/// A heuristic: typical BIGINTs start with two sign-extension bytes, and typical doubles do not.
pub(super) fn is_double(bytes: &[u8]) -> bool {
    bytes.len() == 8 && (matches!(bytes[0] & 0x7f, 0x3e..=0x43) || bytes == [0; 8])
}

/// Returns the bytes as a string, unless their start shows that they are not meant as JSON.
pub(super) fn json_text(part: Part, bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    let text = without_mark(text).trim_matches([' ', '\t', '\n', '\r']);
    match part {
        // Treat all-digit keys as strings: other keys may well contain letters.
        Part::Key => text.starts_with(['{', '[', '"']).then_some(text),
        // Treat digits with a leading zero as a string, to preserve the zero.
        Part::Value => (!matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])).then_some(text),
    }
}

/// Parses the bytes if they are exactly one JSON value.
pub(super) fn parse_document(part: Part, bytes: &[u8]) -> Option<Json<'_>> {
    crate::json::document(json_text(part, bytes)?, true).ok()
}
