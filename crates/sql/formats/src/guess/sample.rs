//! Summarizes keys or values in bounded memory, and infers the columns of schemaless records.

use std::collections::VecDeque;

use ottla_java::json::Json;
use ottla_serdes::internal::{Framed, Part, SchemaId};
use ottla_sql_language::{Column, Namespace, SqlType, is_system_column};

use super::SchemaGuess;
use super::shape::{InferenceRules, InferredType, Member, Shape, StringContent};
use crate::format::{Format, FormatSpec, Wrapping};

/// Members first seen after this many columns are left out.
const MAX_COLUMNS: usize = 1_000;
/// The limit on the fields of all nested objects together.
const MAX_INNER_FIELDS: usize = 100_000;
/// The number of recent records with a schema id that are kept.
const MAX_FRAMED_RECORDS: usize = 32;
/// Up to one in this many records may be an outlier.
const OUTLIER_RATIO: u64 = 20;

pub struct Sample {
    pub(super) part: Part,
    pub(super) counts: RecordCounts,
    pub(super) frames: VecDeque<Vec<u8>>,
    shape: Shape,
    rules: InferenceRules,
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
    documents: u64,
    objects: u64,
    numbers: u64,
}

impl Sample {
    /// `is_time` recognizes strings that are timestamps.
    pub fn new(part: Part, is_time: fn(&str) -> bool) -> Sample {
        let rules = InferenceRules { is_time, room: MAX_INNER_FIELDS };
        Sample { part, counts: RecordCounts::default(), frames: VecDeque::new(), shape: Shape::default(), rules, first_line: None }
    }

    pub fn is_empty(&self) -> bool {
        self.counts.all == 0
    }

    /// Whether most records carry a schema id.
    pub fn is_framed(&self) -> bool {
        self.counts.framed * 2 > self.counts.all
    }

    /// Adds a non-null key or value to the sample. Blank values are ignored.
    pub fn add(&mut self, bytes: &[u8]) {
        if self.part == Part::Value && is_blank(bytes) {
            return;
        }
        let counts = &mut self.counts;
        counts.all += 1;
        counts.of_four_bytes += u64::from(bytes.len() == 4);
        counts.of_eight_bytes += u64::from(bytes.len() == 8);
        counts.doubles += u64::from(is_double(bytes));
        counts.zeros += u64::from(bytes == [0; 8]);
        counts.texts += u64::from(text(bytes).is_some());
        if parse_frame(self.part, bytes).is_some() {
            counts.framed += 1;
            self.frames.drain(..self.frames.len().saturating_sub(MAX_FRAMED_RECORDS - 1));
            self.frames.push_back(bytes.to_vec());
        }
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

    fn add_line(&mut self, bytes: &[u8]) {
        let Some(line) = text(bytes).filter(|line| !line.starts_with(['{', '['])) else { return };
        let fields = |delimiter: char| 1 + line.split('"').step_by(2).map(|unquoted| unquoted.matches(delimiter).count()).sum::<usize>();
        let likeliest = || ['|', '\t', ';', ','].into_iter().map(|delimiter| (delimiter, fields(delimiter))).max_by_key(|found| found.1);
        self.first_line = self.first_line.or_else(likeliest);
        self.counts.like_first_line += u64::from(self.first_line.is_some_and(|(delimiter, count)| fields(delimiter) == count));
    }

    /// Returns the delimiter and the number of fields, if the records look like lines of CSV.
    pub fn delimiter(&self) -> Option<(char, usize)> {
        self.first_line.filter(|(_, count)| *count > 1 && self.is_usual(self.counts.like_first_line))
    }

    /// Returns the JSON members that cannot be columns because their names are reserved.
    pub fn hidden_members(&self) -> Vec<String> {
        self.shape.members(0, true).into_iter().map(|member| member.spelling).filter(|name| is_system_column(name)).collect()
    }

    fn is_usual(&self, count: u64) -> bool {
        (self.counts.all - count) * OUTLIER_RATIO <= self.counts.all
    }

    pub(super) fn guess_without_schema(&self) -> SchemaGuess {
        let (counts, is_value) = (&self.counts, self.part == Part::Value);
        if self.is_empty() {
            return if is_value { self.bare(Format::Kafka, InferredType::Unknown) } else { self.build_guess(Format::Kafka, Vec::new()) };
        }
        if counts.objects * 2 > counts.all {
            let mut members = self.shape.members(0, true);
            members.retain(|member| !is_system_column(&member.name));
            if !members.is_empty() {
                return self.build_guess(Format::Json, members);
            }
        }
        if counts.documents == counts.all {
            let kind = self.shape.kind(0);
            if is_value || !kind.sql_type().contains(&|inner| matches!(inner, SqlType::Map(..))) {
                let guess = self.bare(Format::Json, kind);
                return SchemaGuess { spec: guess.spec.with_wrapping(Some(Wrapping::Unwrap)), ..guess };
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
        let mixture = if counts.numbers * 2 > counts.all { StringContent::Numbers } else { StringContent::Plain };
        let mut guess = self.bare(Format::Kafka, InferredType::Text(mixture));
        if sql_type != SqlType::String {
            guess.members.clear();
            guess.columns[0].sql_type = sql_type;
        }
        SchemaGuess { has_only_zeros: counts.zeros == counts.all, ..guess }
    }

    fn bare(&self, format: Format, kind: InferredType) -> SchemaGuess {
        let name = if self.part == Part::Key { "ROWKEY" } else { "ROWVAL" };
        self.build_guess(format, vec![Member { name: name.into(), spelling: String::new(), kind }])
    }

    fn build_guess(&self, format: Format, members: Vec<Member>) -> SchemaGuess {
        let namespace = if self.part == Part::Key { Namespace::Key } else { Namespace::Value };
        let column = |member: &Member| Column { name: member.name.clone(), sql_type: member.kind.sql_type(), namespace: namespace.clone() };
        let (spec, columns) = (FormatSpec { is_strict: true, ..FormatSpec::new(format) }, members.iter().map(column).collect());
        SchemaGuess { part: self.part, spec, columns, members, has_only_zeros: false }
    }
}

pub fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(u8::is_ascii_whitespace)
}

pub(super) fn parse_frame(part: Part, bytes: &[u8]) -> Option<Framed<'_>> {
    Framed::read(part, &[], bytes).filter(|frame| bytes.len() > 5 && matches!(frame.id, SchemaId::Id(1..0x10_0000)))
}

pub(super) fn text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| !text.contains(|it: char| it.is_control() && !it.is_whitespace()))
}

/// A heuristic: typical BIGINTs start with two sign-extension bytes, and typical doubles do not.
pub(super) fn is_double(bytes: &[u8]) -> bool {
    bytes.len() == 8 && (matches!(bytes[0] & 0x7f, 0x3e..=0x43) || bytes == [0; 8])
}

/// Returns the bytes as a string, unless their start shows that they are not meant as JSON.
pub(super) fn json_text(part: Part, bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).trim_matches([' ', '\t', '\n', '\r']);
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
