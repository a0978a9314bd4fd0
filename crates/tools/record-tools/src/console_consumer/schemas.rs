//! Configures schema decoding for the console consumers from flags and properties.
//!
//! A properties file or profile may configure a registry for other programs. It is ignored in
//! compatibility mode.
//!
//! Invariant: `--output json` has the stored bytes unless a flag asks to decode that part, and a
//! terminal changes neither the registry nor what is decoded.

use ottla_cli::args::{Connection, value};
use ottla_cli::exit::{Usage, one_line};
use ottla_cli::session::{Session, runtime};
use ottla_cli::{local_registry, schema_registry};
use ottla_schema::{CodecOptions, SchemaType};
use ottla_serdes_core::{Decoder, Notices, Registry, URL};

use super::decoding::{ErrorPolicy, RecordDecoder};
use super::formatter::Formatter;
use super::mode::Mode;
use crate::formats::SchemaFiles;
use crate::schema_options::{self, PARTS, Properties, flag_name, take_boolean};

/// The classes that can be named as `key.deserializer` or `value.deserializer`.
const DESERIALIZERS: [&str; 3] = [
    "io.confluent.kafka.serializers.KafkaAvroDeserializer",
    "io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer",
    "io.confluent.kafka.serializers.json.KafkaJsonSchemaDeserializer",
];

/// The first index of a [`Grid`]: whether records are decoded to print them or to search them.
const PRINTING: usize = 0;
const SEARCHING: usize = 1;

/// A value for each purpose of decoding, and then for each of [`PARTS`]: the key and the value.
type Grid<T> = [[T; 2]; 2];

pub(crate) fn args() -> Vec<clap::Arg> {
    let decode = value(
        "decode",
        "WHEN",
        "When to decode records with a schema as JSON",
    )
    .value_parser(["auto", "always", "never"])
    .long_help(
        "When to decode records with a schema as JSON. 'auto' decodes them if there is a \
         registry, but keeps the stored bytes in --output json. With 'always', that output has the \
         decoded values, and JSON without a schema as objects [default: auto]",
    );
    schema_registry::args()
        .into_iter()
        .chain([decode])
        .chain(schema_options::file_args())
        .collect()
}

/// The value of `--decode`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Decode {
    Auto,
    Always,
    Never,
}

/// What the arguments say about decoding. Each array has a value for keys and one for values.
pub(super) struct DecodingRequest<'a> {
    pub(super) decode: Decode,
    pub(super) files: SchemaFiles<'a>,
    pub(super) printed: [bool; 2],
    /// Whether a regular expression is matched against the part.
    pub(super) filtered: [bool; 2],
    pub(super) searched: [bool; 2],
    pub(super) connection: &'a Connection,
    /// Whether a client property on the command line names a registry.
    pub(super) has_url_property: bool,
    pub(super) is_short: bool,
    /// Whether the records come from a bucket, to which the local registry is unrelated.
    pub(super) is_remote: bool,
}

/// The decoders for printing and for searching. `None` leaves records undecoded.
pub(super) struct RecordDecoders {
    pub(super) printed: Option<Box<RecordDecoder>>,
    /// Decodes to the JSON that queries see, in which all numeric types are JSON numbers.
    pub(super) searched: Option<Box<RecordDecoder>>,
}

/// The schema-related formatter properties.
#[derive(Default)]
pub(super) struct Settings {
    /// Whether a Confluent formatter is in use.
    is_confluent_formatter: bool,
    /// Whether a Confluent deserializer is configured, for keys and for values.
    has_deserializer: [bool; 2],
    registry: Properties,
    codec: CodecOptions,
    /// The separator before a schema id, if ids are printed.
    id_separator: Option<String>,
}

impl Settings {
    /// Extracts the schema properties. `confluent_format` is the schema type of Confluent's
    /// formatter, if that is in use.
    pub(super) fn extract(
        properties: &mut Properties,
        confluent_format: Option<SchemaType>,
        mode: Mode,
    ) -> Result<Settings, Usage> {
        let mut settings = Settings {
            is_confluent_formatter: confluent_format.is_some(),
            ..Settings::default()
        };
        settings.codec.plain_json = !settings.is_confluent_formatter;
        if mode.kafka_formatters && !settings.is_confluent_formatter {
            return Ok(settings);
        }

        for (index, key) in ["key.deserializer", "value.deserializer"]
            .into_iter()
            .enumerate()
        {
            let class = properties.get(key);
            if !class.is_some_and(|class| DESERIALIZERS.contains(&class.trim())) {
                continue;
            }
            properties.remove(key);
            settings.has_deserializer[index] = true;

            // The deserializer's own properties lose their prefix, but replace no general property.
            let prefix = format!("{key}.");
            let own: Vec<String> = properties
                .keys()
                .filter(|name| name.starts_with(&prefix))
                .cloned()
                .collect();
            for name in own {
                let value = properties.remove(&name).unwrap_or_default();
                properties
                    .entry(name[prefix.len()..].to_owned())
                    .or_insert(value);
            }
        }
        settings.registry = schema_options::take_registry_properties(properties);

        settings.codec.preserve_field_names =
            take_boolean(properties, "preserve.json.field.name")?.unwrap_or(false);
        settings.codec.validate = take_boolean(properties, "json.fail.invalid.schema")?
            .unwrap_or(confluent_format == Some(SchemaType::Json));

        let separator = properties
            .remove("schema.id.separator")
            .unwrap_or_else(|| "\t".to_owned());
        settings.id_separator = take_boolean(properties, "print.schema.ids")?
            .unwrap_or(false)
            .then_some(separator);

        if settings.is_confluent_formatter || settings.has_deserializer.contains(&true) {
            schema_options::refuse_unsupported(properties)?;
        }
        Ok(settings)
    }

    /// Builds the decoders for the parts (key, value) that are printed or searched.
    pub(super) fn build_decoders(
        self,
        session: &mut Session,
        request: &DecodingRequest<'_>,
        formatter: &mut Formatter,
    ) -> anyhow::Result<RecordDecoders> {
        let is_off =
            request.decode == Decode::Never || matches!(formatter, Formatter::Coordinator(..));
        let deserializers = formatter.deserializers();

        let is_asked_for = self.is_asked_for(session, request);
        let keeps_stored = [0, 1].map(|index| match formatter {
            _ if self.names_decoding(request, index) => false,
            Formatter::Json(_) => true,
            _ => formatter.prints_lengths() && !is_asked_for,
        });

        // First load `--key-schema` and `--value-schema`. A part without a file needs a registry.
        let mut decoders: Grid<Option<Decoder>> = Default::default();
        let mut wants_registry: Grid<bool> = Default::default();
        let mut has_avro_file = [false; 2];
        for (index, part) in PARTS.into_iter().enumerate() {
            let file_flag = flag_name(part, "schema");
            let is_decoded = !is_off && deserializers[index].is_none();
            let is_shown = request.printed[index] && !keeps_stored[index];
            let is_printed = is_decoded && (is_shown || request.filtered[index]);
            let is_searched = !is_off && request.searched[index];

            if request.files.paths[index].is_some() && !is_decoded && !is_searched {
                return Err(Usage(format!(
                    "--{file_flag} cannot be used with a deserializer, this formatter or --decode \
                     never"
                ))
                .into());
            }

            let Some(schema) = request.files.load(index)? else {
                wants_registry[PRINTING][index] = is_printed;
                wants_registry[SEARCHING][index] = is_searched;
                continue;
            };

            has_avro_file[index] = schema.is_avro();
            let decoder_for = |purpose| schema.decoder(part, self.codec_for(purpose));
            decoders[PRINTING][index] = is_printed.then(|| decoder_for(PRINTING)).transpose()?;
            if is_searched {
                decoders[SEARCHING][index] = Some(decoder_for(SEARCHING)?);
            }

            if !is_printed && !is_searched && !session.quiet() {
                session.warn(format_args!(
                    "the {0}s are not printed; add --formatter-property print.{0}=true",
                    part.name()
                ));
            }
        }

        let needs_registry = wants_registry.as_flattened().contains(&true);
        let has_file = decoders.as_flattened().iter().any(Option::is_some);
        let found = if needs_registry || has_file {
            self.find_registry(session, request, is_asked_for)
        } else {
            Ok(None)
        };

        // Bad registry settings must not block reading a topic without schemas, so they are only
        // reported for a record that has one.
        let (registry, missing_registry) = match found {
            Ok(registry) => {
                let is_required = self.names_decoding(request, 1);
                let reason = "there is no schema registry; add --schema-registry URL";
                (registry, is_required.then(|| reason.to_owned()))
            }
            Err(error) if (is_asked_for && needs_registry) || has_avro_file.contains(&true) => {
                return Err(error);
            }
            Err(error) => {
                let reason = format!("the schema registry cannot be used: {}", one_line(&error));
                (None, Some(reason))
            }
        };

        if let Some(registry) = &registry {
            for file_decoder in decoders.as_flattened_mut().iter_mut().flatten() {
                file_decoder.enable_id_lookup(registry);
            }

            for purpose in [PRINTING, SEARCHING] {
                for (index, part) in PARTS.into_iter().enumerate() {
                    if wants_registry[purpose][index] {
                        let decoder = Decoder::new(registry.clone(), part, self.codec_for(purpose));
                        decoders[purpose][index] = Some(decoder);
                    }
                }
            }
        }

        let notices = Notices::default();
        for decoder in decoders.as_flattened_mut().iter_mut().flatten() {
            decoder.share_notices(&notices);
        }

        let mut record_decoder = |purpose: usize, policy| {
            let decoders = std::mem::take(&mut decoders[purpose]);
            let missing_registry = missing_registry
                .clone()
                .filter(|_| wants_registry[purpose][1]);
            if decoders.iter().all(Option::is_none) && missing_registry.is_none() {
                return None;
            }

            let mut decoding = Box::new(RecordDecoder::new(decoders, policy));
            decoding.missing_registry = missing_registry;
            decoding.writer_registry =
                has_avro_file.map(|is_avro| registry.clone().filter(|_| is_avro));
            Some(decoding)
        };

        let likely = ErrorPolicy::Likely { is_asked_for };
        let policy = if self.is_confluent_formatter {
            ErrorPolicy::Named
        } else {
            likely
        };
        let searched = record_decoder(SEARCHING, likely);
        let mut printed = record_decoder(PRINTING, policy);

        if let Some(decoding) = &mut printed {
            decoding.keeps_stored = keeps_stored;
            decoding.is_key_optional =
                matches!(formatter, Formatter::WithHeading(..)) && !request.filtered[0];
            // Kafka's tool prints any bytes, and scripts that ask for no decoding rely on that.
            decoding.fails = request.is_short || is_asked_for || has_file;

            let is_pretty = Mode::of(session).pretty_prints && session.is_for_people();
            let hides_header_values = self.is_confluent_formatter && !is_pretty;
            formatter.show_schemas(self.id_separator.as_deref(), hides_header_values);
        }

        Ok(RecordDecoders { printed, searched })
    }

    fn codec_for(&self, purpose: usize) -> CodecOptions {
        let mut codec = self.codec.clone();
        codec.bare_values |= purpose == SEARCHING;
        codec
    }

    /// Returns whether the arguments ask to decode the key (0) or the value (1) in any output.
    fn names_decoding(&self, request: &DecodingRequest<'_>, index: usize) -> bool {
        request.decode == Decode::Always
            || self.is_confluent_formatter
            || self.has_deserializer[index]
            || request.files.paths[index].is_some()
    }

    /// Returns whether the command line itself asks for a registry.
    fn is_asked_for(&self, session: &Session, request: &DecodingRequest<'_>) -> bool {
        let has_url_property = self.registry.contains_key(URL) || request.has_url_property;
        (Mode::of(session).discovers_registry && has_url_property)
            || self.is_confluent_formatter
            || self.has_deserializer.contains(&true)
            || request.connection.registry_flag().is_some()
            || request.decode == Decode::Always
    }

    /// Returns the configured schema registry, or else the local one.
    fn find_registry(
        &self,
        session: &mut Session,
        request: &DecodingRequest<'_>,
        is_asked_for: bool,
    ) -> anyhow::Result<Option<Registry>> {
        if !is_asked_for && !Mode::of(session).discovers_registry {
            return Ok(None);
        }

        let connection = request.connection;
        let is_confluents = self.is_confluent_formatter;
        let mut found =
            schema_options::registry(session, connection, &self.registry, is_confluents)?;

        // A decoder verifies the local registry at the first schema id, unless it has a file.
        if found.is_none() && self.registry.is_empty() && !request.is_remote {
            found = if request.files.paths == [None; 2] {
                local_registry::unverified(session, connection)
            } else {
                runtime()?.block_on(local_registry::find(session, connection))
            };
        }

        if found.is_none() && self.has_deserializer.contains(&true) {
            return schema_registry::require(session, connection, &self.registry).map(Some);
        }
        Ok(found)
    }
}
