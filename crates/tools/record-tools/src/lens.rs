//! Decodes and searches records for `ottla browse` and the web console.

use std::time::{Duration, Instant};

use ottla_client_core::consumer::ConsumerRecord;
use ottla_serdes_core::{Registry, SchemaId};

use crate::console_consumer::decoding::RecordDecoder;
use crate::console_consumer::deserializer::Deserializer;
use crate::console_consumer::key::KeySearch;
use crate::formats::{PartFormat, PartsDecoder};
use crate::query::Query;
use crate::readable::{self, Layout};
use crate::text_search::TextSearch;
use crate::to_print::{DataFormat, PrintableRecord};

/// The backoff after a schema registry failure, so that not every record waits for it.
const REGISTRY_RETRY_BACKOFF: Duration = Duration::from_secs(30);

/// JSON, and the schema id of its record.
type DecodedPart<'a> = (&'a [u8], Option<SchemaId>);

/// A validated search, which can be sent to another thread.
#[derive(Clone)]
pub struct Search {
    typed: String,
    /// `None` for a `--where` condition or a key search.
    pattern: Option<TextSearch>,
    /// For a key search, the deserializer that maps the search string to key bytes.
    key: Option<Deserializer>,
}

impl Search {
    /// Searches keys, values and headers for `text`, ignoring case unless it has uppercase.
    pub fn from_text(text: &str) -> Result<Search, String> {
        let pattern = TextSearch::from_text(text);
        Ok(Search {
            typed: text.to_owned(),
            pattern: Some(pattern.map_err(|_| "the search text is too long")?),
            key: None,
        })
    }

    /// Finds a regular expression in a key, a value or a header, in linear time.
    pub fn from_regex(text: &str) -> Result<Search, String> {
        let pattern = TextSearch::from_regex(text);
        // The last line of a regex error has the reason; the others show the position.
        let pattern = pattern.map_err(|error| {
            error
                .to_string()
                .lines()
                .last()
                .unwrap_or_default()
                .replace("error: ", "")
        })?;
        Ok(Search {
            typed: text.to_owned(),
            pattern: Some(pattern),
            key: None,
        })
    }

    /// Matches one key, like `--key`. Returns `None` if `text` is invalid for the deserializer.
    pub fn key(text: &str, deserializer: Deserializer) -> Option<Search> {
        deserializer.bytes_of(text).map(|_| Search {
            typed: text.to_owned(),
            pattern: None,
            key: Some(deserializer),
        })
    }

    /// Finds the records for which a condition holds, as `--where` does.
    pub fn from_condition(text: &str) -> Result<Search, String> {
        Query::compile_condition(text).map(|_| Search {
            typed: text.to_owned(),
            pattern: None,
            key: None,
        })
    }

    pub fn is_condition(&self) -> bool {
        self.pattern.is_none() && self.key.is_none()
    }

    pub fn as_str(&self) -> &str {
        &self.typed
    }
}

/// Decodes records one at a time, and tests them against a search.
pub struct RecordInspector {
    parts: PartsDecoder,
    /// The time and error of the last schema registry failure.
    outage: Option<(Instant, String)>,
    pattern: Option<TextSearch>,
    /// The key to find, parsed and as typed.
    key: Option<(KeySearch, String)>,
    query: Option<Query>,
    failure: Option<String>,
}

impl RecordInspector {
    pub fn new(
        registry: Option<&Registry>,
        search: Option<&Search>,
        formats: &[PartFormat; 2],
    ) -> RecordInspector {
        let condition = search.filter(|search| search.is_condition());

        RecordInspector {
            parts: PartsDecoder::new(registry, formats, condition.is_some()),
            outage: None,
            pattern: search.and_then(|search| search.pattern.clone()),
            key: search.and_then(|search| {
                Some((
                    KeySearch::new(&search.typed, Some(search.key?)).ok()?,
                    search.typed.clone(),
                ))
            }),
            query: condition.map(|search| {
                Query::compile_condition(&search.typed).expect("it has compiled before")
            }),
            failure: None,
        }
    }

    /// Decodes a record, and fetches its schemas if needed. On failure it stays as raw bytes.
    pub async fn decode(&mut self, record: &ConsumerRecord) {
        let is_backing_off = |(at, _): &(Instant, String)| at.elapsed() < REGISTRY_RETRY_BACKOFF;
        if self.parts.read(record) || self.outage.as_ref().is_some_and(is_backing_off) {
            return;
        }

        let Some(decoding) = &mut self.parts.decoding else {
            return;
        };
        let has_failed = decoding.fetch(&record.into()).await.is_err();
        self.parts.read(record);
        if has_failed {
            let why = self
                .parts
                .decoding
                .as_ref()
                .and_then(RecordDecoder::problem);
            self.outage = Some((
                Instant::now(),
                why.unwrap_or("the registry did not respond").to_owned(),
            ));
        }
    }

    /// Returns the current record with its decoded parts replaced by JSON.
    pub fn view<'a>(&'a self, record: &'a ConsumerRecord) -> PrintableRecord<'a> {
        self.parts.view(record)
    }

    /// Returns the JSON of the current record's key and value, each with its schema id, if any.
    pub fn decoded<'a>(&'a self, record: &'a ConsumerRecord) -> [Option<DecodedPart<'a>>; 2] {
        let view = self.view(record);
        [(view.key, view.shown[0]), (view.value, view.shown[1])].map(|(json, shown)| match shown {
            DataFormat::Json(id) => json.zip(Some(id)),
            DataFormat::Bytes => None,
        })
    }

    /// Returns why the current record's schema or deserializer could not decode it.
    pub fn problem(&self) -> Option<&str> {
        let outage = self.outage().filter(|_| !self.parts.is_decoded);
        self.parts.problem().or(outage)
    }

    /// Returns the schema registry error, if any. A search may then have missed records.
    pub fn outage(&self) -> Option<&str> {
        self.outage.as_ref().map(|(_, why)| why.as_str())
    }

    /// Drains the decoders' pending warnings, such as about a schema rule that was not applied.
    pub fn notices(&self) -> Vec<String> {
        self.parts.notices()
    }

    /// Returns whether the record matches. Always false after a [`RecordInspector::failure`].
    pub fn matches_search(&mut self, record: &ConsumerRecord) -> bool {
        let stored = record;
        let record = self.parts.view(record);
        if let Some((key, typed)) = &mut self.key {
            return key.matches(&stored.into(), &record)
                || record.key.is_some_and(|key| is_shown_as(key, typed));
        }

        if let Some(pattern) = &self.pattern {
            let headers = record
                .headers
                .iter()
                .flat_map(|header| [Some(&header.key[..]), header.value.as_deref()]);
            let parts = [record.key, record.value].into_iter().zip(
                self.parts
                    .deserializers
                    .map(|deserializer| deserializer == Some(Deserializer::Hex)),
            );
            let mut all = parts.chain(headers.map(|bytes| (bytes, false)));
            return all
                .any(|(bytes, is_hex)| bytes.is_some_and(|bytes| pattern.is_match(bytes, is_hex)));
        }

        let Some(query) = &mut self.query else {
            return true;
        };
        self.failure.is_none()
            && query.test(&record).unwrap_or_else(|excess| {
                self.failure = Some(format!(
                    "the condition was stopped at {}:{}: {excess}",
                    record.partition, record.offset
                ));
                false
            })
    }

    /// Returns why evaluating the search condition was aborted, if it was.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Returns hints about why a condition matched nothing, such as a misspelled field.
    pub fn remarks(&self) -> Vec<String> {
        self.query
            .as_ref()
            .map(|query| query.notices("where"))
            .unwrap_or_default()
    }
}

/// Returns whether a viewer shows the bytes as this text, with or without guesses. A guess
/// always adds an escape or a remark in parentheses.
fn is_shown_as(bytes: &[u8], text: &str) -> bool {
    if !text.contains(['\\', '(']) {
        return readable::render(bytes, Layout::OneLine) == text;
    }

    let mut guessed = String::new();
    readable::render_with_guesses(bytes, Layout::OneLine, &mut |_, token| guessed += token);
    guessed == text
}
