//! Configures schema decoding for the console consumers from flags and properties.
//!
//! A properties file or profile may configure a registry for other programs. That never affects
//! byte-exact exports, and is ignored in compatibility mode.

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
        "When to decode records with a schema as JSON. 'auto' decodes them if a registry is \
         configured. If the registry comes from a file, a profile or the environment, piped \
         --output json and --format with lengths keep the raw bytes [default: auto]",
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
    /// Whether the part is printed, or a regular expression is matched against what would be.
    pub(super) printed: [bool; 2],
    pub(super) searched: [bool; 2],
    pub(super) connection: &'a Connection,
    /// Whether a client property on the command line names a registry.
    pub(super) has_url_property: bool,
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
    /// Whether a Confluent deserializer is configured.
    has_deserializer: bool,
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

        for key in ["key.deserializer", "value.deserializer"] {
            let class = properties.get(key);
            if !class.is_some_and(|class| DESERIALIZERS.contains(&class.trim())) {
                continue;
            }
            properties.remove(key);
            settings.has_deserializer = true;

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

        if settings.is_confluent_formatter || settings.has_deserializer {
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

        // First load `--key-schema` and `--value-schema`. A part without a file needs a registry.
        let mut decoders: Grid<Option<Decoder>> = Default::default();
        let mut wants_registry: Grid<bool> = Default::default();
        for (index, part) in PARTS.into_iter().enumerate() {
            let file_flag = flag_name(part, "schema");
            let is_decoded = !is_off && deserializers[index].is_none();
            let is_printed = is_decoded && request.printed[index];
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

        let found = if wants_registry.as_flattened().contains(&true) {
            self.find_registry(session, request)?
        } else if decoders.as_flattened().iter().any(Option::is_some) {
            // A schema file needs no registry, and its decoder reports a missing one itself.
            self.find_registry(session, request).unwrap_or(None)
        } else {
            None
        };

        if let Some((registry, is_asked_for)) = found {
            for file_decoder in decoders.as_flattened_mut().iter_mut().flatten() {
                file_decoder.enable_id_lookup(&registry);
            }

            // A lossless export keeps the stored bytes, unless decoding was requested explicitly.
            let is_exact_export = formatter.is_lossless() && !session.terminals.stdout;
            if is_exact_export && !is_asked_for {
                if wants_registry[PRINTING].contains(&true) && !session.quiet() {
                    session.warn(
                        "this output keeps the bytes of records with a schema; --decode always \
                         prints them as JSON",
                    );
                }
                wants_registry[PRINTING] = [false; 2];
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

        let record_decoder = |decoders: [Option<Decoder>; 2], policy| {
            let has_decoder = decoders.iter().any(Option::is_some);
            has_decoder.then(|| Box::new(RecordDecoder::new(decoders, policy)))
        };
        let policy = if self.is_confluent_formatter {
            ErrorPolicy::Named
        } else {
            ErrorPolicy::Mixed
        };

        let [printed, searched] = decoders;
        let printed = record_decoder(printed, policy);
        if printed.is_some() {
            let is_pretty = Mode::of(session).pretty_prints && session.is_for_people();
            let hides_header_values = self.is_confluent_formatter && !is_pretty;
            formatter.show_schemas(self.id_separator.as_deref(), hides_header_values);
        }

        Ok(RecordDecoders {
            printed,
            searched: record_decoder(searched, ErrorPolicy::Mixed),
        })
    }

    fn codec_for(&self, purpose: usize) -> CodecOptions {
        let mut codec = self.codec.clone();
        codec.bare_values |= purpose == SEARCHING;
        codec
    }

    /// Returns the schema registry, and whether the command line explicitly requested decoding.
    fn find_registry(
        &self,
        session: &mut Session,
        request: &DecodingRequest<'_>,
    ) -> anyhow::Result<Option<(Registry, bool)>> {
        let mode = Mode::of(session);
        let always_decodes = request.decode == Decode::Always;
        let has_file = request.files.paths != [None; 2];
        if self.has_deserializer || (always_decodes && !has_file && !self.is_confluent_formatter) {
            let mut registry =
                schema_registry::require(session, request.connection, &self.registry);
            if registry.is_err() && always_decodes && self.registry.is_empty() {
                let local = runtime()?.block_on(local_registry::find(session, request.connection));
                registry = local.map_or(registry, Ok);
            }
            return Ok(Some((registry?, true)));
        }

        let has_url_property = self.registry.contains_key(URL) || request.has_url_property;
        let is_asked_for = (mode.discovers_registry && has_url_property)
            || self.is_confluent_formatter
            || request.connection.registry_flag().is_some()
            || always_decodes;
        if is_asked_for {
            let found = schema_options::registry(
                session,
                request.connection,
                &self.registry,
                self.is_confluent_formatter,
            )?;
            return Ok(found.map(|registry| (registry, true)));
        }
        if !mode.discovers_registry {
            return Ok(None);
        }

        let found = match schema_registry::find(session, request.connection, &self.registry) {
            // Piped output must not depend on whether a registry happens to be running.
            Ok(None) if session.is_for_people() && self.registry.is_empty() => {
                runtime()?.block_on(local_registry::find(session, request.connection))
            }
            Ok(found) => found,
            // Only warn, so that bad registry settings do not block reading schemaless topics.
            Err(error) => {
                session.warn(format_args!(
                    "the schema registry cannot be used, so records are not decoded with it: {}",
                    one_line(&error)
                ));
                None
            }
        };
        Ok(found.map(|registry| (registry, false)))
    }
}
