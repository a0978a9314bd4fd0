//! Does the work of `ottla browse` and the console for each record: decodes it by its schema, and
//! tests a search.

use std::time::{Duration, Instant};

use ottla_schema::CodecOptions;
use ottla_serdes::internal::{Decoder, Registry, SchemaId};
use regex::bytes::{Regex, RegexBuilder};

use crate::client::consumer::ConsumerRecord;
use crate::console_consumer::decoding::{Decoding, Tolerance};
use crate::console_consumer::key::Key;
use crate::query::Query;
use crate::schema_options::PARTS;
use crate::to_print::{Shown, ToPrint};

/// How long a registry that has failed is left alone, so that records do not keep waiting for it.
const PAUSE_AFTER_OUTAGE: Duration = Duration::from_secs(30);

/// What the user searches for. It is valid, and can be sent to another thread.
#[derive(Clone)]
pub struct Search {
    typed: String,
    /// `None` for a condition or a key.
    pattern: Option<Regex>,
    is_key: bool,
}

impl Search {
    /// Finds text in a key, a value or a header. Case only matters if the text has a capital.
    pub fn text(text: &str) -> Result<Search, String> {
        let pattern = RegexBuilder::new(&regex::escape(text)).case_insensitive(!text.contains(char::is_uppercase)).build();
        Ok(Search { typed: text.to_owned(), pattern: Some(pattern.map_err(|_| "the text is too long")?), is_key: false })
    }

    /// Finds a regular expression in a key, a value or a header, in linear time.
    pub fn expression(text: &str) -> Result<Search, String> {
        let pattern = RegexBuilder::new(text).size_limit(1 << 20).build();
        let pattern = pattern.map_err(|error| error.to_string().lines().last().unwrap_or_default().replace("error: ", ""))?;
        Ok(Search { typed: text.to_owned(), pattern: Some(pattern), is_key: false })
    }

    /// Finds the records of one key, as `--key` does.
    pub fn key(text: &str) -> Search {
        Search { typed: text.to_owned(), pattern: None, is_key: true }
    }

    /// Finds the records for which a condition holds, as `--where` does.
    pub fn condition(text: &str) -> Result<Search, String> {
        Query::condition(text).map(|_| Search { typed: text.to_owned(), pattern: None, is_key: false })
    }

    pub fn is_condition(&self) -> bool {
        self.pattern.is_none() && !self.is_key
    }

    pub fn as_str(&self) -> &str {
        &self.typed
    }
}

/// Looks at one record after the other.
pub struct Lens {
    decoding: Option<Decoding>,
    /// Whether `decoding` has the current record.
    is_decoded: bool,
    /// When and why the registry has failed last.
    outage: Option<(Instant, String)>,
    pattern: Option<Regex>,
    key: Option<Key>,
    query: Option<Query>,
    failure: Option<String>,
}

impl Lens {
    pub fn new(registry: Option<&Registry>, search: Option<&Search>) -> Lens {
        let condition = search.filter(|search| search.is_condition());
        let options = CodecOptions { plain_json: true, bare_values: condition.is_some(), ..CodecOptions::default() };
        let decoders = |registry: &Registry| PARTS.map(|part| Some(Decoder::new(registry.clone(), part, options.clone())));
        Lens {
            decoding: registry.map(|registry| Decoding::new(decoders(registry), Tolerance::Mixed)),
            is_decoded: false,
            outage: None,
            pattern: search.and_then(|search| search.pattern.clone()),
            key: search.filter(|search| search.is_key).and_then(|search| Key::new(&search.typed, None).ok()),
            query: condition.map(|search| Query::condition(&search.typed).expect("it has compiled before")),
            failure: None,
        }
    }

    /// Makes this record the current one. Returns false if [`Lens::decode_waiting`] has to follow.
    pub fn decode(&mut self, record: &ConsumerRecord) -> bool {
        let Some(decoding) = &mut self.decoding else { return true };
        self.is_decoded = decoding.decode(&record.into());
        self.is_decoded || self.outage.as_ref().is_some_and(|(at, _)| at.elapsed() < PAUSE_AFTER_OUTAGE)
    }

    /// Asks the registry for the schemas of the current record. If that fails, it keeps its bytes.
    pub async fn decode_waiting(&mut self, record: &ConsumerRecord) {
        let Some(decoding) = &mut self.decoding else { return };
        let record = ToPrint::from(record);
        let has_failed = decoding.fetch(&record).await.is_err();
        self.is_decoded = decoding.decode(&record);
        if has_failed {
            self.outage = Some((Instant::now(), decoding.problem().unwrap_or("it does not answer").to_owned()));
        }
    }

    fn view<'a>(&'a self, record: &'a ConsumerRecord) -> ToPrint<'a> {
        view(self.decoding.as_ref().filter(|_| self.is_decoded), record)
    }

    /// Returns the JSON of the current record's key and value, each with the id of its schema.
    pub fn decoded<'a>(&'a self, record: &'a ConsumerRecord) -> [Option<(&'a [u8], SchemaId)>; 2] {
        let view = self.view(record);
        [(view.key, view.shown[0]), (view.value, view.shown[1])].map(|(json, shown)| match shown {
            Shown::Json(id) => json.zip(id),
            Shown::Bytes => None,
        })
    }

    /// Returns why the current record is not decoded although it names a schema.
    pub fn problem(&self) -> Option<&str> {
        if self.is_decoded { self.decoding.as_ref()?.problem() } else { self.outage() }
    }

    /// Returns why the registry has failed, if it has. A search may then have missed records.
    pub fn outage(&self) -> Option<&str> {
        self.outage.as_ref().map(|(_, why)| why.as_str())
    }

    /// Returns whether the search finds the current record. It finds none after a [`Lens::failure`].
    pub fn finds(&mut self, record: &ConsumerRecord) -> bool {
        let (stored, record) = (record, view(self.decoding.as_ref().filter(|_| self.is_decoded), record));
        if let Some(key) = &mut self.key {
            return key.matches(&stored.into(), &record);
        }
        if let Some(pattern) = &self.pattern {
            let headers = record.headers.iter().flat_map(|header| [Some(&header.key[..]), header.value.as_deref()]);
            return [record.value, record.key].into_iter().chain(headers).flatten().any(|bytes| pattern.is_match(bytes));
        }
        let Some(query) = &mut self.query else { return true };
        self.failure.is_none()
            && query.test(&record).unwrap_or_else(|excess| {
                self.failure = Some(format!("the condition was stopped at {}:{}: {excess}", record.partition, record.offset));
                false
            })
    }

    /// Returns why the condition cannot go on.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Returns what may explain why a condition has found nothing, such as a misspelt field.
    pub fn remarks(&self) -> Vec<String> {
        self.query.as_ref().map(|query| query.notices("where")).unwrap_or_default()
    }
}

fn view<'a>(decoding: Option<&'a Decoding>, record: &'a ConsumerRecord) -> ToPrint<'a> {
    let record = ToPrint::from(record);
    decoding.map_or(record, |decoding| decoding.view(&record))
}
