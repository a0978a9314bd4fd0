//! Turns keys and values that have a schema into JSON, before filters and formatters see them.
//!
//! Invariant: a record is shown as bytes only for a reason that lies in that record or its schema.
//! If the registry cannot be asked, reading ends before the record, so a group does not lose it.

use ottla_cli::session::Session;
use ottla_serdes::SerdesError;
use ottla_serdes::internal::{Decoded, Decoder, Notice, SchemaId, unknown_fields_notice};

use super::filter::Filter;
use super::formatter::FormatError;
use super::unknown_fields::UnknownFields;
use crate::schema_options::PARTS;
use crate::to_print::{Shown, ToPrint};

/// How many records that cannot be decoded are named. The others are only counted.
const NAMED: u64 = 20;

/// What happens to a record that does not name a schema, or cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tolerance {
    /// Both are shown as bytes, and only the second is named.
    Mixed,
    /// Both are shown as bytes and named.
    Named,
    /// Both are errors, for a tool that skips such records.
    Refused,
}

/// The decoders of keys and values, and the texts of the current record.
pub struct Decoding {
    decoders: [Option<Decoder>; 2],
    tolerance: Tolerance,
    texts: [Vec<u8>; 2],
    shown: [Shown; 2],
    /// Why the current record is shown as bytes.
    problem: Option<String>,
    failures: u64,
    /// The fields of the current record that its texts lack.
    unknown_fields: usize,
    unprinted: UnknownFields,
    /// For the key and the value, whether the next unknown field becomes a notice. A viewer needs
    /// that, because it never concludes.
    pub(crate) tells_of_unknown_fields: [bool; 2],
}

impl Decoding {
    pub(crate) fn new(decoders: [Option<Decoder>; 2], tolerance: Tolerance) -> Decoding {
        Decoding {
            decoders,
            tolerance,
            texts: Default::default(),
            shown: [Shown::Bytes; 2],
            problem: None,
            failures: 0,
            unknown_fields: 0,
            unprinted: UnknownFields::default(),
            tells_of_unknown_fields: [false; 2],
        }
    }

    /// Lets a tool that skips errors skip what Confluent's formatters cannot print.
    pub(crate) fn skip_errors(&mut self) {
        if self.tolerance == Tolerance::Named {
            self.tolerance = Tolerance::Refused;
        }
    }

    /// Makes this record the current one. Returns false if [`Decoding::fetch`] has to come first.
    pub fn decode(&mut self, record: &ToPrint<'_>) -> bool {
        self.problem = None;
        self.unknown_fields = 0;
        for (at, bytes) in [record.key, record.value].into_iter().enumerate() {
            self.shown[at] = Shown::Bytes;
            let (Some(decoder), Some(bytes)) = (&self.decoders[at], bytes) else { continue };
            self.texts[at].clear();
            let part = PARTS[at].name();
            match decoder.decode(record.topic, record.headers, bytes, &mut self.texts[at]) {
                Ok(Decoded::Json { id, unknown_fields }) => {
                    self.shown[at] = Shown::Json(id);
                    self.unknown_fields += unknown_fields;
                    if unknown_fields > 0 && std::mem::take(&mut self.tells_of_unknown_fields[at]) {
                        decoder.notices().warn(&unknown_fields_notice(PARTS[at]));
                    }
                }
                Ok(Decoded::Miss) => return false,
                Ok(Decoded::NoSchema) if self.tolerance == Tolerance::Mixed => {}
                Ok(Decoded::NoSchema) => self.problem = Some(format!("its {part} has no schema id")),
                // Every small long begins like the id 0, which registries do not hand out.
                Err(error) if self.tolerance == Tolerance::Mixed && error.is_not_found() && bytes.starts_with(&[0; 5]) => {}
                Err(error) => self.problem = Some(format!("its {part} cannot be decoded: {error}")),
            }
        }
        true
    }

    /// Asks the registry for the schemas of a record. Returns an error if the registry is down,
    /// refuses the login, or is not a registry. The future may be dropped.
    pub async fn fetch(&mut self, record: &ToPrint<'_>) -> anyhow::Result<()> {
        for (decoder, bytes) in self.decoders.iter_mut().zip([record.key, record.value]) {
            let (Some(decoder), Some(bytes)) = (decoder, bytes) else { continue };
            let Some(id) = decoder.missing(record.topic, record.headers, bytes) else { continue };
            decoder.fetch(record.topic, id).await;
            if let Err(error) = decoder.decode(record.topic, record.headers, bytes, &mut Vec::new())
                && is_about_the_registry(&error, id)
            {
                let ToPrint { topic, partition, offset, .. } = record;
                let text = format!("stopped before offset {offset} of {topic}-{partition}: {error}; --decode never prints the bytes");
                return Err(FormatError::new(text).into());
            }
        }
        Ok(())
    }

    /// Returns an error if [`Decoding::fetch`] would fail for the registry's sake. A share consumer
    /// calls it before it takes a record, because each record that it gives back loses a delivery.
    pub(crate) async fn check_registry(&self, topic: &str) -> anyhow::Result<()> {
        let Some(registry) = self.decoders.iter().flatten().find_map(Decoder::needed_registry) else { return Ok(()) };
        // No registry hands out this id, so one that works says that it lacks it.
        let id = SchemaId::Id(0);
        match registry.schema(id, Some(&format!("{topic}-value"))).await {
            Err(error) if is_about_the_registry(&error, id) && !matches!(error, SerdesError::Registry { status: 403, .. }) => {
                Err(FormatError::new(format!("stopped before the first record: {error}; --decode never prints the bytes")).into())
            }
            _ => Ok(()),
        }
    }

    /// Prints what is new to say about records that were decoded, after `make_room`.
    pub(crate) fn tell(&self, session: &mut Session, mut make_room: impl FnMut()) {
        for Notice { text, is_hint } in self.notices() {
            if !(is_hint && (session.quiet() || session.compat())) {
                make_room();
                session.warn(text);
            }
        }
    }

    /// Takes what is new to say about records that were decoded.
    pub(crate) fn notices(&self) -> impl Iterator<Item = Notice> {
        self.decoders.iter().flatten().flat_map(|decoder| decoder.notices().take())
    }

    /// Makes this record the current one, and waits for its schemas if necessary.
    pub async fn decode_waiting(&mut self, record: &ToPrint<'_>) -> anyhow::Result<()> {
        while !self.decode(record) {
            self.fetch(record).await?;
        }
        Ok(())
    }

    /// Returns whether a record passes the filter. One that the filter cannot read passes, so that
    /// printing it reports the error.
    pub(super) async fn passes(decoding: Option<&mut Decoding>, filter: &Filter, record: &ToPrint<'_>) -> anyhow::Result<bool> {
        let Some(decoding) = decoding.filter(|_| filter.reads_data()) else { return Ok(filter.passes(record).unwrap_or(true)) };
        decoding.decode_waiting(record).await?;
        Ok(filter.passes(&decoding.view(record)).unwrap_or(true))
    }

    /// Returns the current record as it is to be printed, and names it if it cannot be decoded.
    pub(crate) fn current<'a>(&'a mut self, session: &mut Session, record: &ToPrint<'a>) -> Result<ToPrint<'a>, FormatError> {
        if let Some(problem) = self.problem.take() {
            if self.tolerance == Tolerance::Refused {
                return Err(FormatError::new(problem));
            }
            self.failures += 1;
            if self.failures <= NAMED {
                let ToPrint { topic, partition, offset, .. } = record;
                session.warn(format_args!("the record at offset {offset} of {topic}-{partition} is shown as bytes: {problem}"));
            } else if self.failures == NAMED + 1 {
                session.warn("further records that cannot be decoded are only counted");
            }
        }
        self.unprinted.add(record, self.unknown_fields);
        Ok(self.view(record))
    }

    /// Returns how many fields the current record has that its schemas lack.
    pub(super) fn unknown_fields(&self) -> usize {
        self.unknown_fields
    }

    /// Returns whether a value stays as it is, because it is as likely a plain long.
    pub(crate) fn takes_for_long(&self, value: &[u8]) -> bool {
        self.decoders[1].as_ref().is_some_and(|decoder| decoder.takes_for_long(value))
    }

    /// Returns why the current record is shown as bytes, if that is worth telling.
    pub fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }

    /// Returns the current record with JSON in the place of what was decoded.
    pub fn view<'a>(&'a self, record: &ToPrint<'a>) -> ToPrint<'a> {
        let text = |at: usize| (self.shown[at] != Shown::Bytes).then_some(self.texts[at].as_slice());
        ToPrint { key: text(0).or(record.key), value: text(1).or(record.value), shown: &self.shown, ..*record }
    }

    /// Prints how many records could not be decoded, unless all of them were named, and how many
    /// fields were left out.
    pub(crate) fn conclude(&self, session: &mut Session) {
        self.unprinted.notice("the output leaves out").into_iter().for_each(|notice| session.warn(notice));
        if self.failures > NAMED {
            session.warn(format_args!("{} records could not be decoded", self.failures));
        }
    }
}

/// Returns whether a look-up has failed for a reason that would also hit good records.
fn is_about_the_registry(error: &SerdesError, id: SchemaId) -> bool {
    match error {
        SerdesError::Record(_) | SerdesError::Schema(_) => false,
        // A registry has a code of its own for an unknown id, but an older one knows no GUIDs.
        SerdesError::Registry { status: 404, error_code, .. } => *error_code == 404 && matches!(id, SchemaId::Id(_)),
        SerdesError::Registry { status: 400 | 422, .. } => false,
        _ => true,
    }
}
