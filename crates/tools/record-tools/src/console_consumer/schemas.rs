//! Configures schema decoding for the console consumers from flags and properties.
//!
//! A properties file or profile may configure a registry for other programs. That never affects
//! byte-exact exports, and is ignored in compatibility mode.

use ottla_cli::args::{Options, value};
use ottla_cli::exit::{Usage, one_line};
use ottla_cli::session::{Session, runtime};
use ottla_cli::{local_registry, schema_registry};
use ottla_schema::{CodecOptions, SchemaType};
use ottla_serdes::internal::{Decoder, Notices, References, Registry, URL};

use super::decoding::{ErrorPolicy, RecordDecoder};
use super::formatter::Formatter;
use crate::schema_options::{self, PARTS, Properties, flag_name, take_boolean};

/// The classes that can be named as `key.deserializer` or `value.deserializer`.
const DESERIALIZERS: [&str; 3] = [
    "io.confluent.kafka.serializers.KafkaAvroDeserializer",
    "io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer",
    "io.confluent.kafka.serializers.json.KafkaJsonSchemaDeserializer",
];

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
    is_confluents: bool,
    /// Whether a Confluent deserializer is configured.
    has_deserializer: bool,
    registry: Properties,
    codec: CodecOptions,
    /// The separator before a schema id, if ids are printed.
    id_separator: Option<String>,
}

impl Settings {
    /// Extracts the schema properties. `confluents` is the schema type of Confluent's formatter.
    pub(super) fn extract(
        properties: &mut Properties,
        confluents: Option<SchemaType>,
        compat: bool,
    ) -> Result<Settings, Usage> {
        let mut settings = Settings {
            is_confluents: confluents.is_some(),
            ..Settings::default()
        };
        settings.codec.plain_json = confluents.is_none();
        if compat && confluents.is_none() {
            return Ok(settings);
        }
        for key in ["key.deserializer", "value.deserializer"] {
            if properties
                .get(key)
                .is_some_and(|class| DESERIALIZERS.contains(&class.trim()))
            {
                properties.remove(key);
                settings.has_deserializer = true;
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
        }
        settings.registry = schema_options::take_registry_properties(properties);
        settings.codec.preserve_field_names =
            take_boolean(properties, "preserve.json.field.name")?.unwrap_or(false);
        settings.codec.validate = take_boolean(properties, "json.fail.invalid.schema")?
            .unwrap_or(confluents == Some(SchemaType::Json));
        let separator = properties
            .remove("schema.id.separator")
            .unwrap_or_else(|| "\t".to_owned());
        settings.id_separator = take_boolean(properties, "print.schema.ids")?
            .unwrap_or(false)
            .then_some(separator);
        if settings.is_confluents || settings.has_deserializer {
            schema_options::refuse_unsupported(properties)?;
        }
        Ok(settings)
    }

    /// Builds the key and value decoders needed for printing and for searching.
    pub(super) fn decodings(
        self,
        session: &mut Session,
        options: &Options,
        formatter: &mut Formatter,
        printed: [bool; 2],
        searched: [bool; 2],
    ) -> anyhow::Result<RecordDecoders> {
        let folders = schema_options::schema_search_paths(options)?;
        let is_off = options.last("decode") == Some("never")
            || matches!(formatter, Formatter::Coordinator(..));
        let deserializers = formatter.deserializers();
        let codecs = [
            self.codec.clone(),
            CodecOptions {
                bare_values: true,
                ..self.codec.clone()
            },
        ];
        // Indexed by purpose (printing, searching), then by part (key, value).
        let mut decoders: [[Option<Decoder>; 2]; 2] = Default::default();
        let mut wants_registry = [[false; 2]; 2];
        for (at, part) in PARTS.into_iter().enumerate() {
            let (file_flag, message_flag) = (flag_name(part, "schema"), flag_name(part, "message"));
            let message = options.value(&message_flag)?.map(str::to_owned);
            let is_decoded = !is_off && deserializers[at].is_none();
            let is_used = [
                is_decoded && (printed[at] || options.has(&format!("filter-{}", part.name()))),
                !is_off && searched[at],
            ];
            match options.value(&file_flag)? {
                Some(_) if !is_decoded && !is_used[1] => {
                    return Err(Usage(format!(
                        "--{file_flag} cannot be used with a deserializer, this formatter or \
                         --decode never"
                    ))
                    .into());
                }
                Some(path) => {
                    let schema = schema_options::load(path, None, &folders, References::default())?;
                    if message.is_some() && schema.parsed.schema_type() != SchemaType::Protobuf {
                        return Err(
                            Usage(format!("--{message_flag} is for Protobuf schemas")).into()
                        );
                    }
                    for (purpose, codec) in codecs
                        .iter()
                        .enumerate()
                        .filter(|(purpose, _)| *purpose == 0 || is_used[1])
                    {
                        let decoder = Decoder::local(
                            &*schema.parsed,
                            part,
                            CodecOptions {
                                message: message.clone(),
                                ..codec.clone()
                            },
                        )?;
                        decoders[purpose][at] = is_used[purpose].then_some(decoder);
                    }
                    if !is_used.contains(&true) && !session.quiet() {
                        session.warn(format_args!(
                            "the {0}s are not printed; add --formatter-property print.{0}=true",
                            part.name()
                        ));
                    }
                }
                None if message.is_some() => {
                    return Err(Usage(format!("--{message_flag} needs --{file_flag} FILE")).into());
                }
                None => [wants_registry[0][at], wants_registry[1][at]] = is_used,
            }
        }
        let found = match (
            wants_registry.as_flattened().contains(&true),
            decoders.as_flattened().iter().any(Option::is_some),
        ) {
            (true, _) => self.find_registry(session, options)?,
            // A schema file needs no registry, and its decoder reports a missing one itself.
            (false, true) => self.find_registry(session, options).unwrap_or(None),
            (false, false) => None,
        };
        if let Some((registry, is_asked_for)) = found {
            decoders
                .as_flattened_mut()
                .iter_mut()
                .flatten()
                .for_each(|of_file| of_file.enable_id_lookup(&registry));
            if !is_asked_for && formatter.is_lossless() && !session.terminals.stdout {
                if wants_registry[0].contains(&true) && !session.quiet() {
                    session.warn(
                        "this output keeps the bytes of records with a schema; --decode always \
                         prints them as JSON",
                    );
                }
                wants_registry[0] = [false; 2];
            }
            for (purpose, at) in [(0, 0), (0, 1), (1, 0), (1, 1)]
                .into_iter()
                .filter(|(purpose, at)| wants_registry[*purpose][*at])
            {
                decoders[purpose][at] = Some(Decoder::new(
                    registry.clone(),
                    PARTS[at],
                    codecs[purpose].clone(),
                ));
            }
        }
        let notices = Notices::default();
        decoders
            .as_flattened_mut()
            .iter_mut()
            .flatten()
            .for_each(|decoder| decoder.share_notices(&notices));
        let decoding = |decoders: [Option<Decoder>; 2], tolerance| {
            decoders
                .iter()
                .any(Option::is_some)
                .then(|| Box::new(RecordDecoder::new(decoders, tolerance)))
        };
        let [printed, searched] = decoders;
        let printed = decoding(
            printed,
            if self.is_confluents {
                ErrorPolicy::Named
            } else {
                ErrorPolicy::Mixed
            },
        );
        if printed.is_some() {
            let hides_header_values =
                self.is_confluents && (session.compat() || !session.terminals.stdout);
            formatter.show_schemas(self.id_separator.as_deref(), hides_header_values);
        }
        Ok(RecordDecoders {
            printed,
            searched: decoding(searched, ErrorPolicy::Mixed),
        })
    }

    /// Returns the schema registry, and whether the command line explicitly requested decoding.
    fn find_registry(
        &self,
        session: &mut Session,
        options: &Options,
    ) -> anyhow::Result<Option<(Registry, bool)>> {
        let has_file = options.has("key-schema") || options.has("value-schema");
        if self.has_deserializer
            || (options.last("decode") == Some("always") && !has_file && !self.is_confluents)
        {
            return schema_registry::require(session, options, &self.registry)
                .map(|registry| Some((registry, true)));
        }
        let typed = options.occurrences(&["command-property", "consumer-property"]);
        let is_typed = !session.compat()
            && (self.registry.contains_key(URL)
                || typed.iter().any(|(_, pair)| pair.starts_with(URL)));
        if is_typed
            || self.is_confluents
            || schema_options::has_registry_flag(options)
            || options.last("decode") == Some("always")
        {
            return Ok(schema_options::registry(
                session,
                options,
                &self.registry,
                self.is_confluents,
            )?
            .map(|registry| (registry, true)));
        }
        if session.compat() {
            return Ok(None);
        }
        match schema_registry::find(session, options, &self.registry) {
            // Piped output must not depend on whether a registry happens to be running.
            Ok(None) if session.terminals.stdout && self.registry.is_empty() => Ok(runtime()?
                .block_on(local_registry::find(session, options))
                .map(|registry| (registry, false))),
            Ok(found) => Ok(found.map(|registry| (registry, false))),
            // Only warn, so that bad registry settings do not block reading schemaless topics.
            Err(error) => {
                session.warn(format_args!(
                    "the schema registry cannot be used, so records are not decoded with it: {}",
                    one_line(&error)
                ));
                Ok(None)
            }
        }
    }
}
