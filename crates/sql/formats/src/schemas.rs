//! Converts between SQL columns and registered schemas.

use ottla_schema::SchemaType;
use ottla_schema::protobuf::outline::top_level_names;
use ottla_serdes_core::{Part, SchemaId, SchemaText};
use ottla_sql_language::{Column, Field, Namespace, SqlError, SqlResult, SqlType};

use crate::format::{Format, FormatSpec, property};
use crate::layout::format_columns;
use crate::registered::{SchemaCodec, generate_schema, message_name, options_of, sql_type};
use crate::registry::{SchemaRegistry, StoredSchema, subject};

/// Returns the schema that ksqlDB registers for these columns, or `None` if the format uses no
/// registry. A schema id in `spec` is ignored.
pub fn schema_of(spec: &FormatSpec, columns: &[Column]) -> SqlResult<Option<SchemaText>> {
    spec.format
        .uses_registry()
        .then(|| generate_schema(spec, columns))
        .transpose()
}

/// The columns of a registered schema.
#[derive(Clone, Debug)]
pub struct InferredColumns {
    pub columns: Vec<Column>,
    pub stored: StoredSchema,
    /// The full name of the Avro record or first Protobuf message, or the JSON Schema title.
    pub name: Option<String>,
    /// The full names of all top-level definitions.
    pub names: Vec<String>,
}

impl InferredColumns {
    /// Rejects a schema with multiple messages. Called when the statement does not select one.
    pub fn require_one_definition(&self, part: Part) -> SqlResult<()> {
        if self.names.len() < 2 {
            return Ok(());
        }
        let names: String = self
            .names
            .iter()
            .map(|name| format!("- {name}\n"))
            .collect();
        Err(SqlError::new(format!(
            "{} schema has multiple schema definitions. \n\n{names}\nPlease specify a schema full \
             name in the WITH clause using {}_SCHEMA_FULL_NAME",
            capitalized(part),
            part.name().to_uppercase()
        )))
    }
}

fn capitalized(part: Part) -> &'static str {
    if part == Part::Key { "Key" } else { "Value" }
}

/// Infers columns from the schema id in `spec`, or else from the topic's latest schema. Name case
/// is preserved only with an id. An unwrapped key becomes ROWKEY, and an unwrapped value ROWVAL.
/// Keys are always unwrapped if the format allows it, regardless of `spec`.
pub fn infer(
    registry: &dyn SchemaRegistry,
    topic: Option<&str>,
    part: Part,
    spec: &FormatSpec,
) -> SqlResult<InferredColumns> {
    spec.validate_properties()?;
    let id = spec.schema_id();
    let subject = topic.map(|topic| subject(topic, part));
    let source = [
        topic.map(|topic| format!("topic: {topic}")),
        id.map(|id| format!("schema id: {id}")),
    ];
    let source = source.into_iter().flatten().collect::<Vec<_>>().join(", ");
    let expected = spec.format.schema_type();
    let expected = expected.ok_or_else(|| {
        SqlError::new(format!(
            "{} does not implement Schema Registry support",
            spec.format
        ))
    })?;

    let found = match (id, &subject) {
        (Some(id), _) => registry.schema(SchemaId::Id(id), subject.as_deref()),
        (None, Some(subject)) => registry.latest(subject),
        (None, None) => Ok(None),
    };
    let failed = |error| {
        SqlError::new(format!(
            "Schema registry fetch for topic {} request failed for {source}: {error}",
            part.name()
        ))
    };
    let stored = found
        .map_err(failed)?
        .ok_or_else(|| not_found(topic, id, part))?;
    let actual = stored.schema.schema_type;

    if actual != expected {
        return Err(SqlError::new(format!(
            "{} schema is not in the expected format. You may want to set {}_FORMAT to \
             '{actual}'.\n{source}\n\
             expected format: {expected}\nactual format from Schema Registry: {actual}",
            capitalized(part),
            part.name().to_uppercase()
        )));
    }

    let spec = if part == Part::Key {
        spec.clone().with_wrapping(spec.format.key_wrapping(1))
    } else {
        spec.clone()
    };

    let unusable = |reason: &dyn std::fmt::Display| {
        SqlError::new(format!(
            "Unable to verify if the {} schema for {source} is compatible with ksqlDB.\nReason: \
             {reason}\n\nSchema:{}",
            part.name(),
            stored.schema.text
        ))
    };

    let columns =
        columns_of(&stored, part, &spec, id.is_some()).map_err(|error| unusable(&error))?;
    if part == Part::Key && columns.len() > 1 {
        return Err(SqlError::new(format!(
            "The key schema for {source} contains multiple columns, which is not supported by \
             ksqlDB at this time.\nSchema:{}",
            stored.schema.text
        )));
    }

    let parsed = stored.parse().map_err(|error| unusable(&error))?;
    let names = if actual == SchemaType::Protobuf {
        top_level_names(&*parsed)
    } else {
        Vec::from_iter(parsed.name())
    };
    Ok(InferredColumns {
        columns,
        name: parsed.name(),
        names,
        stored,
    })
}

fn not_found(topic: Option<&str>, id: Option<i32>, part: Part) -> SqlError {
    let kind = part.name();
    let id_line = id
        .map(|id| format!("Schema Id: {id}\n"))
        .unwrap_or_default();
    let opening = match topic {
        Some(topic) => format!(
            "Schema for message {kind}s on topic '{topic}' does not exist in the Schema \
             Registry.\nSubject: {}\n{id_line}\
             Possible causes include:\n- The topic itself does not exist\n\t-> Use SHOW TOPICS; to \
             check\n\
             - Messages on the topic are not serialized using a format Schema Registry supports\n\
             \t-> Use PRINT '{topic}' FROM BEGINNING; to verify\n",
            subject(topic, part)
        ),
        None => format!(
            "Schema for message {kind}s on schema id'{} does not exist in the Schema \
             Registry.\n{id_line}Possible causes include:\n",
            id.unwrap_or_default()
        ),
    };

    SqlError::new(
        opening + "- The schema is registered on a different instance of the Schema Registry",
    )
}

fn columns_of(
    stored: &StoredSchema,
    part: Part,
    spec: &FormatSpec,
    keeps_case: bool,
) -> SqlResult<Vec<Column>> {
    let physical = SchemaCodec::from_message_name(stored, message_name(spec), options_of(spec))
        .map_err(|error| SqlError::new(error.message))?;
    let schema = physical
        .schema()
        .ok_or_else(|| SqlError::new("the schema allows values of every type"))?;
    let root = sql_type(schema, keeps_case)?
        .ok_or_else(|| SqlError::new("Unsupported type at root of schema"))?;

    let fields = match root {
        bare if spec.is_unwrapped() => vec![Field::new(
            if part == Part::Key {
                "ROWKEY"
            } else {
                "ROWVAL"
            },
            bare,
        )],
        SqlType::Struct(fields) if fields.is_empty() => {
            return Err(SqlError::new(
                "Schema does not include any columns with types that ksqlDB supports.",
            ));
        }
        SqlType::Struct(fields) => fields.to_vec(),
        _ if part == Part::Key => return Err(SqlError::new("Key schemas are always unwrapped.")),
        _ => {
            return Err(SqlError::new(
                "Schema returned from schema registry is anonymous type. To use this schema with \
                 ksqlDB, set 'WRAP_SINGLE_VALUE=false' in the WITH clause properties.",
            ));
        }
    };

    let namespace = if part == Part::Key {
        Namespace::Key
    } else {
        Namespace::Value
    };

    Ok(fields
        .into_iter()
        .map(|field| Column {
            name: field.name,
            sql_type: field.sql_type,
            namespace: namespace.clone(),
        })
        .collect())
}

/// Pins `spec` to the schema id that `INSERT … VALUES` must use. With a different id, a key would
/// serialize differently from equal keys already in the topic.
pub(crate) fn spec_for_insert(
    registry: &dyn SchemaRegistry,
    topic: &str,
    source: &str,
    part: Part,
    spec: &FormatSpec,
    columns: &[Column],
) -> SqlResult<FormatSpec> {
    // Of values, only Protobuf without a stated id is pinned.
    if part == Part::Value && (spec.format != Format::Protobuf || spec.schema_id().is_some()) {
        return Ok(spec.clone());
    }

    let subject = subject(topic, part);
    let latest = registry.latest(&subject).map_err(|error| {
        SqlError::new(format!(
            "Could not get latest schema for subject {subject}: {error}"
        ))
    })?;

    let latest = match (latest, part) {
        (Some(latest), _) => latest,
        (None, Part::Value) => return Ok(spec.clone()),
        (None, Part::Key) => {
            return Err(SqlError::new(format!(
                "Failed to fetch key schema ({subject}). Please check if schema exists in Schema \
                 Registry and/or check connection with Schema Registry."
            )));
        }
    };

    if part == Part::Key {
        let own = StoredSchema {
            id: 0,
            schema: generate_schema(spec, columns)?,
            dependencies: Vec::new(),
        };
        let mut existing = columns_of(&latest, part, spec, false)?;

        if existing != columns_of(&own, part, spec, false)? {
            // Only for the message, which then shows these columns without KEY.
            existing
                .iter_mut()
                .for_each(|column| column.namespace = Namespace::Value);
            return Err(SqlError::new(format!(
                "Cannot INSERT VALUES into data source `{source}`. ksqlDB generated schema would \
                 overwrite existing key schema.\n\t\
                 Existing Schema: {}\n\tksqlDB Generated: {}",
                format_columns(&existing),
                format_columns(columns)
            )));
        }
    }

    Ok(spec.clone().with(
        property::SCHEMA_ID,
        spec.schema_id().unwrap_or(latest.id).to_string(),
    ))
}
