//! Declares a server's streams and tables for the topics, so that they can answer a query which
//! that server refuses.

use ottla_sql::Properties;
use ottla_sql_language::ast::Statement;
use ottla_sql_language::lexer::{TokenKind, tokens};
use ottla_sql_language::{Name, NoTypes, parse_statement, quoted};
use serde_json::Value;

use crate::direct::Direct;
use crate::entities::{items, text};

/// What a derived source may have in its statement or inherit, although its description does not show it.
const UNDESCRIBED: [&str; 6] =
    ["WRAP_SINGLE_VALUE", "KEY_SCHEMA_ID", "VALUE_SCHEMA_ID", "KEY_SCHEMA_FULL_NAME", "VALUE_SCHEMA_FULL_NAME", "TIMESTAMP_FORMAT"];

/// These say nothing about the records, and the topic may differ from them by now.
const OF_THE_TOPIC: [&str; 4] = ["CLEANUP_POLICY", "PARTITIONS", "REPLICAS", "RETENTION_MS"];

/// Declares each of the `names` that is among the server's `descriptions`. Returns false unless it
/// is certain that all are then read as the server reads them.
pub(crate) async fn declare(direct: &mut Direct, names: &[Name], descriptions: &[Value]) -> bool {
    for description in descriptions {
        let name = text(&description["name"]);
        if !names.iter().any(|named| named.eq_ignore_ascii_case(&name)) {
            continue;
        }
        let Some(statement) = declaration(description).filter(|_| names.iter().any(|named| **named == name)) else { return false };
        // The server's defaults may differ from ours, and ALTER may have added columns.
        if direct.declare(&statement, &Properties::new()).await.is_err()
            || !direct.description_of(&name).is_some_and(|own| is_alike(&own, description))
        {
            return false;
        }
    }
    true
}

fn is_alike(own: &Value, theirs: &Value) -> bool {
    ["type", "topic", "keyFormat", "valueFormat"].iter().all(|member| own[member] == theirs[member]) && columns(own) == columns(theirs)
}

pub(crate) fn declaration(description: &Value) -> Option<String> {
    let statement = text(&description["statement"]);
    match parse_statement(&statement, &NoTypes).ok()? {
        Statement::CreateSource(mut create) => {
            create.properties.0.retain(|property| !OF_THE_TOPIC.contains(&&*property.name));
            Some(format!("{};", Statement::CreateSource(create).to_string().trim_end_matches(';')))
        }
        Statement::CreateAsSelect(_) => {
            let [name, kind, topic, key, value] =
                ["name", "type", "topic", "keyFormat", "valueFormat"].map(|member| text(&description[member]));
            let is_undescribed = tokens(&statement)
                .filter(|token| matches!(token.kind, TokenKind::Word | TokenKind::String))
                .any(|token| UNDESCRIBED.iter().any(|property| token.unquoted().eq_ignore_ascii_case(property)));
            let has_times =
                !description["windowType"].is_null() || description["timestamp"].as_str().is_some_and(|column| !column.is_empty());
            let with = format!("KAFKA_TOPIC='{topic}', KEY_FORMAT='{key}', VALUE_FORMAT='{value}'");
            (!is_undescribed && !has_times && key != "DELIMITED" && value != "DELIMITED")
                .then(|| format!("CREATE {kind} {} ({}) WITH ({with});", quoted(&name), columns(description).join(", ")))
        }
        _ => None,
    }
}

fn columns(description: &Value) -> Vec<String> {
    let column = |field: &Value| {
        let role = match field["type"].as_str() {
            Some("KEY") if description["type"] == "TABLE" => " PRIMARY KEY",
            Some("KEY") => " KEY",
            Some("HEADER") => " HEADERS",
            _ => "",
        };
        format!("{}{role}", field_sql(field))
    };
    let mut fields: Vec<&Value> = items(&description["fields"]).iter().collect();
    fields.sort_by_key(|field| (field["type"] != "KEY", field["type"] == "HEADER"));
    fields.into_iter().map(column).collect()
}

fn field_sql(field: &Value) -> String {
    format!("{} {}", quoted(&text(&field["name"])), type_sql(&field["schema"]))
}

fn type_sql(schema: &Value) -> String {
    match schema["type"].as_str().unwrap_or_default() {
        "DECIMAL" => format!("DECIMAL({}, {})", text(&schema["parameters"]["precision"]), text(&schema["parameters"]["scale"])),
        "ARRAY" => format!("ARRAY<{}>", type_sql(&schema["memberSchema"])),
        "MAP" => format!("MAP<STRING, {}>", type_sql(&schema["memberSchema"])),
        "STRUCT" => format!("STRUCT<{}>", items(&schema["fields"]).iter().map(field_sql).collect::<Vec<_>>().join(", ")),
        other => other.to_owned(),
    }
}
