//! Decodes and searches records for `ottla browse` and the web console.

use std::time::{Duration, Instant};

use ottla_client::consumer::ConsumerRecord;
use ottla_schema::{CodecOptions, Schema, limits};
use ottla_serdes::SerdesError;
use ottla_serdes::internal::{Decoder, Framed, Registry, SchemaId};

use crate::console_consumer::decoding::{ErrorPolicy, RecordDecoder};
use crate::console_consumer::deserializer::Deserializer;
use crate::console_consumer::key::KeySearch;
use crate::query::Query;
use crate::raw_protobuf;
use crate::readable::{self, Layout};
use crate::schema_options::PARTS;
use crate::text_search::TextSearch;
use crate::to_print::{DataFormat, PrintableRecord};

/// The backoff after a schema registry failure, so that not every record waits for it.
const REGISTRY_RETRY_BACKOFF: Duration = Duration::from_secs(30);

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

/// The decoded key and value of the current record.
struct DecodedParts {
    decoding: Option<RecordDecoder>,
    /// Whether `decoding` has the current record.
    is_decoded: bool,
    deserializers: [Option<Deserializer>; 2],
    /// Whether to read the key and value as Protobuf if no schema decodes them.
    is_raw_protobuf: [bool; 2],
    /// The key and value text produced by numeric and boolean deserializers.
    texts: [Vec<u8>; 2],
    shown: [DataFormat; 2],
    /// Why a deserializer rejected the key or value.
    misfit: Option<String>,
}

impl DecodedParts {
    /// Decodes the key (index 0) and the value (index 1) by schema, as raw Protobuf or with their
    /// deserializers. Returns false if a schema has to be fetched first.
    fn read(&mut self, record: &ConsumerRecord) -> bool {
        let record = PrintableRecord::from(record);
        self.is_decoded = self
            .decoding
            .as_mut()
            .is_none_or(|decoding| decoding.decode(&record));
        self.shown = *self.schema_decoded_view(record).shown;
        self.misfit = None;

        for (at, bytes) in [record.key, record.value].into_iter().enumerate() {
            let text = &mut self.texts[at];
            text.clear();

            if let Some(bytes) =
                bytes.filter(|_| self.is_raw_protobuf[at] && self.shown[at] == DataFormat::Bytes)
            {
                let payload = Framed::read(PARTS[at], record.headers, bytes)
                    .and_then(|framed| Some(framed.message(&mut [0; limits::DEPTH]).ok()?.1));
                match raw_protobuf::decode(payload.unwrap_or(bytes), 0) {
                    Some(json) => {
                        (*text, self.shown[at]) =
                            (json.to_string().into_bytes(), DataFormat::Json(None))
                    }
                    None => {
                        self.misfit = Some(format!(
                            "its {} is not a Protobuf message of at most 2 MiB",
                            PARTS[at].name()
                        ))
                    }
                }
            }

            let Some((deserializer, bytes)) = self.deserializers[at]
                .filter(|deserializer| deserializer.prints_json())
                .zip(bytes)
            else {
                continue;
            };

            if deserializer.write(bytes, text).is_err() {
                let format = deserializer
                    .name()
                    .trim_end_matches("Deserializer")
                    .to_lowercase();
                self.misfit = Some(format!(
                    "its {} of {} bytes does not fit the format {format}",
                    PARTS[at].name(),
                    bytes.len()
                ));
                continue;
            }

            // JSON has no numbers for NaN and the infinities.
            if text == b"NaN" || text.ends_with(b"Infinity") {
                *text = [b"\"", &text[..], b"\""].concat();
            }
            self.shown[at] = DataFormat::Json(None);
        }

        self.is_decoded
    }

    fn schema_decoded_view<'a>(&'a self, record: PrintableRecord<'a>) -> PrintableRecord<'a> {
        self.decoding
            .as_ref()
            .filter(|_| self.is_decoded)
            .map_or(record, |decoding| decoding.view(&record))
    }

    fn view<'a>(&'a self, record: &'a ConsumerRecord) -> PrintableRecord<'a> {
        let record = self.schema_decoded_view(record.into());
        let [key, value] = self
            .texts
            .each_ref()
            .map(|text| Some(text.as_slice()).filter(|text| !text.is_empty()));
        PrintableRecord {
            key: key.or(record.key),
            value: value.or(record.value),
            shown: &self.shown,
            ..record
        }
    }
}

/// Decodes records one at a time, and tests them against a search.
pub struct RecordInspector {
    parts: DecodedParts,
    /// The time and error of the last schema registry failure.
    outage: Option<(Instant, String)>,
    pattern: Option<TextSearch>,
    /// The key to find, parsed and as typed.
    key: Option<(KeySearch, String)>,
    query: Option<Query>,
    failure: Option<String>,
}

impl RecordInspector {
    pub fn new(registry: Option<&Registry>, search: Option<&Search>) -> RecordInspector {
        RecordInspector::with_deserializers(registry, search, [None; 2])
    }

    /// A key or value with a deserializer skips schema decoding. Number and boolean deserializers
    /// produce JSON; the others keep the bytes.
    pub fn with_deserializers(
        registry: Option<&Registry>,
        search: Option<&Search>,
        deserializers: [Option<Deserializer>; 2],
    ) -> RecordInspector {
        let condition = search.filter(|search| search.is_condition());
        let options = CodecOptions {
            plain_json: true,
            bare_values: condition.is_some(),
            ..CodecOptions::default()
        };
        let decoder = |registry: &Registry, at: usize| {
            Decoder::new(registry.clone(), PARTS[at], options.clone())
        };
        let decoders =
            |registry| [0, 1].map(|at| deserializers[at].is_none().then(|| decoder(registry, at)));
        let mut decoding =
            registry.map(|registry| RecordDecoder::new(decoders(registry), ErrorPolicy::Mixed));
        if let Some(decoding) = &mut decoding {
            decoding.warns_of_unknown_fields = [true; 2];
        }

        RecordInspector {
            parts: DecodedParts {
                decoding,
                is_decoded: false,
                deserializers,
                is_raw_protobuf: [false; 2],
                texts: Default::default(),
                shown: [DataFormat::Bytes; 2],
                misfit: None,
            },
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

    /// Reads keys (0) or values (1) as Protobuf: with a schema and message, or by field numbers.
    pub fn use_protobuf(
        &mut self,
        part: usize,
        message: Option<(&dyn Schema, &str)>,
    ) -> Result<(), SerdesError> {
        self.parts.is_raw_protobuf[part] = message.is_none();
        let Some((schema, name)) = message else {
            return Ok(());
        };
        let message = Some(name.to_owned());
        let bare_values = self.query.is_some();
        let options = CodecOptions {
            plain_json: true,
            bare_values,
            message,
            ..CodecOptions::default()
        };
        let decoding = self
            .parts
            .decoding
            .get_or_insert_with(|| RecordDecoder::new([None, None], ErrorPolicy::Mixed));
        decoding.decoders[part] = Some(Decoder::local(schema, PARTS[part], options)?);
        decoding.warns_of_unknown_fields[part] = true;
        Ok(())
    }

    /// Decodes a record. Returns false if [`RecordInspector::fetch_and_decode`] must fetch its
    /// schemas.
    pub fn decode(&mut self, record: &ConsumerRecord) -> bool {
        self.parts.read(record)
            || self
                .outage
                .as_ref()
                .is_some_and(|(at, _)| at.elapsed() < REGISTRY_RETRY_BACKOFF)
    }

    /// Fetches the record's schemas and decodes it. On failure it stays as raw bytes.
    pub async fn fetch_and_decode(&mut self, record: &ConsumerRecord) {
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

    /// Returns the JSON of the current record's key and value, each with the id of its schema.
    pub fn decoded<'a>(&'a self, record: &'a ConsumerRecord) -> [Option<(&'a [u8], SchemaId)>; 2] {
        let view = self.view(record);
        [(view.key, view.shown[0]), (view.value, view.shown[1])].map(|(json, shown)| match shown {
            DataFormat::Json(id) => json.zip(id),
            DataFormat::Bytes => None,
        })
    }

    /// Returns why the current record's schema or deserializer could not decode it.
    pub fn problem(&self) -> Option<&str> {
        let DecodedParts {
            decoding,
            is_decoded,
            misfit,
            ..
        } = &self.parts;
        misfit.as_deref().or_else(|| {
            if *is_decoded {
                decoding.as_ref()?.problem()
            } else {
                self.outage()
            }
        })
    }

    /// Returns the schema registry error, if any. A search may then have missed records.
    pub fn outage(&self) -> Option<&str> {
        self.outage.as_ref().map(|(_, why)| why.as_str())
    }

    /// Drains the decoders' pending warnings, such as about a schema rule that was not applied.
    pub fn notices(&self) -> Vec<String> {
        self.parts
            .decoding
            .iter()
            .flat_map(RecordDecoder::notices)
            .map(|notice| notice.text)
            .collect()
    }

    /// Returns whether the record matches. Always false after a [`RecordInspector::failure`].
    pub fn matches_search(&mut self, record: &ConsumerRecord) -> bool {
        let stored = record;
        let record = self.parts.view(record);
        if let Some((key, typed)) = &mut self.key {
            return key.matches(&stored.into(), &record)
                || record
                    .key
                    .is_some_and(|key| readable::render(key, Layout::OneLine) == *typed);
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
