//! Chooses the console producer's key and value schemas from its flags and reader properties.
//!
//! Invariant: a registry set only in a file or profile does not turn on encoding by itself. Nor
//! does a detected local registry, unless the input is interactive.

use std::path::PathBuf;

use clap::Arg;
use ottla_cli::args::{Connection, flag, value};
use ottla_cli::exit::Usage;
use ottla_cli::session::{Session, runtime};
use ottla_cli::{local_registry, schema_registry};
use ottla_schema::names::qualify_reference;
use ottla_schema::{CodecOptions, SchemaType};
use ottla_serdes_core::{
    IdLocation, LocalSchema, Part, PublishMode, RULES_DISABLED, Reference, Registry,
    SubjectNameStrategy, Version, is_registry_property, strategy_of_class,
};

use super::generate::GeneratorSource;
use super::serializers::Serializer;
use super::split::InputFormat;
use crate::schema_options::{self, PARTS, Properties, take_boolean};

pub(super) fn args() -> Vec<Arg> {
    let registered = [
        value(
            "value-subject",
            "SUBJECT",
            "Subject of the value schema [default: TOPIC-value]",
        ),
        value("key-subject", "SUBJECT", "Subject of the key schema")
            .long_help("Subject of the key schema [default: TOPIC-key, if it exists]"),
        value(
            "value-schema-version",
            "N",
            "Version of the value schema [default: latest]",
        ),
        value(
            "key-schema-version",
            "N",
            "Version of the key schema [default: latest]",
        ),
        value("value-schema-id", "ID", "ID of the value schema").long_help(
            "ID of the value schema. Together with --value-schema, no registry is needed",
        ),
        value("key-schema-id", "ID", "ID of the key schema"),
    ];

    let file_flags = [
        flag("no-register", "Fail instead of registering a new schema"),
        flag("bare", "Omit the schema ID from records"),
    ];
    let overrides = [
        flag("plain-keys", "Do not encode keys with the TOPIC-key schema"),
        flag("ignore-rules", "Send records even if the schema has rules").long_help(
            "Send records even if the schema has rules. Rules, such as field encryption, are never \
             applied",
        ),
    ];

    schema_registry::args()
        .into_iter()
        .chain(registered)
        .chain(schema_options::file_args())
        .chain(file_flags)
        .chain(overrides)
        .collect()
}

/// What the flags say about the keys or about the values.
#[derive(Default)]
pub(super) struct PartFlags<'a> {
    pub(super) file: Option<&'a str>,
    pub(super) subject: Option<&'a str>,
    pub(super) version: Option<Version>,
    pub(super) id: Option<i32>,
    pub(super) message: Option<&'a str>,
    pub(super) serializer: Option<Serializer>,
}

impl PartFlags<'_> {
    fn names_schema(&self) -> bool {
        self.file.or(self.subject).or(self.message).is_some()
            || self.version.is_some()
            || self.id.is_some()
    }
}

/// What the command line says about schemas, and about the input that they encode.
pub(super) struct SchemaFlags<'a> {
    /// The flags of the keys and of the values, in that order.
    pub(super) parts: [PartFlags<'a>; 2],
    /// The format of Confluent's line reader.
    pub(super) format: Option<SchemaType>,
    pub(super) folders: Vec<PathBuf>,
    pub(super) is_bare: bool,
    pub(super) registers: bool,
    pub(super) has_plain_keys: bool,
    pub(super) ignores_rules: bool,

    pub(super) input: Option<InputFormat>,
    pub(super) sends_tombstones: bool,
    pub(super) has_topic: bool,
    pub(super) has_fixed_key: bool,
    /// Whether a template or a key field takes keys from the input.
    pub(super) reads_keys: bool,

    /// Whether to look for a local registry although no flag needs one.
    pub(super) seeks_local_registry: bool,
    /// Whether that registry's subjects encode the records, instead of only causing a warning.
    pub(super) encodes_by_local_registry: bool,
}

/// Where a schema comes from.
#[derive(Clone, Debug)]
pub(super) enum Source {
    File(String),
    /// A schema given inline in one of Confluent's properties.
    Text(SchemaType, String),
    /// The schema from which the records are generated.
    Model(LocalSchema),
    Id(i32),
    /// A version of the subject.
    Version(Version),
}

/// Which schema id is written into each record.
#[derive(Clone, Copy, Debug)]
pub(super) enum SchemaIdMode {
    Bare,
    /// The id under which the schema was found in the registry.
    AsFound,
    Id(i32),
    /// The schema's id under the subject, registering it if necessary.
    Published(PublishMode),
    /// Use the subject's latest version instead of the given schema.
    Latest,
}

/// The schema of the keys or of the values.
#[derive(Clone, Debug)]
pub(super) struct SchemaChoice {
    pub(super) source: Source,
    pub(super) id_mode: SchemaIdMode,
    pub(super) subject: Option<String>,
    pub(super) strategy: SubjectNameStrategy,
    pub(super) references: Vec<Reference>,
    pub(super) id_location: IdLocation,
    pub(super) codec: CodecOptions,
    /// Whether the schema is only implied, so the data is sent unencoded if its subject is missing.
    pub(super) is_optional: bool,
}

/// The console producer's schema options.
#[derive(Clone, Debug, Default)]
pub(super) struct Schemas {
    /// The schemas of the keys and of the values, in that order.
    pub(super) choices: [Option<SchemaChoice>; 2],
    /// The serializers of the keys and of the values, each of which replaces a schema.
    pub(super) serializers: [Option<Serializer>; 2],
    /// The format of Confluent's line reader.
    pub(super) format: Option<SchemaType>,
    pub(super) registry: Option<Registry>,
    pub(super) folders: Vec<PathBuf>,
    pub(super) normalize: bool,
    /// Whether string keys may be entered without JSON quotes.
    pub(super) has_typed_keys: bool,
    /// Whether to send lines unencoded and only warn that the topic has a schema.
    pub(super) only_warns: bool,
}

/// The properties of Confluent's line readers that apply to both keys and values.
#[derive(Clone, Copy)]
struct CommonProperties {
    format: Option<SchemaType>,
    registers: bool,
    uses_latest: bool,
    used_id: Option<i32>,
    validates: bool,
}

impl CommonProperties {
    /// Reads these settings and removes them from `properties`.
    fn take(flags: &SchemaFlags<'_>, properties: &mut Properties) -> anyhow::Result<Self> {
        let registers = take_boolean(properties, "auto.register")?
            .or(take_boolean(properties, "auto.register.schemas")?);
        let common = CommonProperties {
            format: flags.format,
            registers: registers.unwrap_or(true) && flags.registers,
            uses_latest: take_boolean(properties, "use.latest.version")?.unwrap_or(false),
            used_id: properties
                .remove("use.schema.id")
                .filter(|id| id.trim() != "-1")
                .map(|id| number("use.schema.id", &id))
                .transpose()?,
            validates: take_boolean(properties, "json.fail.invalid.schema")?.unwrap_or(true),
        };

        // Ignore these properties: records are always encoded with the schema whose id they carry.
        take_boolean(properties, "latest.compatibility.strict")?;
        take_boolean(properties, "id.compatibility.strict")?;
        Ok(common)
    }
}

impl Schemas {
    /// Chooses the schemas, and removes the reader properties that concern them. `model` is the
    /// `--generate` source. Returns `None` if nothing is encoded.
    pub(super) fn choose(
        session: &mut Session,
        connection: &Connection,
        flags: &SchemaFlags<'_>,
        properties: &mut Properties,
        model: Option<&GeneratorSource>,
    ) -> anyhow::Result<Option<Schemas>> {
        let format = flags.format;
        let has_registry_flag = connection.registry_flag().is_some();

        // Each array of two describes the key and then the value.
        let mut has_flags = flags.parts.each_ref().map(PartFlags::names_schema);
        // `--generate` without a source generates from the schema of the value subject.
        let follows_subject = matches!(model, Some(GeneratorSource::Encoding)) && !has_flags[1];
        has_flags[1] |= follows_subject;

        let mut serializers = flags.parts.each_ref().map(|part| part.serializer);
        let without_schemas = serializers.iter().any(Option::is_some).then(|| Schemas {
            serializers,
            ..Schemas::default()
        });

        let is_json = flags.input == Some(InputFormat::Json);
        // If nothing asks for a schema, only a detected local registry can supply one.
        let is_implicit = format.is_none() && has_flags == [false; 2] && !has_registry_flag;
        let registry = if is_implicit {
            if !may_detect_registry(flags, properties) {
                return Ok(without_schemas);
            }
            let Some(local) = find_local_registry(session, connection)? else {
                return Ok(without_schemas);
            };
            Some(local)
        } else {
            let registry_properties = schema_options::take_registry_properties(properties);
            find_registry(
                session,
                connection,
                flags,
                &registry_properties,
                follows_subject,
            )?
        };
        if follows_subject && registry.is_none() {
            let advice = "name a quickstart as in --generate users, a schema file, --sample FILE \
                          or --schema-registry URL";
            return Err(Usage(format!("--generate needs a source; {advice}")).into());
        }
        let registry = registry.map(|registry| registry.ignoring_rules(flags.ignores_rules));

        // If no schema was requested, work on a copy without the schema properties. They stay in
        // the caller's map, so that they are reported as unknown.
        let mut line_properties = properties.clone();
        line_properties.retain(|key, _| key == "topic" || key == "parse.key");
        let properties = if is_implicit {
            &mut line_properties
        } else {
            properties
        };

        let common = CommonProperties::take(flags, properties)?;
        let normalize = take_boolean(properties, "normalize.schemas")?.unwrap_or(false);

        if let Some(class) = properties.remove("key.serializer") {
            serializers[0].get_or_insert(Serializer::parse("key.serializer", &class)?);
        }

        let parses_keys = properties
            .get("parse.key")
            .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
        let sends_tombstones = flags.sends_tombstones;
        // Whether the key and the value need a schema even without a flag of their own.
        let is_needed = [
            format.is_some() && parses_keys,
            !sends_tombstones && (format.is_some() || !has_flags[0]),
        ];

        let mut choices = [None, None];
        for (index, part) in PARTS.into_iter().enumerate() {
            let is_serialized = serializers[index].is_some();
            if is_serialized && has_flags[index] {
                let message = format!(
                    "the {}s have both a serializer and a schema; remove one of them",
                    part.name()
                );
                return Err(Usage(message).into());
            }

            let is_wanted = has_flags[index] || (is_needed[index] && !is_serialized);
            let choice = match model {
                // With an explicit registry, register the schema as if it came from --value-schema.
                Some(GeneratorSource::Schema(schema))
                    if part == Part::Value && is_wanted && !has_flags[index] && !is_implicit =>
                {
                    let id_mode = SchemaIdMode::Published(PublishMode::Register);
                    Some(SchemaChoice::new(
                        Source::Model(schema.clone()),
                        id_mode,
                        common,
                    ))
                }
                _ => choose_schema(
                    &flags.parts[index],
                    properties,
                    part,
                    common,
                    registry.is_some(),
                    is_wanted,
                )?,
            };
            choices[index] = choice
                .filter(|_| !is_serialized)
                .map(|choice| SchemaChoice {
                    is_optional: is_implicit,
                    ..choice
                });
        }

        // Keys without a schema of their own use the topic's key subject, if it exists.
        let has_keys =
            parses_keys || sends_tombstones || is_json || flags.has_fixed_key || flags.reads_keys;
        let seeks_key_schema = (has_keys || model.is_some())
            && registry.is_some()
            && serializers[0].is_none()
            && !flags.has_plain_keys;
        if choices[0].is_none() && seeks_key_schema {
            choices[0] = key_subject_choice(session, properties, choices[1].as_ref(), common);
        }

        // The generator and the CSV reader write plain JSON, also in Confluent's tools.
        let is_plain_json = model.is_some() || flags.input == Some(InputFormat::Csv);
        for choice in choices.iter_mut().flatten() {
            choice.codec.plain_json |= is_plain_json;
        }
        schema_options::refuse_unsupported(properties)?;

        if choices[1].is_none()
            && serializers[1].is_none()
            && !sends_tombstones
            && has_registry_flag
            && !session.quiet()
        {
            session.warn(
                "only the keys have a schema, so the values are sent as they are; set their schema \
                 with --value-subject",
            );
        }

        let is_text = format.is_none() && (!is_json || flags.has_fixed_key);
        let has_typed_keys =
            is_text || choices[0].as_ref().is_some_and(|choice| choice.is_optional);
        let only_warns = is_implicit && !flags.encodes_by_local_registry;
        Ok(Some(Schemas {
            choices,
            serializers,
            format,
            registry,
            folders: flags.folders.clone(),
            normalize,
            has_typed_keys,
            only_warns,
        }))
    }
}

/// Returns whether a local registry may supply schemas that no flag has asked for.
fn may_detect_registry(flags: &SchemaFlags<'_>, properties: &Properties) -> bool {
    // Exported records already have their final bytes, so do not look for a schema.
    flags.seeks_local_registry
        && flags.input != Some(InputFormat::Json)
        && flags.has_topic
        && !properties.keys().any(|key| is_registry_property(key))
}

/// Chooses the schema of the topic's key subject, or warns that there is no topic to name one.
fn key_subject_choice(
    session: &mut Session,
    properties: &Properties,
    value_choice: Option<&SchemaChoice>,
    common: CommonProperties,
) -> Option<SchemaChoice> {
    let Some(topic) = properties.get("topic") else {
        if !session.quiet() {
            session.warn(
                "without --topic, keys are sent as they are; set their schema with --key-subject",
            );
        }
        return None;
    };
    Some(SchemaChoice::from_key_subject(topic, value_choice, common))
}

impl SchemaChoice {
    /// Returns a choice with the topic's subject and the default settings.
    fn new(source: Source, id_mode: SchemaIdMode, common: CommonProperties) -> SchemaChoice {
        SchemaChoice {
            source,
            id_mode,
            subject: None,
            strategy: SubjectNameStrategy::TopicName,
            references: Vec::new(),
            id_location: IdLocation::Prefix,
            codec: CodecOptions {
                plain_json: common.format.is_none(),
                validate: common.validates,
                ..CodecOptions::default()
            },
            is_optional: false,
        }
    }

    /// Selects the `TOPIC-key` subject, in the same schema context as the value subject.
    fn from_key_subject(
        topic: &str,
        values: Option<&SchemaChoice>,
        common: CommonProperties,
    ) -> SchemaChoice {
        let value_subject = values
            .and_then(|values| values.subject.as_deref())
            .unwrap_or_default();
        SchemaChoice {
            subject: Some(qualify_reference(value_subject, &format!("{topic}-key"))),
            is_optional: true,
            ..SchemaChoice::new(
                Source::Version(Version::Latest),
                SchemaIdMode::AsFound,
                common,
            )
        }
    }
}

/// Returns the schema registry to use when a schema was requested.
fn find_registry(
    session: &mut Session,
    connection: &Connection,
    flags: &SchemaFlags<'_>,
    properties: &Properties,
    follows_subject: bool,
) -> anyhow::Result<Option<Registry>> {
    if flags.is_bare {
        return Ok(None);
    }
    let named = schema_options::registry(session, connection, properties, flags.format.is_some())?;

    // In a script, auto-detect a registry only if a flag requires one (schema files do not): the
    // output must not depend on whether a registry happens to be running.
    let needs_registry = |part: &PartFlags<'_>| {
        part.subject.is_some() || (part.file.is_none() && part.names_schema())
    };
    let may_detect = flags.seeks_local_registry
        || follows_subject
        || !flags.registers
        || flags.parts.iter().any(needs_registry);
    let has_registry_properties = properties.keys().any(|key| key != RULES_DISABLED);
    if named.is_some() || !may_detect || has_registry_properties {
        return Ok(named);
    }

    let ignores_rules = take_boolean(&mut properties.clone(), RULES_DISABLED)?.unwrap_or(false);
    Ok(find_local_registry(session, connection)?.map(|local| local.ignoring_rules(ignores_rules)))
}

fn find_local_registry(
    session: &mut Session,
    connection: &Connection,
) -> anyhow::Result<Option<Registry>> {
    Ok(runtime()?.block_on(local_registry::find(session, connection)))
}

/// Selects the key or value schema. Flags take precedence over properties.
fn choose_schema(
    flags: &PartFlags<'_>,
    properties: &mut Properties,
    part: Part,
    common: CommonProperties,
    has_registry: bool,
    is_needed: bool,
) -> Result<Option<SchemaChoice>, Usage> {
    let name = part.name();

    // Remove every property, also one that a flag overrides, or it would be reported as unknown.
    let mut take = |key: &str| properties.remove(&format!("{name}.{key}"));
    let by_id = take("schema.id")
        .map(|id| number(&format!("{name}.schema.id"), &id).map(Source::Id))
        .transpose()?;
    let by_text = take("schema").map(|text| Source::Text(common.format.unwrap_or_default(), text));
    let by_property = by_id.or(by_text).or(take("schema.file").map(Source::File));
    let message = flags
        .message
        .map(str::to_owned)
        .or(take("schema.full.name").map(|text| text.trim().to_owned()));
    let references = take("refs")
        .map(|text| parse_references(name, &text))
        .transpose()?
        .unwrap_or_default();

    let unsupported =
        |key: &str, class: &str| Usage(format!("{name}.{key}: {class} is not supported"));
    let strategy = match take("subject.name.strategy") {
        Some(class) => {
            strategy_of_class(&class).ok_or_else(|| unsupported("subject.name.strategy", &class))?
        }
        None => SubjectNameStrategy::TopicName,
    };
    let id_location = match take("schema.id.serializer").as_deref().map(str::trim) {
        None | Some("io.confluent.kafka.serializers.schema.id.PrefixSchemaIdSerializer") => {
            IdLocation::Prefix
        }
        Some("io.confluent.kafka.serializers.schema.id.HeaderSchemaIdSerializer") => {
            IdLocation::Header(part)
        }
        Some(class) => return Err(unsupported("schema.id.serializer", class)),
    };

    let subject = flags.subject.map(str::to_owned);
    let PartFlags { id, version, .. } = *flags;

    // As in Confluent, auto-registration overrides `use.schema.id` and the latest version.
    let local_id_mode = match common.used_id {
        _ if !has_registry && subject.is_none() && common.registers => SchemaIdMode::Bare,
        _ if common.registers => SchemaIdMode::Published(PublishMode::Register),
        Some(id) => SchemaIdMode::Id(id),
        None if common.uses_latest => SchemaIdMode::Latest,
        None => SchemaIdMode::Published(PublishMode::LookUp),
    };

    let (source, id_mode) = match (flags.file, id, by_property) {
        (Some(path), id, _) => (
            Source::File(path.to_owned()),
            id.map_or(local_id_mode, SchemaIdMode::Id),
        ),
        (None, Some(id), _) => (Source::Id(id), SchemaIdMode::AsFound),
        (None, None, Some(source)) if version.is_none() => (source, local_id_mode),
        _ if !is_needed => return Ok(None),
        _ => match common.used_id {
            Some(id) => (Source::Id(id), SchemaIdMode::AsFound),
            None if common.format.is_none()
                || common.uses_latest
                || subject.is_some()
                || version.is_some() =>
            {
                let version = version.unwrap_or(Version::Latest);
                (Source::Version(version), SchemaIdMode::AsFound)
            }
            None => {
                let or = if part == Part::Key {
                    ", or key.serializer"
                } else {
                    ""
                };
                return Err(Usage(format!(
                    "the {name} schema is missing; set {name}.schema, {name}.schema.id or \
                     {name}.schema.file{or}"
                )));
            }
        },
    };

    // `use.schema.id` replaces the given schema, which need only be compatible with it.
    let (source, id_mode) = match id_mode {
        SchemaIdMode::Id(used) if id.is_none() => (Source::Id(used), SchemaIdMode::AsFound),
        _ => (source, id_mode),
    };

    let mut choice = SchemaChoice {
        subject,
        strategy,
        references,
        id_location,
        ..SchemaChoice::new(source, id_mode, common)
    };
    choice.codec.message = message;
    Ok(Some(choice))
}

pub(super) fn number(name: &str, text: &str) -> Result<i32, Usage> {
    text.trim()
        .parse()
        .ok()
        .filter(|number| *number >= 0)
        .ok_or_else(|| Usage(format!("{name} takes a number from 0, not '{text}'")))
}

fn parse_references(part: &str, text: &str) -> Result<Vec<Reference>, Usage> {
    let list: Option<Vec<serde_json::Value>> = serde_json::from_str(text).ok();
    list.and_then(|list| list.iter().map(Reference::from_exact_json).collect())
        .ok_or_else(|| {
            Usage(format!(
                "{part}.refs takes a list as in \
                 [{{\"name\":\"a\",\"subject\":\"a\",\"version\":1}}]"
            ))
        })
}
