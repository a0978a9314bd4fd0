//! `--key`, `--where` and `--select` find records by their key and their fields.
//!
//! A search decodes records separately, into JSON suited to comparisons. Search results and the
//! output format are therefore independent of each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use ottla_cli::args::{Options, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::Session;
use ottla_client::consumer::RecordHeader;

use super::decoding::RecordDecoder;
use super::deserializer::Deserializer;
use super::formatter::FormatError;
use super::key::{self, KeySearch};
use super::stop::StopSignal;
use super::unknown_fields::UnknownFields;
use crate::query::{AbortReason, Query};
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
             $timestamp are also available. Can be repeated. Records that are not JSON or cause an \
             error are skipped and counted",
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
    /// The unknown fields of non-matching records. Those of matches are counted when printed.
    unsearched: UnknownFields,
}

impl Search {
    /// Compiles the filters. The caller must then call [`Search::set_deserializers`].
    pub(super) fn read(options: &Options, compat: bool) -> Result<Search, Usage> {
        let condition = |text| {
            Query::compile_condition(text).map_err(|reason| Usage(format!("--where: {reason}")))
        };
        let selection = |text| {
            Query::compile_selection(text).map_err(|reason| Usage(format!("--select: {reason}")))
        };
        let key_text = options
            .value("key")?
            .filter(|_| key::as_deserializer_name(options, compat).is_none());
        if options.has("all-partitions") && key_text.is_none() {
            return Err(Usage::new(
                "--all-partitions requires --key; all partitions are read by default",
            ));
        }
        options.conflict("all-partitions", &["partition"])?;
        if options.has("raw-output") && !options.has("select") {
            return Err(Usage::new("--raw-output requires --select"));
        }
        Ok(Search {
            key_text: key_text.map(str::to_owned),
            conditions: options
                .values("where")
                .into_iter()
                .map(condition)
                .collect::<Result<_, _>>()?,
            selection: options.value("select")?.map(selection).transpose()?,
            is_raw: options.has("raw-output"),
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
        let reads = |at: usize| {
            self.conditions
                .iter()
                .chain(&self.selection)
                .any(|query| query.reads()[at])
        };
        let needs = [
            key.is_none() && (self.key.is_some() || reads(0)),
            value.is_none_or(Deserializer::is_byte_encoding) && reads(1),
        ];
        self.deserializers = [
            key.filter(|_| reads(0)),
            value.filter(|value| value.prints_json() && reads(1)),
            headers,
        ];
        Ok(needs)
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
        let (flag, stop) = (Arc::new(AtomicBool::new(false)), stop.clone());
        self.queries()
            .for_each(|query| query.set_interrupt(Arc::clone(&flag)));
        tokio::spawn(async move {
            stop.wait().await;
            flag.store(true, Ordering::Relaxed);
        });
    }

    /// Resets the counters, after they were reported or before records are read again.
    pub(super) fn restart(&mut self) {
        self.queries().for_each(Query::restart);
        self.unsearched = UnknownFields::default();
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
        let passes = self
            .decoding
            .as_mut()
            .is_none_or(|decoding| decoding.decode(record))
            .then(|| self.test(record));
        if let (Some(Ok(false)), Some(decoding)) = (&passes, &self.decoding) {
            self.unsearched.add(record, decoding.unknown_fields());
        }
        passes
    }

    fn test(&mut self, record: &PrintableRecord<'_>) -> Result<bool, FormatError> {
        let decoded = self
            .decoding
            .as_ref()
            .map_or(*record, |decoding| decoding.view(record));
        if self
            .key
            .as_mut()
            .is_some_and(|key| !key.matches(record, &decoded))
        {
            return Ok(false);
        }
        let [of_key, of_value, of_headers] = self.deserializers;
        let (key, value) = (
            deserialize_part(of_key, decoded.key)?,
            deserialize_part(of_value, decoded.value)?,
        );
        let header = |header: &RecordHeader| -> Result<RecordHeader, FormatError> {
            Ok(RecordHeader {
                key: header.key.clone(),
                value: deserialize_part(of_headers, header.value.as_deref())?.map(Bytes::from),
            })
        };
        let headers: Option<Vec<RecordHeader>> = of_headers
            .map(|_| decoded.headers.iter().map(header).collect())
            .transpose()?;
        let seen = PrintableRecord {
            key: key.as_deref().or(decoded.key),
            value: value.as_deref().or(decoded.value),
            headers: headers.as_deref().unwrap_or(decoded.headers),
            shown: &[
                if of_key.is_some_and(Deserializer::prints_json) {
                    DataFormat::Json(None)
                } else {
                    decoded.shown[0]
                },
                decoded.shown[1],
            ],
            ..decoded
        };
        let stopped = |flag: &str, excess: AbortReason| {
            FormatError::new(format!("--{flag} was stopped, because {excess}"))
        };
        for condition in &mut self.conditions {
            if !condition
                .test(&seen)
                .map_err(|excess| stopped("where", excess))?
            {
                return Ok(false);
            }
        }
        let Some(selection) = &mut self.selection else {
            return Ok(true);
        };
        self.selected = selection
            .select(&seen, self.is_raw)
            .map_err(|excess| stopped("select", excess))?;
        Ok(!self.selected.is_empty())
    }

    /// Returns the `--select` results, if any, that replace the last matching record's value.
    pub(super) fn selected(&self) -> &[Vec<u8>] {
        &self.selected
    }

    /// Reports the records that the filters have skipped since the last call, and likely mistakes.
    pub(super) fn conclude(&mut self, session: &mut Session) {
        let named = self
            .conditions
            .iter()
            .map(|query| ("--where", query))
            .chain(self.selection.iter().map(|query| ("--select", query)));
        named
            .flat_map(|(flag, query)| query.notices(flag))
            .for_each(|notice| session.warn(notice));
        self.unsearched
            .notice("the search has not seen")
            .into_iter()
            .for_each(|notice| session.warn(notice));
        self.restart();
    }
}

fn deserialize_part(
    deserializer: Option<Deserializer>,
    bytes: Option<&[u8]>,
) -> Result<Option<Vec<u8>>, FormatError> {
    let Some((deserializer, bytes)) = deserializer.zip(bytes) else {
        return Ok(None);
    };
    let mut text = Vec::new();
    deserializer.write(bytes, &mut text)?;
    Ok(Some(text))
}
