//! Schema flags, Confluent class names and properties shared by the console tools.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::{Arg, ValueHint};
use ottla_cli::args::{Connection, file, value};
use ottla_cli::exit::Usage;
use ottla_cli::schema_registry::{self, is_registry_property};
use ottla_cli::session::Session;
use ottla_schema::SchemaType;
use ottla_serdes_core::{LocalSchema, Part, References, Registry, URL, load_schema};

pub(crate) type Properties = BTreeMap<String, String>;

/// The index order of all `[key, value]` arrays.
pub(crate) const PARTS: [Part; 2] = [Part::Key, Part::Value];

/// The default schema registry URL of Confluent's tools.
const DEFAULT_REGISTRY_URL: &str = "http://localhost:8081";

/// The prefixes of the properties of Confluent's serializers that these tools do not implement.
const UNSUPPORTED: &[&str] = &[
    "avro.",
    "context.name.strategy",
    "derive.type",
    "json.",
    "key.metadata",
    "key.rule.set",
    "key.schema.id.deserializer",
    "latest.cache.",
    "propagate.schema.tags",
    "reference.",
    "rule.",
    "schema.format",
    "schema.reflection",
    "skip.known.types",
    "specific.",
    "subject.name.strategy.",
    "type.property",
    "use.latest.",
    "use.schema.",
    "validation.",
    "value.metadata",
    "value.rule.set",
    "value.schema.id.deserializer",
    "wrapper.for.",
    "optional.for.",
];

/// Defines the flags that name local schema files.
pub(crate) fn file_args() -> [Arg; 5] {
    [
        file("value-schema", "Value schema (.avsc, .proto or .json)"),
        file("key-schema", "Key schema (.avsc, .proto or .json)"),
        value(
            "value-message",
            "NAME",
            "Protobuf message type for values [default: the first]",
        ),
        value("key-message", "NAME", "Protobuf message type for keys"),
        value(
            "schema-path",
            "DIR",
            "Directory to search for schema imports. May be repeated",
        )
        .value_hint(ValueHint::DirPath),
    ]
}

pub(crate) fn flag_name(part: Part, name: &str) -> String {
    format!("{}-{name}", part.name())
}

/// Loads a schema file with the files that it imports.
pub(crate) fn load(
    path: &str,
    schema_type: Option<SchemaType>,
    folders: &[PathBuf],
    references: References,
) -> anyhow::Result<LocalSchema> {
    let loaded = load_schema(Path::new(path), schema_type, folders, references);
    Ok(loaded.map_err(|error| error.with_include_flag("--schema-path"))?)
}

/// Returns the values of `--schema-path`. `has_file` says whether a flag names a schema file.
pub(crate) fn search_paths(folders: &[&str], has_file: bool) -> Result<Vec<PathBuf>, Usage> {
    if !folders.is_empty() && !has_file {
        return Err(Usage::new(
            "--schema-path needs --value-schema FILE or --key-schema FILE",
        ));
    }
    Ok(folders.iter().map(PathBuf::from).collect())
}

/// Returns the schema type of a Confluent class. `role` is `Formatter` or `Reader`.
pub(crate) fn format_of_class(class: &str, role: &str) -> Option<SchemaType> {
    match class
        .trim_start_matches("io.confluent.kafka.formatter.")
        .strip_suffix(role)?
    {
        "AvroMessage" => Some(SchemaType::Avro),
        "protobuf.ProtobufMessage" | "ProtobufMessage" => Some(SchemaType::Protobuf),
        "json.JsonSchemaMessage" | "JsonSchemaMessage" => Some(SchemaType::Json),
        _ => None,
    }
}

/// Removes and returns the schema registry client properties.
pub(crate) fn take_registry_properties(properties: &mut Properties) -> Properties {
    let mut taken = Properties::new();
    properties.retain(|key, value| {
        let is_taken = is_registry_property(key) || key.starts_with("config.providers");
        if is_taken {
            taken.insert(key.clone(), value.clone());
        }
        !is_taken
    });
    taken
}

pub(crate) fn take_boolean(properties: &mut Properties, key: &str) -> Result<Option<bool>, Usage> {
    let Some(text) = properties.remove(key) else {
        return Ok(None);
    };
    text.trim()
        .to_ascii_lowercase()
        .parse()
        .map(Some)
        .map_err(|_| Usage(format!("{key} takes true or false, not '{text}'")))
}

/// Rejects leftover Confluent properties, unless they only disable an unsupported feature.
pub(crate) fn refuse_unsupported(properties: &mut Properties) -> Result<(), Usage> {
    let is_unsupported = |key: &str| {
        UNSUPPORTED
            .iter()
            .any(|beginning| key.starts_with(beginning))
    };
    properties.retain(|key, value| {
        !(is_unsupported(key)
            && key != "skip.known.types"
            && value.trim().eq_ignore_ascii_case("false"))
    });
    match properties.keys().find(|key| is_unsupported(key)) {
        Some(key) => Err(Usage(format!(
            "the property {key} is not supported; remove it"
        ))),
        None => Ok(()),
    }
}

/// Returns the configured schema registry. Confluent's tools fall back to a default URL.
pub(crate) fn registry(
    session: &mut Session,
    connection: &Connection,
    own: &Properties,
    is_confluents: bool,
) -> anyhow::Result<Option<Registry>> {
    let found = schema_registry::find(session, connection, own)?;
    if found.is_some() || !is_confluents {
        return Ok(found);
    }
    let mut own = own.clone();
    own.entry(URL.to_owned())
        .or_insert_with(|| DEFAULT_REGISTRY_URL.to_owned());
    schema_registry::find(session, connection, &own)
}
