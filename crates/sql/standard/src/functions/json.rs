//! `->`, `->>` and the JSON path functions, on JSON text and on structs, maps and arrays.

use ottla_java::json::{Dialect, Json, read};
use ottla_sql_functions::parse_json_path;
use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::{Any, Text};
use super::binding::{Call, Definition};
use crate::expression::{Expr, Origin};
use crate::function::Outcome;
use crate::operators::constants::constant_text;
use crate::operators::decimals::ANY_DECIMAL;
use crate::operators::values::{excerpt, items, no_value, null_result, raw_bytes, text};
use crate::operators::{cast_to, field, literal, subscript};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["->"], |call| operator(call, Output::Json)),
    (&["->>"], |call| operator(call, Output::Text)),
    (&["JSON_EXTRACT", "JSON_QUERY"], |call| {
        by_path(call, Output::Json)
    }),
    (&["JSON_EXTRACT_STRING"], |call| by_path(call, Output::Text)),
    (&["JSON_VALUE"], |call| by_path(call, Output::Scalar)),
    (
        &["JSON_EXTRACT_PATH_TEXT", "JSONB_EXTRACT_PATH_TEXT"],
        |call| by_keys(call.require_min_args(2)?, Output::Text),
    ),
];

#[derive(Clone, Copy, PartialEq)]
enum Output {
    /// JSON for a part of JSON text. A part of a nested value keeps its type.
    Json,
    /// A string without its quotes, and anything else as JSON.
    Text,
    /// Like `Text`, but NULL for an object or an array.
    Scalar,
}

/// As in MySQL and DuckDB, the right operand may be a path.
fn operator(call: Call, output: Output) -> SqlResult<Expr> {
    let call = call.takes(&[Any, Any])?;
    let is_path = constant_text(&call.arguments[1])
        .is_some_and(|key| key.starts_with("$.") || key.starts_with("$["));
    if is_path {
        by_path(call, output)
    } else {
        by_keys(call, output)
    }
}

fn by_path(call: Call, output: Output) -> SqlResult<Expr> {
    let mut call = call.takes(&[Any, Text])?;
    if *call.ty(1) != Type::Null {
        let path = call.constant(1, "a path")?;
        let keys = parse_json_path(path)
            .or_else(|| parse_json_path(&with_brackets(path)))
            .ok_or_else(|| call.refusal("needs a path such as '$.lines[0].price'"))?;
        call.arguments.truncate(1);
        call.arguments
            .extend(keys.into_iter().map(|key| literal(key.into())));
    }
    by_keys(call, output)
}

/// Rewrites the standard's `$."a b"` as `$["a b"]`.
fn with_brackets(path: &str) -> String {
    let mut steps = path.split(".\"");
    let start = steps.next().unwrap_or_default().to_owned();
    steps.fold(start, |path, step| {
        format!("{path}[\"{}", step.replacen('"', "\"]", 1))
    })
}

/// Follows a path of keys: through typed values as far as they go, then through JSON text.
fn by_keys(mut call: Call, output: Output) -> SqlResult<Expr> {
    let mut value = call.arguments.remove(0);
    let mut keys = call
        .arguments
        .drain(..)
        .map(|key| cast_to(key, &Type::String))
        .collect::<SqlResult<Vec<_>>>()?;
    let is_document = !value.ty.is_nested();

    while value.ty.is_nested() && !keys.is_empty() {
        let key = keys.remove(0);
        value = match value.ty.clone() {
            Type::Array(item) => Expr::strict_call(
                "JSON ELEMENT",
                Type::clone(&item),
                vec![value, key],
                |values| Ok(element(items(&values[0]), text(&values[1])).cloned().into()),
            ),
            Type::Struct(_) => {
                let name = constant_text(&key)
                    .ok_or_else(|| call.refusal("needs the name of a STRUCT's field in quotes"))?;
                field(value.clone(), name).unwrap_or_else(|_| null_result(vec![value]))
            }
            _ => subscript(value, key)?,
        };
    }

    if output == Output::Text && value.ty.contains(&|ty| matches!(ty, Type::Struct(_))) {
        call.context.warnings.add(
            "an object becomes JSON text with its field names in upper case; extract it from \
             ROWRAW for the original",
        );
    }

    let found = match value.ty {
        _ if is_document || !keys.is_empty() => {
            keys.insert(
                0,
                if value.ty == Type::Bytes {
                    value
                } else {
                    cast_to(value, &Type::String)?
                },
            );
            Expr::strict_call(call.identity, Type::String, keys, move |values| {
                extract(&values[0], &values[1..], output)
            })
        }
        _ if output == Output::Json => return Ok(value),
        // The text of 25 must not depend on whether another record has 9.5.
        Type::Double => cast_to(value, &ANY_DECIMAL)?,
        _ if !value.ty.is_nested() => value,
        _ if output == Output::Scalar => null_result(vec![value]),
        _ => super::call("TO_JSON_STRING", vec![value], call.context).and_then(|json| {
            super::call("NULLIF", vec![json, literal("null".into())], call.context)
        })?,
    };

    Ok(cast_to(found, &Type::String)?.with_origin(Origin::Inferred))
}

/// Positions count from 0, and negative ones from the end.
fn element<'a, T>(items: &'a [T], position: &str) -> Option<&'a T> {
    let position: isize = position.parse().ok()?;
    items.get(if position < 0 { items.len() } else { 0 }.checked_add_signed(position)?)
}

/// Returns the part of the JSON text `document` that `keys` lead to, or NULL if there is none.
fn extract(document: &Value, keys: &[Value], output: Output) -> Outcome {
    let document = ottla_java::text::exact_text(raw_bytes(document));
    let Ok(root) = read(&document, Dialect::STANDARD) else {
        return no_value(format!("Cannot read {} as JSON", excerpt(&document)));
    };
    let found = keys.iter().map(text).try_fold(&root, |json, key| {
        if let Json::Array(items) = json {
            element(items, key)
        } else {
            json.get(key)
        }
    });
    Ok(match (found, output) {
        (None, _)
        | (Some(Json::Null), Output::Text | Output::Scalar)
        | (Some(Json::Array(_) | Json::Object(_)), Output::Scalar) => Value::Null,
        (Some(Json::String(text)), Output::Text | Output::Scalar) => Value::from(&**text),
        (Some(json), _) => json.to_string().into(),
    })
}
