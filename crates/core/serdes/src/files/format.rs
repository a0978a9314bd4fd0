//! Detects a schema file's format from its name and content.

use std::path::Path;

use ottla_schema::{SchemaType, avro};
use serde_json::{Value, json};

use super::folders::extension;

const JSON_TYPES: [&str; 7] = [
    "null", "boolean", "integer", "number", "string", "array", "object",
];
/// The types that Avro has and JSON Schema lacks.
const AVRO_TYPES: [&str; 10] = [
    "record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes",
];
/// JSON Schema keywords that are also common field names in data.
const AMBIGUOUS_KEYWORDS: [&str; 8] = [
    "const", "contains", "enum", "format", "items", "not", "pattern", "required",
];
const ANNOTATIONS: [&str; 9] = [
    "$comment",
    "$schema",
    "default",
    "deprecated",
    "description",
    "examples",
    "readOnly",
    "title",
    "writeOnly",
];
/// The version property that identifies each API description format.
const API_FORMATS: [(&str, &str); 3] = [
    ("swagger", "Swagger"),
    ("openapi", "OpenAPI"),
    ("asyncapi", "AsyncAPI"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The file extension gives the format, and the content does not contradict it.
    Evident(SchemaType),
    Guessed(SchemaType),
    /// JSON that has no constraints and has members that are not schema keywords.
    Unknown,
    /// An API description in the named format. It contains schemas, but is not one.
    Api(&'static str),
}

/// Parses the first JSON value in `text`, allowing comments as Avro does.
pub(super) fn first_value(text: &str) -> Option<Value> {
    let read = |text: &str| {
        serde_json::Deserializer::from_str(text)
            .into_iter::<Value>()
            .next()?
            .ok()
    };
    read(text).or_else(|| read(&avro::strip_comments(text)?))
}

/// Returns whether the value is a REST API request or response that wraps a schema string.
pub(super) fn is_rest_envelope(json: &Value) -> bool {
    json["schema"].is_string() && !is_avro(json) && !is_json_schema(json)
}

pub(super) fn from_extension(path: &Path) -> Option<SchemaType> {
    match extension(path).as_str() {
        "avsc" | "avro" => Some(SchemaType::Avro),
        "proto" => Some(SchemaType::Protobuf),
        _ => None,
    }
}

/// Guesses a file's schema format. `json` is the result of [`first_value`] for `text`.
pub(super) fn guess(path: &Path, text: &str, json: Option<&Value>) -> Format {
    if let Some(schema_type) = from_extension(path) {
        return Format::Evident(schema_type);
    }

    let is_named_json = extension(path) == "json";
    let as_json = if is_named_json {
        Format::Evident(SchemaType::Json)
    } else {
        Format::Guessed(SchemaType::Json)
    };

    let Some(json) = json else {
        // Let the parser report the syntax error.
        return if is_named_json || text.trim_start().starts_with(['{', '[', '"']) {
            as_json
        } else {
            Format::Guessed(SchemaType::Protobuf)
        };
    };

    let api = API_FORMATS
        .iter()
        .find(|(member, _)| json[*member].is_string() || json[*member].is_number());
    if let Some((_, name)) = api.filter(|_| !has_constraints(json) && !is_avro(json)) {
        Format::Api(name)
    } else if declares_json_draft(json) {
        Format::Evident(SchemaType::Json)
    } else if is_avro(json) || json.is_array() || json.is_string() {
        Format::Guessed(SchemaType::Avro)
    } else if json.is_boolean()
        || matches!(json["type"].as_str(), Some("null" | "boolean" | "string"))
    {
        // Both formats have these types, with different encodings, so this is a guess.
        Format::Guessed(SchemaType::Json)
    } else if has_constraints(json) {
        as_json
    } else if json.as_object().is_some_and(|members| {
        members
            .iter()
            .all(|member| is_annotation(member.0) || is_keyword(member))
    }) {
        // This schema accepts every record.
        Format::Guessed(SchemaType::Json)
    } else {
        Format::Unknown
    }
}

/// Returns whether `$schema` names a JSON Schema draft. Data files can have `$schema` too.
fn declares_json_draft(json: &Value) -> bool {
    json["$schema"]
        .as_str()
        .is_some_and(|url| url.contains("json-schema.org/"))
}

fn is_avro(json: &Value) -> bool {
    fn is_avro_item(item: &Value) -> bool {
        item.is_string()
            || is_avro(item)
            || item
                .as_array()
                .is_some_and(|branches| branches.iter().any(is_avro_item))
    }
    match json["type"].as_str() {
        Some("array") => is_avro_item(&json["items"]),
        Some("string") => json["logicalType"].is_string() || json["avro.java.string"].is_string(),
        name => name.is_some_and(|name| AVRO_TYPES.contains(&name)),
    }
}

fn is_json_schema(json: &Value) -> bool {
    declares_json_draft(json) || has_constraints(json)
}

/// Returns whether an object has validation keywords. `definitions`, `$id` and empty `properties`
/// do not count: they occur in non-schema documents, and would accept every record.
fn has_constraints(json: &Value) -> bool {
    let Some(members) = json.as_object() else {
        return false;
    };
    let constrains_nothing = |(name, value): (&String, &Value)| {
        matches!(name.as_str(), "$id" | "$defs" | "definitions")
            || *value == json!({})
            || *value == json!([])
    };
    let is_ambiguous =
        |name: &String| AMBIGUOUS_KEYWORDS.contains(&name.as_str()) || is_bound(name);
    let has_only_keywords = members
        .iter()
        .all(|member| is_ambiguous(member.0) || is_annotation(member.0) || is_keyword(member));
    members
        .iter()
        .any(|member| is_keyword(member) && !constrains_nothing(member))
        || (has_only_keywords && members.keys().any(is_ambiguous))
}

fn is_annotation(name: &str) -> bool {
    ANNOTATIONS.contains(&name)
}

/// Returns whether a member is a keyword of JSON Schema, with a value of the right shape.
fn is_keyword((name, value): (&String, &Value)) -> bool {
    let is_type = |name: &Value| name.as_str().is_some_and(|name| JSON_TYPES.contains(&name));
    let is_subschema = |value: &Value| value.is_object() || value.is_boolean();
    match (name.as_str(), value) {
        ("$id" | "$ref" | "$dynamicRef", _) => value.is_string(),
        ("type", Value::Array(names)) => !names.is_empty() && names.iter().all(is_type),
        ("type", _) => is_type(value),
        (
            "properties" | "patternProperties" | "definitions" | "$defs" | "dependentSchemas",
            Value::Object(named),
        ) => named.values().all(is_subschema),
        ("allOf" | "anyOf" | "oneOf" | "prefixItems", Value::Array(list)) => {
            list.iter().all(is_subschema)
        }
        (
            "additionalProperties"
            | "unevaluatedProperties"
            | "propertyNames"
            | "dependentRequired"
            | "if",
            _,
        ) => is_subschema(value),
        ("enum", Value::Array(_))
        | ("const", _)
        | ("pattern", Value::String(_))
        | ("uniqueItems", Value::Bool(_)) => true,
        ("required", Value::Array(names)) => names.iter().all(Value::is_string),
        // Data often has an `items` array too, so require an element that looks like a schema.
        ("items", Value::Array(tuple)) => tuple.iter().any(is_json_schema),
        ("items" | "contains" | "not", _) => is_json_schema(value),
        (name, Value::Number(_)) => is_bound(name),
        _ => false,
    }
}

fn is_bound(name: &str) -> bool {
    let measure = name
        .strip_prefix("min")
        .or_else(|| name.strip_prefix("max"));
    matches!(measure, Some("imum" | "Length" | "Items" | "Properties"))
        || matches!(
            name,
            "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" | "uniqueItems"
        )
}
