//! Decodes schema-encoded keys and values to JSON before filtering and formatting.
//!
//! Invariant: a record falls back to raw bytes only if the record or its schema is at fault. If the
//! registry is unavailable, consumption stops before the record, so the group does not skip it.

use std::collections::BTreeMap;

use ottla_cli::local_registry;
use ottla_cli::session::Session;
use ottla_serdes_core::{
    Decoded, Decoder, Framed, Notice, Registry, SchemaId, SerdesError, unknown_fields_notice,
};
use ottla_wire::common::errors::pluralize;

use super::filter::Filter;
use super::format_error::FormatError;
use super::mode::Mode;
use super::unknown_fields::UnknownFields;
use crate::schema_options::PARTS;
use crate::to_print::{DataFormat, PrintableRecord};

/// The maximum number of undecodable records reported individually. The rest are only counted.
const MAX_REPORTED_ERRORS: u64 = 20;

/// Which keys and values are a problem if they are not decoded. The others are just bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorPolicy {
    /// Those that have a schema id. For viewers, which only add a remark.
    Mixed,
    /// Those that probably have a schema, unlike a number that starts with a zero byte.
    Likely { is_asked_for: bool },
    /// All of them, as in Confluent's formatters.
    Named,
}

/// The key and value decoders, and the decoded JSON of the current record.
pub struct RecordDecoder {
    pub(crate) decoders: [Option<Decoder>; 2],
    policy: ErrorPolicy,
    /// Whether the tool fails at its end if a record was not decoded completely.
    pub(super) fails: bool,
    /// Whether a record that cannot be decoded is an error at once, so that the tool can skip it.
    skips_errors: bool,
    /// Whether the key only appears in a terminal's heading, where it must not cause a failure.
    pub(super) is_key_optional: bool,
    /// For key and value, whether only the filters see the JSON, and the stored bytes are printed.
    pub(super) keeps_stored: [bool; 2],
    /// Why a value with a schema id cannot be decoded, if values have no decoder.
    pub(super) missing_registry: Option<String>,
    /// For a part with an Avro file, the registry that knows the order of the writer's fields.
    pub(super) writer_registry: [Option<Registry>; 2],
    /// For key and value, whether a topic has a subject, for the topics that were looked up.
    has_subject: [BTreeMap<String, bool>; 2],
    texts: [Vec<u8>; 2],
    shown: [DataFormat; 2],
    /// Why the current record is shown as bytes.
    problem: Option<String>,
    failures: u64,
    /// The number of fields in the current record that its schemas do not define.
    unknown_fields: usize,
    unprinted: UnknownFields,
    /// For key and value, whether to report the next unknown field at once. Interactive viewers
    /// need this, because they print no final summary.
    pub(crate) warns_of_unknown_fields: [bool; 2],
}

impl RecordDecoder {
    pub(crate) fn new(decoders: [Option<Decoder>; 2], policy: ErrorPolicy) -> RecordDecoder {
        RecordDecoder {
            decoders,
            policy,
            fails: false,
            skips_errors: false,
            is_key_optional: false,
            keeps_stored: [false; 2],
            missing_registry: None,
            writer_registry: Default::default(),
            has_subject: Default::default(),
            texts: Default::default(),
            shown: [DataFormat::Bytes; 2],
            problem: None,
            failures: 0,
            unknown_fields: 0,
            unprinted: UnknownFields::default(),
            warns_of_unknown_fields: [false; 2],
        }
    }

    /// Lets the tool skip the records that cannot be decoded, instead of failing at its end.
    pub(crate) fn skip_errors(&mut self) {
        self.skips_errors = std::mem::take(&mut self.fails);
    }

    /// Decodes a record. Returns false if [`RecordDecoder::fetch`] must load its schemas first.
    pub fn decode(&mut self, record: &PrintableRecord<'_>) -> bool {
        self.problem = None;
        self.unknown_fields = 0;

        for (index, bytes) in [record.key, record.value].into_iter().enumerate() {
            self.shown[index] = DataFormat::Bytes;
            let Some(bytes) = bytes else { continue };
            match self.is_tried(index, record, bytes) {
                None => return false,
                Some(false) => continue,
                Some(true) => {}
            }
            let Some(decoder) = &self.decoders[index] else {
                if let Some(reason) = &self.missing_registry
                    && is_value_with_schema(index, record, bytes)
                {
                    self.problem = Some(format!("its value seems to have a schema, but {reason}"));
                }
                continue;
            };

            let part = PARTS[index].name();
            let is_optional = index == 0 && self.is_key_optional;
            self.texts[index].clear();
            match decoder.decode(record.topic, record.headers, bytes, &mut self.texts[index]) {
                Ok(Decoded::Miss) => return false,
                Ok(Decoded::Json { id, unknown_fields }) => {
                    self.shown[index] = DataFormat::Json(id);
                    if unknown_fields > 0 && !is_optional {
                        self.unknown_fields += unknown_fields;
                        if std::mem::take(&mut self.warns_of_unknown_fields[index]) {
                            decoder.notices().warn(&unknown_fields_notice(PARTS[index]));
                        }
                    }
                }
                Ok(Decoded::NoSchema) if self.policy == ErrorPolicy::Named => {
                    self.problem = Some(format!("its {part} has no schema id"))
                }
                Ok(Decoded::NoSchema) => {}
                Err(error) => match self.is_problem(index, record, bytes, &error) {
                    None => return false,
                    Some(false) => {}
                    Some(true) => {
                        self.problem = Some(format!("its {part} cannot be decoded: {error}"))
                    }
                },
            }
        }
        true
    }

    /// Returns whether to decode these bytes of the key (0) or value (1), or `None` if that depends
    /// on whether the topic has a subject. Where the user has not asked for a registry, bytes that
    /// may be a number or an id are left alone.
    fn is_tried(&self, index: usize, record: &PrintableRecord<'_>, bytes: &[u8]) -> Option<bool> {
        let is_optional = index == 0 && self.is_key_optional;
        let registry = self.registry(index);
        if !registry.is_some_and(|registry| is_optional || registry.is_discovered()) {
            return Some(true);
        }

        match framed(index, record, bytes).filter(Framed::has_plausible_id) {
            None => Some(false),
            Some(framed) if may_be_long(&framed, bytes) => {
                self.has_subject[index].get(record.topic).copied()
            }
            Some(_) => Some(true),
        }
    }

    /// Returns the registry without which the key (0) or value (1) cannot be decoded.
    fn registry(&self, index: usize) -> Option<&Registry> {
        self.decoders[index].as_ref()?.required_registry()
    }

    /// Returns whether a failure to decode is worth reporting, or `None` if that depends on whether
    /// the topic has a subject, which [`RecordDecoder::fetch`] then finds out.
    fn is_problem(
        &self,
        index: usize,
        record: &PrintableRecord<'_>,
        bytes: &[u8],
        error: &SerdesError,
    ) -> Option<bool> {
        // A small serialized long looks like schema id 0, which registries never assign.
        let is_small_long = error.is_not_found() && bytes.starts_with(&[0; 5]);

        match self.policy {
            ErrorPolicy::Named => Some(true),
            _ if is_small_long || (index == 0 && self.is_key_optional) => Some(false),
            ErrorPolicy::Mixed => Some(true),
            ErrorPolicy::Likely { .. } if self.registry(index).is_none() => Some(true),
            ErrorPolicy::Likely { is_asked_for }
                if is_value_with_schema(index, record, bytes)
                    && (is_asked_for || !error.is_not_found()) =>
            {
                Some(true)
            }
            ErrorPolicy::Likely { .. } => self.has_subject[index].get(record.topic).copied(),
        }
    }

    /// Fetches a record's schemas. Fails if the registry is down, rejects the credentials or is not
    /// a schema registry. Cancel safe.
    pub async fn fetch(&mut self, record: &PrintableRecord<'_>) -> anyhow::Result<()> {
        for (index, bytes) in [record.key, record.value].into_iter().enumerate() {
            let Some(bytes) = bytes else { continue };
            let Err(error) = self.fetch_part(index, record, bytes).await else {
                continue;
            };

            if index == 0 && self.is_key_optional {
                self.decoders[0] = None;
                continue;
            }
            let advice = match self.writer_registry[index] {
                Some(_) => {
                    "if the file is the writer's schema, -X schema.registry.url= uses it alone"
                }
                None => "--decode never prints the bytes",
            };
            let text = format!(
                "stopped before offset {} of {}-{}: {error}; {advice}",
                record.offset, record.topic, record.partition
            );
            return Err(FormatError::new(text).into());
        }
        Ok(())
    }

    /// Fetches what decoding the key (0) or value (1) needs. Fails only because of the registry.
    async fn fetch_part(
        &mut self,
        index: usize,
        record: &PrintableRecord<'_>,
        bytes: &[u8],
    ) -> Result<(), SerdesError> {
        if self.is_tried(index, record, bytes) == Some(false) {
            return Ok(());
        }
        if self.registry(index).is_some_and(Registry::is_discovered)
            && !local_registry::is_verified().await
        {
            self.decoders[index] = None;
        }
        if self.is_tried(index, record, bytes).is_none() {
            self.look_up_subject(index, record).await;
        }

        let is_tried = self.is_tried(index, record, bytes) == Some(true);
        let Some(decoder) = self.decoders[index].as_mut().filter(|_| is_tried) else {
            return Ok(());
        };

        if let Some(id) = decoder.missing(record.topic, record.headers, bytes) {
            // The decoder would fall back to the file, and might put values into the wrong fields.
            if let Some(registry) = &self.writer_registry[index]
                && let Err(error) = registry.schema(id, Some(&subject(index, record))).await
                && is_registry_failure(&error, id)
            {
                return Err(error);
            }
            decoder.fetch(record.topic, id).await;
        }

        // `fetch` returns no result, so a trial decode reveals whether it failed.
        let Err(error) = decoder.decode(record.topic, record.headers, bytes, &mut Vec::new())
        else {
            return Ok(());
        };
        let id = framed(index, record, bytes).map(|framed| framed.id);
        if id.is_some_and(|id| is_registry_failure(&error, id)) {
            return Err(error);
        }

        if self.is_problem(index, record, bytes, &error).is_none() {
            self.look_up_subject(index, record).await;
        }
        Ok(())
    }

    async fn look_up_subject(&mut self, index: usize, record: &PrintableRecord<'_>) {
        let subject = subject(index, record);
        let exists = match self.registry(index) {
            Some(registry) => registry.versions(&subject, false).await.is_ok(),
            None => false,
        };
        self.has_subject[index].insert(record.topic.to_owned(), exists);
    }

    /// Checks that the registry is usable. A share consumer calls this before acquiring records,
    /// because releasing a record uses up a delivery attempt.
    pub(crate) async fn check_registry(&self, topic: &str) -> anyhow::Result<()> {
        let Some(registry) = self
            .decoders
            .iter()
            .flatten()
            .find_map(Decoder::required_registry)
            .filter(|registry| !registry.is_discovered())
        else {
            return Ok(());
        };

        // Id 0 is never assigned, so a working registry responds with "not found".
        let id = SchemaId::Id(0);
        match registry.schema(id, Some(&format!("{topic}-value"))).await {
            Err(error)
                if is_registry_failure(&error, id)
                    && !matches!(error, SerdesError::Registry { status: 403, .. }) =>
            {
                Err(FormatError::new(format!(
                    "stopped before the first record: {error}; --decode never prints the bytes"
                ))
                .into())
            }
            _ => Ok(()),
        }
    }

    /// Prints the decoders' pending warnings, calling `clear_for_output` first.
    pub(crate) fn print_warnings(&self, session: &mut Session, mut clear_for_output: impl FnMut()) {
        for Notice { text, is_hint } in self.notices() {
            if !is_hint || (Mode::of(session).prints_hints && !session.quiet()) {
                clear_for_output();
                session.warn(text);
            }
        }
    }

    pub(crate) fn notices(&self) -> impl Iterator<Item = Notice> {
        self.decoders
            .iter()
            .flatten()
            .flat_map(|decoder| decoder.notices().take())
    }

    pub async fn fetch_and_decode(&mut self, record: &PrintableRecord<'_>) -> anyhow::Result<()> {
        while !self.decode(record) {
            self.fetch(record).await?;
        }
        Ok(())
    }

    /// Applies the filter. Unreadable records pass, so that printing them reports the error.
    pub(super) async fn matches_filter(
        decoding: Option<&mut RecordDecoder>,
        filter: &Filter,
        record: &PrintableRecord<'_>,
    ) -> anyhow::Result<bool> {
        let Some(decoding) = decoding.filter(|_| filter.reads_key_or_value()) else {
            return Ok(filter.passes(record).unwrap_or(true));
        };

        decoding.fetch_and_decode(record).await?;
        Ok(filter.passes(&decoding.view(record)).unwrap_or(true))
    }

    /// Returns the current record for printing, with a warning if it could not be decoded.
    pub(crate) fn current<'a>(
        &'a mut self,
        session: &mut Session,
        record: &PrintableRecord<'a>,
    ) -> Result<PrintableRecord<'a>, FormatError> {
        if let Some(problem) = self.problem.take() {
            if self.skips_errors {
                return Err(FormatError::new(problem));
            }

            self.failures += 1;
            if self.failures <= MAX_REPORTED_ERRORS {
                session.warn(format_args!(
                    "the record at offset {} of {}-{} is shown as bytes: {problem}",
                    record.offset, record.topic, record.partition
                ));
            } else if self.failures == MAX_REPORTED_ERRORS + 1 {
                session.warn("further records that cannot be decoded are only counted");
            }
        }

        self.unprinted.add(record, self.unknown_fields);
        Ok(self.view(record))
    }

    /// Returns the number of fields in the current record that its schemas do not define.
    pub(super) fn unknown_fields(&self) -> usize {
        self.unknown_fields
    }

    /// Returns whether an undecoded value needs no hint, because a failure has been reported, or
    /// because it has the size of a long and its topic has no subject.
    pub(super) fn explains(&self, topic: &str, value: &[u8]) -> bool {
        let lacks_subject = self.has_subject[1].get(topic) == Some(&false);
        self.failures > 0 || (value.len() == size_of::<i64>() && lacks_subject)
    }

    /// Returns why the current record is shown as bytes, if that is worth reporting.
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Returns the current record with its decoded parts replaced by JSON.
    pub fn view<'a>(&'a self, record: &PrintableRecord<'a>) -> PrintableRecord<'a> {
        let text = |index: usize| {
            (self.shown[index] != DataFormat::Bytes).then_some(self.texts[index].as_slice())
        };
        PrintableRecord {
            key: text(0).or(record.key),
            value: text(1).or(record.value),
            shown: &self.shown,
            ..*record
        }
    }

    /// Prints the totals of undecodable records (unless they are reported otherwise) and of omitted
    /// fields.
    pub(crate) fn conclude(&self, session: &mut Session) {
        if let Some(notice) = self.unprinted.notice("the output leaves out") {
            session.warn(notice);
        }
        if self.failures > MAX_REPORTED_ERRORS && !self.fails {
            session.warn(self.failure_count());
        }
    }

    /// Returns what the output lacks, if the tool has to fail because of it.
    pub(crate) fn shortfall(&self) -> Option<String> {
        if !self.fails {
            None
        } else if self.failures > 0 {
            Some(self.failure_count())
        } else {
            // Confluent's formatters omit such fields too.
            let lacks_fields = !self.unprinted.is_empty() && self.policy != ErrorPolicy::Named;
            lacks_fields.then(|| "some records were printed without all their fields".to_owned())
        }
    }

    fn failure_count(&self) -> String {
        let records = pluralize(self.failures, "record");
        format!("{records} could not be decoded")
    }
}

fn framed<'a>(index: usize, record: &PrintableRecord<'a>, bytes: &'a [u8]) -> Option<Framed<'a>> {
    Framed::read(PARTS[index], record.headers, bytes)
}

fn subject(index: usize, record: &PrintableRecord<'_>) -> String {
    format!("{}-{}", record.topic, PARTS[index].name())
}

/// Every long from 2^24 to 2^56 looks like a schema id and three bytes of data.
fn may_be_long(framed: &Framed<'_>, bytes: &[u8]) -> bool {
    let is_id_in_header = framed.data().len() == bytes.len();
    bytes.len() == size_of::<i64>() && !is_id_in_header
}

/// Returns whether this is a value that very likely has a schema. Keys are too often binary for
/// their first bytes to prove that.
fn is_value_with_schema(index: usize, record: &PrintableRecord<'_>, bytes: &[u8]) -> bool {
    let is_likely = |framed: Framed<'_>| framed.has_plausible_id() && !may_be_long(&framed, bytes);
    index == 1 && framed(index, record, bytes).is_some_and(is_likely)
}

/// Returns whether a schema lookup failed because of the registry rather than the record.
fn is_registry_failure(error: &SerdesError, id: SchemaId) -> bool {
    match error {
        SerdesError::Record(_) | SerdesError::Schema(_) => false,
        // An unknown id has its own error code, but old registries return a plain 404 for GUIDs.
        SerdesError::Registry {
            status: 404,
            error_code,
            ..
        } => *error_code == 404 && matches!(id, SchemaId::Id(_)),
        SerdesError::Registry {
            status: 400 | 422, ..
        } => false,
        _ => true,
    }
}
