//! Redeclares a server's sources locally, so that a query can read their topics.

use std::collections::BTreeMap;

use ottla_java::json::Json;
use ottla_sql::{Properties, Source};
use ottla_sql_language::ast::{CreateSource, SourceKind, Statement, TableElement};
use ottla_sql_language::lexer::{TokenKind, tokens};
use ottla_sql_language::{
    Column, Name, Namespace, NoTypes, SqlType, literal_text, parse_statement, quoted,
};

use crate::topics::Topics;

/// The properties of a derived source that DESCRIBE does not show.
const PROPERTIES_NOT_IN_DESCRIBE: [&str; 6] = [
    "WRAP_SINGLE_VALUE",
    "KEY_SCHEMA_ID",
    "VALUE_SCHEMA_ID",
    "KEY_SCHEMA_FULL_NAME",
    "VALUE_SCHEMA_FULL_NAME",
    "TIMESTAMP_FORMAT",
];

/// Formats whose inherited delimiter or NULL encoding cannot be recovered from a schema.
const FORMATS_WITH_OPTIONS: [&str; 2] = ["DELIMITED", "PROTOBUF_NOSR"];

/// Topic settings, which do not affect decoding and may be stale.
const TOPIC_SETTINGS: [&str; 4] = ["CLEANUP_POLICY", "PARTITIONS", "REPLICAS", "RETENTION_MS"];

/// Declares the `names` found in the server's `descriptions`. Returns true only if all are certain
/// to be decoded the same way as on the server.
pub(crate) async fn declare(
    topics: &mut Topics,
    names: &[Name],
    descriptions: &[Json<'_>],
) -> bool {
    for description in descriptions {
        let name = text(&description["name"]);
        if !names.iter().any(|named| named.eq_ignore_ascii_case(&name)) {
            continue;
        }

        // A name that matches only in another letter case is not certain.
        let Some(statement) =
            declaration(description).filter(|_| names.iter().any(|named| **named == name))
        else {
            return false;
        };

        let Ok(parsed) = topics.engine().parse(&statement) else {
            return false;
        };

        // The server's defaults may differ from ours, and ALTER may have added columns.
        if topics
            .declare(&parsed, &statement, &Properties::new())
            .await
            .is_err()
            || !topics
                .engine()
                .source(&name)
                .is_some_and(|own| matches_description(own, description))
        {
            return false;
        }
    }

    true
}

/// Compares a statement with the one that the server has stored, to which it has added the formats,
/// the cleanup policy and the columns of registered schemas.
pub(crate) fn is_declared_by(description: &Json<'_>, own: &CreateSource) -> bool {
    let Ok(Statement::CreateSource(stored)) =
        parse_statement(&text(&description["statement"]), &NoTypes)
    else {
        return false;
    };

    let has_columns = |(is_key, format): (bool, &str)| {
        let of_part = |create: &CreateSource| {
            let columns = create.elements.iter().map(TableElement::to_column);
            Vec::from_iter(columns.filter(|column| (column.namespace == Namespace::Key) == is_key))
        };
        let has_schema = matches!(
            &*text(&description[format]),
            "AVRO" | "JSON_SR" | "PROTOBUF"
        );
        of_part(own) == of_part(&stored) || has_schema && of_part(own).is_empty()
    };

    (&own.name, own.kind, own.is_source) == (&stored.name, stored.kind, stored.is_source)
        && settings(own) == settings(&stored)
        && [(true, "keyFormat"), (false, "valueFormat")]
            .into_iter()
            .all(has_columns)
}

fn settings(create: &CreateSource) -> BTreeMap<&str, String> {
    let mut settings = BTreeMap::from([("KEY_FORMAT", "KAFKA".to_owned())]);
    for property in &create.properties.0 {
        let value = literal_text(&property.value);
        match &*property.name {
            "CLEANUP_POLICY" => None,
            name @ ("FORMAT" | "KEY_FORMAT" | "VALUE_FORMAT") => {
                settings.insert(name, value.to_uppercase())
            }
            name => settings.insert(name, value),
        };
    }
    settings
}

fn matches_description(own: &Source, theirs: &Json<'_>) -> bool {
    let facts = [
        own.kind.keyword(),
        &own.topic,
        own.key_format.format.name(),
        own.value_format.format.name(),
    ];
    facts == ["type", "topic", "keyFormat", "valueFormat"].map(|member| text(&theirs[member]))
        && local_columns(own) == columns(theirs)
}

/// Formats a local source's columns like [`columns`], for comparison.
fn local_columns(source: &Source) -> Vec<String> {
    let column = |column: &Column| {
        let role = match column.namespace {
            Namespace::Key if source.kind == SourceKind::Table => " PRIMARY KEY",
            Namespace::Key => " KEY",
            Namespace::Headers(_) => " HEADERS",
            Namespace::Value => "",
        };
        format!(
            "{} {}{role}",
            quoted(&column.name),
            own_type_sql(&column.sql_type)
        )
    };

    source
        .schema
        .key()
        .chain(source.schema.value())
        .chain(source.schema.headers())
        .map(column)
        .collect()
}

/// Formats a type without map key types, which DESCRIBE responses omit.
fn own_type_sql(sql_type: &SqlType) -> String {
    match sql_type {
        SqlType::Decimal { precision, scale } => format!("DECIMAL({precision}, {scale})"),
        SqlType::Array(item) => format!("ARRAY<{}>", own_type_sql(item)),
        SqlType::Map(_, value) => format!("MAP<STRING, {}>", own_type_sql(value)),
        SqlType::Struct(fields) => {
            let fields = fields
                .iter()
                .map(|field| format!("{} {}", quoted(&field.name), own_type_sql(&field.sql_type)));
            format!("STRUCT<{}>", fields.collect::<Vec<_>>().join(", "))
        }
        other => other.base_name().to_owned(),
    }
}

/// Builds a CREATE statement from a server's DESCRIBE response. `None` if that lacks details that
/// are needed to read the topic.
pub(crate) fn declaration(description: &Json<'_>) -> Option<String> {
    let statement = text(&description["statement"]);
    match parse_statement(&statement, &NoTypes).ok()? {
        Statement::CreateSource(mut create) => {
            create
                .properties
                .0
                .retain(|property| !TOPIC_SETTINGS.contains(&&*property.name));
            Some(format!(
                "{};",
                Statement::CreateSource(create)
                    .to_string()
                    .trim_end_matches(';')
            ))
        }
        Statement::CreateAsSelect(_) => {
            let [name, kind, topic, key, value] =
                ["name", "type", "topic", "keyFormat", "valueFormat"]
                    .map(|member| text(&description[member]));
            let is_undescribed = tokens(&statement)
                .filter(|token| matches!(token.kind, TokenKind::Word | TokenKind::String))
                .any(|token| {
                    PROPERTIES_NOT_IN_DESCRIBE
                        .iter()
                        .any(|property| token.unquoted().eq_ignore_ascii_case(property))
                });

            let has_times = !description["windowType"].is_null()
                || description["timestamp"]
                    .as_str()
                    .is_some_and(|column| !column.is_empty());
            let with = format!("KAFKA_TOPIC='{topic}', KEY_FORMAT='{key}', VALUE_FORMAT='{value}'");
            let has_options = [&key, &value]
                .iter()
                .any(|format| FORMATS_WITH_OPTIONS.contains(&format.as_str()));
            (!is_undescribed && !has_times && !has_options).then(|| {
                format!(
                    "CREATE {kind} {} ({}) WITH ({with});",
                    quoted(&name),
                    columns(description).join(", ")
                )
            })
        }
        _ => None,
    }
}

/// Formats a described source's columns as SQL: keys, then values, then headers.
fn columns(description: &Json<'_>) -> Vec<String> {
    let column = |field: &Json<'_>| {
        let role = match field["type"].as_str() {
            Some("KEY") if description["type"].as_str() == Some("TABLE") => " PRIMARY KEY",
            Some("KEY") => " KEY",
            Some("HEADER") => " HEADERS",
            _ => "",
        };
        format!("{}{role}", field_sql(field))
    };
    let mut fields: Vec<&Json<'_>> = items(&description["fields"]).iter().collect();
    fields.sort_by_key(|field| {
        (
            field["type"].as_str() != Some("KEY"),
            field["type"].as_str() == Some("HEADER"),
        )
    });
    fields.into_iter().map(column).collect()
}

fn field_sql(field: &Json<'_>) -> String {
    format!(
        "{} {}",
        quoted(&text(&field["name"])),
        type_sql(&field["schema"])
    )
}

fn type_sql(schema: &Json<'_>) -> String {
    match schema["type"].as_str().unwrap_or_default() {
        "DECIMAL" => format!(
            "DECIMAL({}, {})",
            text(&schema["parameters"]["precision"]),
            text(&schema["parameters"]["scale"])
        ),
        "ARRAY" => format!("ARRAY<{}>", type_sql(&schema["memberSchema"])),
        "MAP" => format!("MAP<STRING, {}>", type_sql(&schema["memberSchema"])),
        "STRUCT" => format!(
            "STRUCT<{}>",
            items(&schema["fields"])
                .iter()
                .map(field_sql)
                .collect::<Vec<_>>()
                .join(", ")
        ),
        other => other.to_owned(),
    }
}

pub(crate) fn items<'a, 'j>(value: &'a Json<'j>) -> &'a [Json<'j>] {
    if let Json::Array(items) = value {
        items
    } else {
        &[]
    }
}

/// Returns a string or number as plain text, and null as an empty string.
pub(crate) fn text(value: &Json<'_>) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => text.to_string(),
        other => other.to_string(),
    }
}
