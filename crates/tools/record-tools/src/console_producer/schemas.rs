//! Chooses the console producer's key and value schemas from its flags and reader properties.
//!
//! Invariant: `ottla produce` encodes the keys and values whose subject exists, however the
//! registry was named. Kafka's tool sends lines unchanged until a flag names a schema or registry.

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
    SubjectNameStrategy, Version, strategy_of_class,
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
    pub(super) has_fixed_key: bool,
    /// Whether a template or a key field takes keys from the input.
    pub(super) reads_keys: bool,
    /// Whether the topic's subjects apply without a flag, and a local registry is looked for.
    pub(super) follows_subjects: bool,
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
    /// Whether it is loaded only for an imported record that is decoded, or written as JSON.
    pub(super) is_on_demand: bool,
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
    /// Whether the key and the value of an import may be stored bytes although they have a schema.
    pub(super) accepts_bytes: [bool; 2],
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
        let is_implicit = format.is_none() && has_flags == [false; 2] && !has_registry_flag;
        if is_implicit && !flags.follows_subjects {
            return Ok(without_schemas);
        }

        let registry_properties = schema_options::take_registry_properties(properties);
        let registry = find_registry(session, connection, flags, &registry_properties)?;
        if is_implicit && registry.is_none() {
            return Ok(without_schemas);
        }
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

        // Keys and values without a schema of their own use the topic's subject, if it exists.
        let has_keys =
            parses_keys || sends_tombstones || is_json || flags.has_fixed_key || flags.reads_keys;
        let is_encodable = [
            (has_keys || model.is_some()) && !flags.has_plain_keys,
            !sends_tombstones,
        ];
        let topic = properties.get("topic").map(String::as_str);
        for (index, part) in PARTS.into_iter().enumerate() {
            if choices[index].is_none()
                && is_encodable[index]
                && serializers[index].is_none()
                && registry.is_some()
            {
                let other = choices[1 - index].as_ref();
                choices[index] = Some(SchemaChoice::of_topic(topic, part, other, common));
            }
        }

        // Exported records have their final bytes, unless they are marked as decoded. A key that a
        // flag gives is text.
        for (choice, is_typed) in choices.iter_mut().zip([flags.has_fixed_key, false]) {
            if let Some(choice) = choice.as_mut().filter(|choice| choice.is_optional) {
                choice.is_on_demand = is_json && !is_typed && (is_implicit || topic.is_none());
            }
        }

        // The generator and the CSV reader write plain JSON, also in Confluent's tools.
        let is_plain_json = model.is_some() || flags.input == Some(InputFormat::Csv);
        for choice in choices.iter_mut().flatten() {
            choice.codec.plain_json |= is_plain_json;
        }
        schema_options::refuse_unsupported(properties)?;

        let is_text = format.is_none() && (!is_json || flags.has_fixed_key);
        let has_typed_keys =
            is_text || choices[0].as_ref().is_some_and(|choice| choice.is_optional);
        Ok(Some(Schemas {
            choices,
            serializers,
            format,
            registry,
            folders: flags.folders.clone(),
            normalize,
            has_typed_keys,
            accepts_bytes: has_flags.map(|is_named| !is_named && format.is_none()),
        }))
    }

    /// Returns whether no flag asks for a conversion, so that only the topic's subjects can.
    pub(super) fn is_implied(&self) -> bool {
        let mut choices = self.choices.iter().flatten();
        choices.all(|choice| choice.is_optional) && self.serializers.iter().all(Option::is_none)
    }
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
            is_on_demand: false,
        }
    }

    /// Selects `TOPIC-key` or `TOPIC-value`, in the same schema context as the `other` subject.
    fn of_topic(
        topic: Option<&str>,
        part: Part,
        other: Option<&SchemaChoice>,
        common: CommonProperties,
    ) -> SchemaChoice {
        let other_subject = other
            .and_then(|other| other.subject.as_deref())
            .unwrap_or_default();
        let subject = |topic| qualify_reference(other_subject, &format!("{topic}-{}", part.name()));
        SchemaChoice {
            subject: topic.map(subject),
            is_optional: true,
            ..SchemaChoice::new(
                Source::Version(Version::Latest),
                SchemaIdMode::AsFound,
                common,
            )
        }
    }
}

/// Returns the registry that is named anywhere, or else for `ottla produce` the local one.
fn find_registry(
    session: &mut Session,
    connection: &Connection,
    flags: &SchemaFlags<'_>,
    properties: &Properties,
) -> anyhow::Result<Option<Registry>> {
    if flags.is_bare {
        return Ok(None);
    }

    let named = schema_options::registry(session, connection, properties, flags.format.is_some())?;
    let has_registry_properties = properties.keys().any(|key| key != RULES_DISABLED);
    if named.is_some() || !flags.follows_subjects || has_registry_properties {
        return Ok(named);
    }

    let ignores_rules = take_boolean(&mut properties.clone(), RULES_DISABLED)?.unwrap_or(false);
    let local = runtime()?.block_on(local_registry::find(session, connection));
    Ok(local.map(|local| local.ignoring_rules(ignores_rules)))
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
