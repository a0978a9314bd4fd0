//! Decides from flags and properties whether the console consumers decode, and with what.
//!
//! A file of properties or a profile may name a registry for other programs' sake. Such a registry
//! never changes an export that is meant to keep the bytes, and never counts in the compatible mode.

use ottla_cli::schema_registry;
use ottla_schema::{CodecOptions, SchemaType};
use ottla_serdes::internal::{Decoder, References, Registry, URL};

use super::decoding::{Decoding, Tolerance};
use super::formatter::Formatter;
use crate::args::{Options, value};
use crate::exit::{Usage, one_line};
use crate::schema_options::{self, PARTS, Properties, flag_of, take_boolean};
use crate::session::Session;

/// The classes that can be named as `key.deserializer` or `value.deserializer`.
const DESERIALIZERS: [&str; 3] = [
    "io.confluent.kafka.serializers.KafkaAvroDeserializer",
    "io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer",
    "io.confluent.kafka.serializers.json.KafkaJsonSchemaDeserializer",
];

/// Returns the flags that this file reads.
pub(crate) fn args() -> Vec<clap::Arg> {
    let decode = value("decode", "WHEN", "Whether to print records with a schema id as JSON [default: auto]")
        .value_parser(["auto", "always", "never"])
        .long_help(
            "Whether to print records with a schema id as JSON. auto does so if a registry is known. But if only a file, a profile or \
             the environment names it, --output json and a --format with lengths keep the bytes in a pipe [default: auto]",
        );
    schema_registry::args().into_iter().chain([decode]).chain(schema_options::file_args()).collect()
}

/// The formatter's properties that are about schemas.
#[derive(Default)]
pub(super) struct Settings {
    /// Whether the output is that of one of Confluent's formatters.
    is_confluents: bool,
    /// Whether one of Confluent's deserializers was named.
    has_deserializer: bool,
    registry: Properties,
    codec: CodecOptions,
    /// What stands before the id of a schema, if ids are printed.
    id_separator: Option<String>,
}

impl Settings {
    /// Removes these properties from the others. `confluents` is the format of Confluent's formatter.
    pub(super) fn take(properties: &mut Properties, confluents: Option<SchemaType>, compat: bool) -> Result<Settings, Usage> {
        let mut settings = Settings { is_confluents: confluents.is_some(), ..Settings::default() };
        settings.codec.plain_json = confluents.is_none();
        if compat && confluents.is_none() {
            return Ok(settings);
        }
        for key in ["key.deserializer", "value.deserializer"] {
            if properties.get(key).is_some_and(|class| DESERIALIZERS.contains(&class.trim())) {
                properties.remove(key);
                settings.has_deserializer = true;
                let prefix = format!("{key}.");
                let own: Vec<String> = properties.keys().filter(|name| name.starts_with(&prefix)).cloned().collect();
                for name in own {
                    let value = properties.remove(&name).unwrap_or_default();
                    properties.entry(name[prefix.len()..].to_owned()).or_insert(value);
                }
            }
        }
        settings.registry = schema_options::take_registry_properties(properties);
        settings.codec.preserve_field_names = take_boolean(properties, "preserve.json.field.name")?.unwrap_or(false);
        settings.codec.validate = take_boolean(properties, "json.fail.invalid.schema")?.unwrap_or(confluents == Some(SchemaType::Json));
        let separator = properties.remove("schema.id.separator").unwrap_or_else(|| "\t".to_owned());
        settings.id_separator = take_boolean(properties, "print.schema.ids")?.unwrap_or(false).then_some(separator);
        if settings.is_confluents || settings.has_deserializer {
            schema_options::refuse_unsupported(properties)?;
        }
        Ok(settings)
    }

    /// Returns the decoding, or `None` if all records are printed as they are.
    pub(super) fn decoding(
        self,
        session: &mut Session,
        options: &Options,
        formatter: &mut Formatter,
    ) -> anyhow::Result<Option<Box<Decoding>>> {
        let folders = schema_options::folders(options)?;
        let is_off = options.last("decode") == Some("never") || matches!(formatter, Formatter::Coordinator(..));
        let (printed, deserializers) = (formatter.printed(), formatter.deserializers());
        let mut decoders = [None, None];
        let mut wants_registry = [false; 2];
        for (at, part) in PARTS.into_iter().enumerate() {
            let (file_flag, message_flag) = (flag_of(part, "schema"), flag_of(part, "message"));
            let message = options.value(&message_flag)?.map(str::to_owned);
            let is_decoded = !is_off && deserializers[at].is_none();
            let is_used = printed[at] || options.has(&format!("filter-{}", part.name()));
            match options.value(&file_flag)? {
                Some(_) if !is_decoded => {
                    return Err(Usage(format!("--{file_flag} cannot be used with a deserializer, this formatter or --decode never")).into());
                }
                Some(path) => {
                    let schema = schema_options::load(path, None, &folders, References::default())?;
                    if message.is_some() && schema.parsed.schema_type() != SchemaType::Protobuf {
                        return Err(Usage(format!("--{message_flag} is for Protobuf schemas")).into());
                    }
                    let decoder = Decoder::local(&*schema.parsed, part, CodecOptions { message, ..self.codec.clone() })?;
                    decoders[at] = is_used.then_some(decoder);
                    if !is_used && !session.quiet() {
                        session.warn(format_args!("the {0}s are not printed; add --formatter-property print.{0}=true", part.name()));
                    }
                }
                None if message.is_some() => return Err(Usage(format!("--{message_flag} needs --{file_flag} FILE")).into()),
                None => wants_registry[at] = is_decoded && is_used,
            }
        }
        if wants_registry.contains(&true)
            && let Some(registry) = self.find_registry(session, options, formatter)?
        {
            for at in (0..2).filter(|at| wants_registry[*at]) {
                decoders[at] = Some(Decoder::new(registry.clone(), PARTS[at], self.codec.clone()));
            }
        }
        if decoders.iter().all(Option::is_none) {
            return Ok(None);
        }
        let hides_header_values = self.is_confluents && (session.compat() || !session.terminals.stdout);
        formatter.show_schemas(self.id_separator.as_deref(), hides_header_values);
        let tolerance = if self.is_confluents { Tolerance::Named } else { Tolerance::Mixed };
        Ok(Some(Box::new(Decoding::new(decoders, tolerance))))
    }

    fn find_registry(&self, session: &mut Session, options: &Options, formatter: &Formatter) -> anyhow::Result<Option<Registry>> {
        let has_file = options.has("key-schema") || options.has("value-schema");
        if self.has_deserializer || (options.last("decode") == Some("always") && !has_file && !self.is_confluents) {
            return schema_registry::require(session, options, &self.registry).map(Some);
        }
        let typed = [options.values("command-property"), options.values("consumer-property")].concat();
        let is_typed = !session.compat() && (self.registry.contains_key(URL) || typed.iter().any(|pair| pair.starts_with(URL)));
        if is_typed || self.is_confluents || schema_options::has_registry_flag(options) || options.last("decode") == Some("always") {
            return schema_options::registry(session, options, &self.registry, self.is_confluents);
        }
        if session.compat() {
            return Ok(None);
        }
        match schema_registry::find(session, options, &self.registry) {
            Ok(Some(_)) if formatter.keeps_bytes() && !session.terminals.stdout => {
                if !session.quiet() {
                    session.warn("this output keeps the bytes of records with a schema; --decode always prints them as JSON");
                }
                Ok(None)
            }
            Ok(found) => Ok(found),
            // Topics without schemas must stay readable with these properties.
            Err(error) => {
                session.warn(format_args!("records are not decoded, because the schema registry cannot be used: {}", one_line(&error)));
                Ok(None)
            }
        }
    }
}
