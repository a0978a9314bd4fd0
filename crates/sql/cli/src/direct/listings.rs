//! Runs `SHOW` and `DESCRIBE` without a server, using the server's response format.

use std::collections::BTreeSet;

use ottla_sql::Source;
use ottla_sql_functions::{function, functions};
use ottla_sql_language::ast::{Identifier, SourceKind};
use ottla_sql_language::{Namespace, SqlError, SqlResult, SqlType};
use ottla_sql_topics::standard_function_help;
use serde_json::{Value, json};

pub(super) fn schema(sql_type: &SqlType) -> Value {
    let mut described = json!({"type": sql_type.base_name()});
    match sql_type {
        SqlType::Decimal { precision, scale } => {
            described["parameters"] = json!({"precision": precision, "scale": scale})
        }
        SqlType::Array(member) | SqlType::Map(_, member) => {
            described["memberSchema"] = schema(member)
        }
        SqlType::Struct(fields) => {
            described["fields"] = fields
                .iter()
                .map(|field| json!({"name": &*field.name, "schema": schema(&field.sql_type)}))
                .collect()
        }
        _ => {}
    }
    described
}

fn summary(source: &Source) -> Value {
    json!({
        "name": &*source.name,
        "type": source.kind.keyword(),
        "topic": source.topic,
        "keyFormat": source.key_format.format.name(),
        "valueFormat": source.value_format.format.name(),
        "isWindowed": source.window.is_some(),
    })
}

pub(super) fn sources<'a>(kind: SourceKind, all: impl Iterator<Item = &'a Source>) -> Value {
    let name = if kind == SourceKind::Stream {
        "streams"
    } else {
        "tables"
    };
    json!({
        "@type": name,
        name: all.filter(|source| source.kind == kind).map(summary).collect::<Value>(),
    })
}

pub(super) fn description(source: &Source) -> Value {
    let field = |column: &ottla_sql_language::Column| {
        let mut field = json!({"name": &*column.name, "schema": schema(&column.sql_type)});
        match &column.namespace {
            Namespace::Key => field["type"] = "KEY".into(),
            Namespace::Headers(key) => {
                (field["type"], field["headerKey"]) = ("HEADER".into(), key.as_deref().into())
            }
            Namespace::Value => {}
        }
        field
    };
    let mut description = summary(source);
    description["fields"] = source.schema.columns.iter().map(field).collect();
    json!({"@type": "sourceDescription", "sourceDescription": description})
}

pub(super) fn function_names() -> Value {
    // The parser turns some operators into function calls.
    let is_ad_hoc_only = |name: &String| {
        function(name).is_none()
            && !matches!(
                name.as_str(),
                "||" | "= ANY" | "LIKE" | "ILIKE" | "INTERVAL"
            )
    };

    let ad_hoc_only = BTreeSet::from_iter(
        ottla_sql_standard::function_names()
            .into_iter()
            .filter(is_ad_hoc_only),
    );
    let streaming = functions()
        .iter()
        .map(|function| json!({"name": function.name, "category": function.category}));
    let names: Value = streaming
        .chain(
            ad_hoc_only
                .into_iter()
                .map(|name| json!({"name": name, "category": "AD HOC"})),
        )
        .collect();
    json!({"@type": "function_names", "functions": names})
}

pub(super) fn function_description(name: &Identifier, statement: &str) -> SqlResult<Value> {
    let found = function(&name.name);
    let standard = standard_function_help(statement).map(|(_, description)| description);
    let Some(description) = standard.or_else(|| found.map(|found| found.description.to_owned()))
    else {
        return Err(SqlError::new(format!(
            "Can't find any functions with the name '{}'",
            name.name
        ))
        .at(name.place));
    };

    let variants = found
        .into_iter()
        .flat_map(|found| found.variants())
        .map(|variant| {
            let arguments = variant.parameters.iter().map(|one| {
                json!({
                    "name": one.name,
                    "type": one.type_name,
                    "description": "",
                    "isVariadic": one.is_variadic,
                })
            });
            json!({
                "arguments": arguments.collect::<Value>(),
                "returnType": variant.return_type,
                "description": "",
            })
        });

    let kind = found.map_or_else(
        || "AD HOC".to_owned(),
        |found| format!("{:?}", found.kind).to_uppercase(),
    );

    // The keys are those of a server's response, which this can replace.
    Ok(json!({
        "@type": "describe_function",
        "name": name.name.to_uppercase(),
        "description": description,
        "author": "",
        "version": "",
        "path": "internal",
        "functions": variants.collect::<Value>(),
        "type": kind,
        "statementText": statement,
        "warnings": [],
    }))
}
