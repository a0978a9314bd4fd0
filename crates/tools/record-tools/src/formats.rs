//! Decodes keys and values in the formats that a user has chosen, for `ottla browse`, the console
//! and SQL. `ottla consume` uses the same schema decoder and deserializers, in Kafka's formatters.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Arg;
use ottla_cli::args::{Options, value};
use ottla_cli::exit::Usage;
use ottla_client_core::consumer::ConsumerRecord;
use ottla_schema::{CodecOptions, Schema, SchemaType};
use ottla_serdes_core::{
    Decoder, Envelope, Framed, Notices, Part, References, Registry, SerdesError,
};
use parking_lot::Mutex;

use crate::console_consumer::decoding::{ErrorPolicy, RecordDecoder};
use crate::console_consumer::deserializer::{self, Deserializer};
use crate::schema_options::{self, PARTS, flag_name};
use crate::schemaless::Encoding;
use crate::to_print::{DataFormat, PrintableRecord};

/// A schema that the user has supplied, with the Protobuf message to read.
#[derive(Clone)]
pub struct ChosenSchema {
    schema: Arc<dyn Schema>,
    message: Option<String>,
}

impl ChosenSchema {
    /// Fails if the schema cannot decode records, as when it lacks the message.
    pub fn new(schema: Arc<dyn Schema>, message: Option<String>) -> Result<Self, SerdesError> {
        let chosen = ChosenSchema { schema, message };
        chosen.decoder(Part::Value, CodecOptions::default())?;
        Ok(chosen)
    }

    pub(crate) fn is_avro(&self) -> bool {
        self.schema.schema_type() == SchemaType::Avro
    }

    pub(crate) fn decoder(&self, part: Part, codec: CodecOptions) -> Result<Decoder, SerdesError> {
        let message = self.message.clone();
        Decoder::local(&*self.schema, part, CodecOptions { message, ..codec })
    }
}

/// The schema files that the user has named for keys and for values, before they are loaded.
pub(crate) struct SchemaFiles<'a> {
    pub(crate) paths: [Option<&'a str>; 2],
    messages: [Option<&'a str>; 2],
    /// The folders with the imports.
    folders: Vec<PathBuf>,
}

impl<'a> SchemaFiles<'a> {
    pub(crate) fn from_options(options: &'a Options) -> Result<SchemaFiles<'a>, Usage> {
        let paths = [options.value("key-schema")?, options.value("value-schema")?];
        let folders = options.values("schema-path");
        Ok(SchemaFiles {
            paths,
            folders: schema_options::search_paths(&folders, paths != [None; 2])?,
            messages: [
                options.value("key-message")?,
                options.value("value-message")?,
            ],
        })
    }

    /// Loads the schema for the part at `index` of [`PARTS`], with its imports.
    pub(crate) fn load(&self, index: usize) -> anyhow::Result<Option<ChosenSchema>> {
        let file_flag = flag_name(PARTS[index], "schema");
        let message_flag = flag_name(PARTS[index], "message");
        let message = self.messages[index].map(str::to_owned);

        let Some(path) = self.paths[index] else {
            return match message {
                Some(_) => Err(Usage(format!("--{message_flag} needs --{file_flag} FILE")).into()),
                None => Ok(None),
            };
        };

        let schema = schema_options::load(path, None, &self.folders, References::default())?.parsed;
        if message.is_some() && schema.schema_type() != SchemaType::Protobuf {
            return Err(Usage(format!("--{message_flag} is for Protobuf schemas")).into());
        }
        Ok(Some(ChosenSchema::new(schema, message)?))
    }
}

/// How to decode keys or values. The default uses only the registry.
#[derive(Clone, Default)]
pub struct PartFormat {
    pub deserializer: Option<Deserializer>,
    pub schema: Option<ChosenSchema>,
    /// Whether the viewer applies the deserializer itself, and needs the stored bytes for it.
    pub keeps_bytes: bool,
}

impl PartFormat {
    /// Defines the flags that [`PartFormat::from_options`] reads. They are those of the consumer.
    pub fn args() -> impl Iterator<Item = Arg> {
        [
            ("key-deserializer", "Key format, such as long or hex"),
            (
                "value-deserializer",
                "Value format, such as msgpack or protobuf",
            ),
        ]
        .map(|(name, help)| value(name, "CLASS", help))
        .into_iter()
        .chain(schema_options::file_args())
    }

    /// Returns the formats of keys and of values.
    pub fn from_options(options: &Options) -> anyhow::Result<[PartFormat; 2]> {
        let files = SchemaFiles::from_options(options)?;
        let [key, value] = [0, 1].map(|index| -> anyhow::Result<PartFormat> {
            let part = PARTS[index];
            let flag = flag_name(part, "deserializer");
            options.conflict(&flag, &[&flag_name(part, "schema")])?;
            let deserializer = options.value(&flag)?.map(deserializer::named);

            Ok(PartFormat {
                deserializer: deserializer.transpose()?,
                schema: files.load(index)?,
                keeps_bytes: false,
            })
        });
        Ok([key?, value?])
    }

    fn decoder(
        &self,
        part: Part,
        registry: Option<&Registry>,
        codec: CodecOptions,
    ) -> Option<Decoder> {
        match (&self.schema, self.deserializer) {
            (Some(schema), _) => {
                let mut decoder = schema.decoder(part, codec).ok()?;
                if let Some(registry) = registry {
                    decoder.enable_id_lookup(registry);
                }
                Some(decoder)
            }
            // Field names from the registry are better than field numbers.
            (None, None | Some(Deserializer::Schemaless(Encoding::Protobuf))) => {
                Some(Decoder::new(registry?.clone(), part, codec))
            }
            _ => None,
        }
    }
}

/// The decoded key and value of the current record. In each pair, the key comes first.
pub(crate) struct PartsDecoder {
    pub(crate) decoding: Option<RecordDecoder>,
    /// Whether `decoding` has the current record.
    pub(crate) is_decoded: bool,
    pub(crate) deserializers: [Option<Deserializer>; 2],
    keeps_bytes: [bool; 2],
    /// The JSON that the deserializers have produced.
    texts: [Vec<u8>; 2],
    shown: [DataFormat; 2],
    /// Why a deserializer rejected the key or value.
    misfit: Option<String>,
}

impl PartsDecoder {
    /// With `is_compared`, all numeric types become JSON numbers.
    pub(crate) fn new(
        registry: Option<&Registry>,
        formats: &[PartFormat; 2],
        is_compared: bool,
    ) -> PartsDecoder {
        let codec = CodecOptions {
            plain_json: true,
            bare_values: is_compared,
            ..CodecOptions::default()
        };
        let decoders = [0, 1].map(|at| formats[at].decoder(PARTS[at], registry, codec.clone()));
        let decoding = decoders.iter().any(Option::is_some).then(|| {
            let mut decoding = RecordDecoder::new(decoders, ErrorPolicy::Mixed);
            decoding.warns_of_unknown_fields = [true; 2];
            decoding
        });

        PartsDecoder {
            decoding,
            is_decoded: false,
            deserializers: formats.each_ref().map(|format| format.deserializer),
            keeps_bytes: formats.each_ref().map(|format| format.keeps_bytes),
            texts: Default::default(),
            shown: [DataFormat::Bytes; 2],
            misfit: None,
        }
    }

    /// Decodes the key and the value by schema, or else with their deserializers. Returns false if
    /// a schema has to be fetched first.
    pub(crate) fn read(&mut self, record: &ConsumerRecord) -> bool {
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

            let Some((deserializer, bytes)) = self.deserializers[at].zip(bytes) else {
                continue;
            };
            if self.keeps_bytes[at] || self.shown[at] != DataFormat::Bytes {
                continue;
            }

            let Ok(json) = deserializer.to_json(bytes) else {
                self.misfit = Some(misfit(PARTS[at], deserializer, bytes.len()));
                continue;
            };
            *text = json;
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

    /// Returns the current record with its decoded parts replaced by JSON.
    pub(crate) fn view<'a>(&'a self, record: &'a ConsumerRecord) -> PrintableRecord<'a> {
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

    /// Returns why the current record's schema or deserializer could not decode it.
    pub(crate) fn problem(&self) -> Option<&str> {
        let decoding = self.decoding.as_ref().filter(|_| self.is_decoded);
        self.misfit.as_deref().or_else(|| decoding?.problem())
    }

    /// Drains the pending warnings of the schema decoders.
    pub(crate) fn notices(&self) -> Vec<String> {
        let notices = self.decoding.iter().flat_map(RecordDecoder::notices);
        notices.map(|notice| notice.text).collect()
    }
}

fn misfit(part: Part, deserializer: Deserializer, size: usize) -> String {
    let part = part.name();
    if let Deserializer::Schemaless(encoding) = deserializer {
        return format!("its {part} is not {}", encoding.description());
    }

    let format = deserializer
        .name()
        .trim_end_matches("Deserializer")
        .to_lowercase();
    format!("its {part} of {size} bytes does not fit the format {format}")
}

/// Returns a function that replaces a record's key and value by JSON, or `None` if no format was
/// chosen. With `skips_ids`, it leaves data with a schema id to the caller's registry.
pub fn json_converter(
    formats: &[PartFormat; 2],
    skips_ids: bool,
    notices: Notices,
) -> Option<impl Fn(&mut ConsumerRecord) + Send + Sync + use<>> {
    let decoder = PartsDecoder::new(None, formats, true);
    let skips_id = formats.each_ref().map(|format| {
        let is_schemaless = matches!(format.deserializer, Some(Deserializer::Schemaless(_)));
        skips_ids && (is_schemaless || format.schema.is_some())
    });
    if decoder.decoding.is_none() && decoder.deserializers == [None; 2] {
        return None;
    }

    let decoder = Mutex::new(decoder);
    Some(move |record: &mut ConsumerRecord| {
        let mut input = record.clone();
        for (at, bytes) in [&mut input.key, &mut input.value].into_iter().enumerate() {
            bytes.take_if(|bytes| {
                let framed = Framed::read(PARTS[at], &record.headers, bytes);
                skips_id[at]
                    && framed.is_some_and(|framed| framed.has_plausible_id())
                    && Envelope::recognize(PARTS[at], &record.headers, bytes, true).is_none()
            });
        }

        let mut decoder = decoder.lock();
        decoder.read(&input);
        if let Some(problem) = decoder.problem() {
            notices.warn(&format!(
                "a record of {} is read as it is stored: {problem}",
                record.topic
            ));
        }
        for notice in decoder.notices() {
            notices.warn(&notice);
        }

        let view = decoder.view(&input);
        for (stored, json) in [(&mut record.key, view.key), (&mut record.value, view.value)] {
            if let Some(json) = json {
                *stored = Some(json.to_vec().into());
            }
        }
    })
}
