//! `--key`, `--where` and `--select` find records by their key and their fields.
//!
//! A search decodes records separately, into JSON suited to comparisons. Search results and the
//! output format are therefore independent of each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ottla_cli::args::{flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_client_core::consumer::RecordHeader;

use super::decoding::RecordDecoder;
use super::deserializer::Deserializer;
use super::format_error::FormatError;
use super::key::KeySearch;
use super::stop::StopSignal;
use super::unknown_fields::UnknownFields;
use crate::query::{AbortReason, Problem, Query};
use crate::to_print::{DataFormat, PrintableRecord};

/// Returns `--where`, `--select` and the flag for raw string output.
pub(crate) fn args() -> [clap::Arg; 3] {
    [
        value(
            "where",
            "CONDITION",
            "Filter with a jq condition: '.amount > 100'",
        )
        .long_help(
            "Filter with a jq condition: '.amount > 100'. The input is the value, parsed as JSON \
             or decoded with its schema. $key, $headers, $topic, $partition, $offset and \
             $timestamp are also available. Can be repeated. If a record is not JSON or causes an \
             error, it is skipped, and the exit code is 1 unless you add --skip-message-on-error",
        ),
        value(
            "select",
            "FILTER",
            "Transform values with a jq filter: '{id, amount}'",
        ),
        flag(
            "raw-output",
            "Print --select strings without quotes, like jq -r",
        ),
    ]
}

#[derive(Default)]
pub(crate) struct Search {
    key_text: Option<String>,
    pub(super) key: Option<KeySearch>,
    conditions: Vec<Query>,
    selection: Option<Query>,
    is_raw: bool,
    /// The key, value and header deserializers, where they affect a filter's input.
    deserializers: [Option<Deserializer>; 3],
    pub(super) decoding: Option<Box<RecordDecoder>>,
    /// The `--select` results for the last matching record.
    selected: Vec<Vec<u8>>,
    /// Whether the value behind `selected` was decoded, and by which schema.
    pub(super) selected_format: DataFormat,
    /// Whether the output is JSON records, which an import must be able to tell from plain text.
    pub(super) is_exported: bool,
    undecodable: Problem,
    /// Whether a report so far has named records that could not be searched completely.
    has_reported_gaps: bool,
    /// The unknown fields of non-matching records. Those of matches are counted when printed.
    unsearched: UnknownFields,
}

impl Search {
    /// Compiles the filters. The caller must then call [`Search::set_deserializers`].
    pub(super) fn new(
        key: Option<&str>,
        conditions: &[&str],
        selection: Option<&str>,
        is_raw: bool,
    ) -> Result<Search, Usage> {
        let compile_condition = |text: &&str| {
            Query::compile_condition(text).map_err(|reason| Usage(format!("--where: {reason}")))
        };
        let compile_selection = |text| {
            Query::compile_selection(text).map_err(|reason| Usage(format!("--select: {reason}")))
        };

        Ok(Search {
            key_text: key.map(str::to_owned),
            conditions: conditions
                .iter()
                .map(compile_condition)
                .collect::<Result<_, _>>()?,
            selection: selection.map(compile_selection).transpose()?,
            is_raw,
            ..Search::default()
        })
    }

    /// Sets the deserializers. Returns whether keys and values need schema decoding for the search.
    pub(super) fn set_deserializers(
        &mut self,
        [key, value, headers]: [Option<Deserializer>; 3],
    ) -> Result<[bool; 2], Usage> {
        self.key = self
            .key_text
            .as_deref()
            .map(|text| KeySearch::new(text, key))
            .transpose()?;

        // Part 0 is the key, and part 1 is the value.
        let reads = |part: usize| {
            self.conditions
                .iter()
                .chain(&self.selection)
                .any(|query| query.reads()[part])
        };
        // An export marks the result of a value with a schema, even if the filter ignores it.
        let needs_value = reads(1) || (self.is_exported && self.has_selection());
        let needs_decoding = [
            key.is_none() && (self.key.is_some() || reads(0)),
            value.is_none_or(Deserializer::is_byte_encoding) && needs_value,
        ];

        self.deserializers = [
            key.filter(|_| reads(0)),
            value.filter(|value| value.prints_json() && needs_value),
            headers,
        ];
        Ok(needs_decoding)
    }

    /// Returns the first search flag that was specified.
    pub(super) fn flag(&self) -> Option<&'static str> {
        let flags = [
            ("key", self.key_text.is_some()),
            ("where", !self.conditions.is_empty()),
            ("select", self.has_selection()),
        ];
        flags
            .into_iter()
            .find_map(|(flag, is_given)| is_given.then_some(flag))
    }

    pub(super) fn has_selection(&self) -> bool {
        self.selection.is_some()
    }

    fn queries(&mut self) -> impl Iterator<Item = &mut Query> {
        self.conditions.iter_mut().chain(&mut self.selection)
    }

    /// Lets a signal interrupt a running filter. Must be called inside a tokio runtime.
    pub(super) fn set_interrupt(&mut self, stop: &StopSignal) {
        let flag = Arc::new(AtomicBool::new(false));
        for query in self.queries() {
            query.set_interrupt(Arc::clone(&flag));
        }

        let stop = stop.clone();
        tokio::spawn(async move {
            stop.wait().await;
            flag.store(true, Ordering::Relaxed);
        });
    }

    /// Resets the counters, after they were reported or before records are read again.
    pub(super) fn restart(&mut self) {
        self.queries().for_each(Query::restart);
        self.unsearched = UnknownFields::default();
        self.undecodable = Problem::default();
    }

    /// Returns whether a record passes, or `None` if its schemas have to be fetched first.
    #[inline]
    pub(super) fn passes(
        &mut self,
        record: &PrintableRecord<'_>,
    ) -> Option<Result<bool, FormatError>> {
        if self.key.is_none() && self.conditions.is_empty() && self.selection.is_none() {
            return Some(Ok(true));
        }

        if let Some(decoding) = &mut self.decoding
            && !decoding.decode(record)
        {
            return None;
        }

        let passes = self.test(record);
        if let (Ok(false), Some(decoding)) = (&passes, &self.decoding) {
            self.unsearched.add(record, decoding.unknown_fields());
        }
        Some(passes)
    }

    /// Applies `--key`, `--where` and `--select` to a record whose schema decoding is done. The
    /// output of `--select` is left in `self.selected`.
    fn test(&mut self, record: &PrintableRecord<'_>) -> Result<bool, FormatError> {
        let decoded = self
            .decoding
            .as_ref()
            .map_or(*record, |decoding| decoding.view(record));
        if let Some(key) = &mut self.key
            && !key.matches(record, &decoded)
        {
            return Ok(false);
        }

        let has_query = !self.conditions.is_empty() || self.selection.is_some();
        let problem = self.decoding.as_deref().and_then(RecordDecoder::problem);
        if let Some(problem) = problem.filter(|_| has_query) {
            self.undecodable.add(record, &format!(": {problem}"));
            return Ok(false);
        }

        let [key_deserializer, value_deserializer, headers_deserializer] = self.deserializers;
        let is_compared = !self.conditions.is_empty();
        let key = deserialize_part(key_deserializer, decoded.key, is_compared)?;
        let value = deserialize_part(value_deserializer, decoded.value, is_compared)?;
        let deserialize_header = |header: &RecordHeader| -> Result<RecordHeader, FormatError> {
            let value =
                deserialize_part(headers_deserializer, header.value.as_deref(), is_compared)?;
            Ok(RecordHeader {
                key: header.key.clone(),
                value: value.map(Bytes::from),
            })
        };
        let headers: Option<Vec<RecordHeader>> = headers_deserializer
            .map(|_| decoded.headers.iter().map(deserialize_header).collect())
            .transpose()?;

        let key_format = if key_deserializer.is_some_and(Deserializer::prints_json) {
            DataFormat::Json(None)
        } else {
            decoded.shown[0]
        };
        let input = PrintableRecord {
            key: key.as_deref().or(decoded.key),
            value: value.as_deref().or(decoded.value),
            headers: headers.as_deref().unwrap_or(decoded.headers),
            shown: &[key_format, decoded.shown[1]],
            ..decoded
        };

        let stopped = |flag: &str, reason: AbortReason| {
            FormatError::new(format!("--{flag} was stopped, because {reason}"))
        };
        for condition in &mut self.conditions {
            let is_match = condition
                .test(&input)
                .map_err(|reason| stopped("where", reason))?;
            if !is_match {
                return Ok(false);
            }
        }

        let Some(selection) = &mut self.selection else {
            return Ok(true);
        };
        if self.is_exported && record.value.is_none() {
            // Without its tombstone, a copy would keep a deleted key.
            self.selected.clear();
            return Ok(true);
        }

        self.selected_format = match value_deserializer {
            Some(_) => DataFormat::Json(None),
            None => decoded.shown[1],
        };
        let must_be_json = self.is_exported && self.selected_format != DataFormat::Bytes;
        self.selected = selection
            .select(&input, self.is_raw && !must_be_json)
            .map_err(|reason| stopped("select", reason))?;
        Ok(!self.selected.is_empty())
    }

    /// Returns the `--select` results, if any, that replace the last matching record's value.
    pub(super) fn selected(&self) -> &[Vec<u8>] {
        &self.selected
    }

    /// Reports the records that the filters have skipped since the last call, and likely mistakes.
    pub(super) fn conclude(&mut self, session: &mut Session) {
        let conditions = self.conditions.iter().map(|query| ("--where", query));
        let selection = self.selection.iter().map(|query| ("--select", query));
        for (flag, query) in conditions.chain(selection) {
            for notice in query.notices(flag) {
                session.warn(notice);
            }
        }
        if let Some(records) = self.undecodable.records() {
            session.warn(format_args!("the search skipped {records}"));
        }
        if let Some(notice) = self.unsearched.notice("the search has not seen") {
            session.warn(notice);
        }

        self.has_reported_gaps = self.has_gaps();
        self.restart();
    }

    /// Returns whether matches may be missing, because some records could not be read completely.
    pub(super) fn has_gaps(&self) -> bool {
        let mut queries = self.conditions.iter().chain(&self.selection);
        self.has_reported_gaps
            || queries.any(Query::has_skipped)
            || self.undecodable.records().is_some()
            || !self.unsearched.is_empty()
    }
}

fn deserialize_part(
    deserializer: Option<Deserializer>,
    bytes: Option<&[u8]>,
    is_compared: bool,
) -> Result<Option<Vec<u8>>, FormatError> {
    let Some((deserializer, bytes)) = deserializer.zip(bytes) else {
        return Ok(None);
    };

    let mut text = Vec::new();
    if is_compared {
        deserializer.write_exact(bytes, &mut text)?;
    } else {
        deserializer.write(bytes, &mut text)?;
    }
    Ok(Some(text))
}
