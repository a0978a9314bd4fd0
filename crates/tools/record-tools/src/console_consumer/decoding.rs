//! Decodes schema-encoded keys and values to JSON before filtering and formatting.
//!
//! Invariant: a record falls back to raw bytes only if the record or its schema is at fault. If the
//! registry is unavailable, consumption stops before the record, so the group does not skip it.

use ottla_cli::session::Session;
use ottla_serdes_core::{Decoded, Decoder, Notice, SchemaId, SerdesError, unknown_fields_notice};

use super::filter::Filter;
use super::format_error::FormatError;
use super::mode::Mode;
use super::unknown_fields::UnknownFields;
use crate::schema_options::PARTS;
use crate::to_print::{DataFormat, PrintableRecord};

/// The maximum number of undecodable records reported individually. The rest are only counted.
const MAX_REPORTED_ERRORS: u64 = 20;

/// How to handle records that have no schema id or cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorPolicy {
    /// Print raw bytes. Warn about undecodable records, but not those without a schema id.
    Mixed,
    /// Print raw bytes, and warn about every record that is not decoded.
    Named,
    /// Treat undecoded records as errors, so that the tool can skip them.
    Refused,
}

/// The key and value decoders, and the decoded JSON of the current record.
pub struct RecordDecoder {
    pub(crate) decoders: [Option<Decoder>; 2],
    policy: ErrorPolicy,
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
            texts: Default::default(),
            shown: [DataFormat::Bytes; 2],
            problem: None,
            failures: 0,
            unknown_fields: 0,
            unprinted: UnknownFields::default(),
            warns_of_unknown_fields: [false; 2],
        }
    }

    /// Lets a tool that skips errors skip the records that Confluent's formatters cannot print.
    pub(crate) fn skip_errors(&mut self) {
        if self.policy == ErrorPolicy::Named {
            self.policy = ErrorPolicy::Refused;
        }
    }

    /// Decodes a record. Returns false if [`RecordDecoder::fetch`] must load its schemas first.
    pub fn decode(&mut self, record: &PrintableRecord<'_>) -> bool {
        self.problem = None;
        self.unknown_fields = 0;

        for (index, bytes) in [record.key, record.value].into_iter().enumerate() {
            self.shown[index] = DataFormat::Bytes;
            let (Some(decoder), Some(bytes)) = (&self.decoders[index], bytes) else {
                continue;
            };

            self.texts[index].clear();
            let part = PARTS[index].name();
            match decoder.decode(record.topic, record.headers, bytes, &mut self.texts[index]) {
                Ok(Decoded::Json { id, unknown_fields }) => {
                    self.shown[index] = DataFormat::Json(id);
                    self.unknown_fields += unknown_fields;
                    if unknown_fields > 0
                        && std::mem::take(&mut self.warns_of_unknown_fields[index])
                    {
                        decoder.notices().warn(&unknown_fields_notice(PARTS[index]));
                    }
                }
                Ok(Decoded::Miss) => return false,
                Ok(Decoded::NoSchema) if self.policy == ErrorPolicy::Mixed => {}
                Ok(Decoded::NoSchema) => {
                    self.problem = Some(format!("its {part} has no schema id"))
                }
                // A small serialized long looks like schema id 0, which registries never assign.
                Err(error)
                    if self.policy == ErrorPolicy::Mixed
                        && error.is_not_found()
                        && bytes.starts_with(&[0; 5]) => {}
                Err(error) => self.problem = Some(format!("its {part} cannot be decoded: {error}")),
            }
        }
        true
    }

    /// Fetches a record's schemas. Fails if the registry is down, rejects the credentials or is not
    /// a schema registry. Cancel safe.
    pub async fn fetch(&mut self, record: &PrintableRecord<'_>) -> anyhow::Result<()> {
        for (decoder, bytes) in self.decoders.iter_mut().zip([record.key, record.value]) {
            let (Some(decoder), Some(bytes)) = (decoder, bytes) else {
                continue;
            };
            let Some(id) = decoder.missing(record.topic, record.headers, bytes) else {
                continue;
            };

            decoder.fetch(record.topic, id).await;
            // `fetch` returns no result, so a trial decode reveals whether it failed.
            if let Err(error) = decoder.decode(record.topic, record.headers, bytes, &mut Vec::new())
                && is_registry_failure(&error, id)
            {
                let text = format!(
                    "stopped before offset {} of {}-{}: {error}; --decode never prints the bytes",
                    record.offset, record.topic, record.partition
                );
                return Err(FormatError::new(text).into());
            }
        }
        Ok(())
    }

    /// Checks that the registry is usable. A share consumer calls this before acquiring records,
    /// because releasing a record uses up a delivery attempt.
    pub(crate) async fn check_registry(&self, topic: &str) -> anyhow::Result<()> {
        let Some(registry) = self
            .decoders
            .iter()
            .flatten()
            .find_map(Decoder::required_registry)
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
            if self.policy == ErrorPolicy::Refused {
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

    /// Returns whether a value is left undecoded because it may just be a serialized long.
    pub(crate) fn treats_as_long(&self, value: &[u8]) -> bool {
        self.decoders[1]
            .as_ref()
            .is_some_and(|decoder| decoder.treats_as_long(value))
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

    /// Prints the totals of undecodable records (unless each was reported) and of omitted fields.
    pub(crate) fn conclude(&self, session: &mut Session) {
        if let Some(notice) = self.unprinted.notice("the output leaves out") {
            session.warn(notice);
        }
        if self.failures > MAX_REPORTED_ERRORS {
            session.warn(format_args!(
                "{} records could not be decoded",
                self.failures
            ));
        }
    }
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
