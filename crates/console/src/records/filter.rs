//! Parses a request's record filter.
//!
//! Invariant: only `where` is evaluated as jq code, which can read only the record and has resource
//! limits. Field paths and values are passed to jq only as literals.

use std::time::Duration;

use ottla_record_tools::console_consumer::deserializer::Deserializer;
use ottla_record_tools::lens::Search;
use ottla_record_tools::query::Query;
use serde_json::Value;

use super::formats::Format;
use crate::fields::{Fields, invalid_field};
use crate::problem::{Cause, Result};

/// How long jq may run for the records of one fetch.
pub(super) const MAX_TIME_FOR_FETCH: Duration = Duration::from_secs(60);
const MAX_FILTER_BYTES: usize = 10_000;
/// The maximum number of trailing path segments that are also tried as one dotted name.
const MAX_DOTTED_STEPS: usize = 8;

/// Splits a path segment such as `items[0]` into its name and its indexes in jq syntax.
fn split_indexes(step: &str) -> Option<(Value, String)> {
    let (name, indexes) = step.strip_suffix(']')?.split_once('[')?;
    let indexes = indexes
        .split("][")
        .map(|index| Some(format!("[{}]", index.parse::<u32>().ok()?)));
    Some((name.into(), indexes.collect::<Option<_>>()?))
}

/// Translates a path from the filter form into a jq filter.
///
/// Digits match an index or a name, and `http.status` matches a dotted name if there is no `http`.
fn to_jq_path(path: &str) -> String {
    let steps = path.trim().split('.').filter(|step| !step.is_empty());

    let step = |step: &str| match (step.parse::<u32>(), split_indexes(step), Value::from(step)) {
        (Ok(index), _, name) => {
            format!(r#" | if type == "array" then .[{index}] else .[{name}] end | ."#)
        }
        (_, Some((list, indexes)), name) => {
            let list = if list == "" {
                String::new()
            } else {
                format!("[{list}]")
            };
            let has_key = format!(r#"type == "object" and has({name})"#);
            format!(" | if {has_key} then .[{name}] else .{list}{indexes} end | .")
        }
        (.., name) => format!("[{name}]"),
    };

    let steps: Vec<&str> = steps.collect();
    let (first, last) = steps.split_at(steps.len().saturating_sub(MAX_DOTTED_STEPS));
    // Build the lookup of the last steps from the inside out. At each, the remaining steps may also
    // be a single dotted name.
    let mut rest = ".".to_owned();
    for (at, next) in last.iter().enumerate().rev() {
        let name = Value::from(*next);
        let dotted = Value::from(last[at..].join("."));
        let is_dotted = format!(r#"type == "object" and has({dotted}) and (has({name}) | not)"#);
        rest = format!(
            "if {is_dotted} then .[{dotted}] else .{} | {rest} end",
            step(next)
        );
    }

    let first: String = first.iter().map(|name| step(name)).collect();
    format!(".{first} | {rest}")
}

/// Translates a field comparison from the filter form into a jq condition.
///
/// The form has no type selector, so an unquoted value also matches a string.
fn to_jq_condition(field: &Value) -> Result<String> {
    let path = to_jq_path(field.text("path")?);
    let text = field.text("value")?;

    let string = Value::from(text);
    let typed = serde_json::from_str::<Value>(text);
    let literal = match &typed {
        // Keep the number as typed, because parsing it as a float could round it.
        Ok(Value::Number(_)) => text.trim().to_owned(),
        Ok(value) => value.to_string(),
        Err(_) => string.to_string(),
    };

    let test = match (
        field.word("is", &["==", "!=", "<", "<=", ">", ">=", "contains"])?,
        typed,
    ) {
        ("contains", _) => format!(". != null and (tostring | contains({string}))"),
        (is @ ("==" | "!="), Ok(Value::String(_)) | Err(_)) => format!(". {is} {literal}"),
        (is @ ("==" | "!="), _) => {
            format!(r#"if type == "string" then . {is} {string} else . {is} {literal} end"#)
        }
        (is, Ok(Value::Number(_))) => {
            let to_number = r#"if type == "string" then tonumber? else . end"#;
            format!(r#"{to_number} | type == "number" and . {is} {literal}"#)
        }
        // Exclude missing fields, because jq orders null before every string.
        (is, _) => format!(". != null and . {is} {literal}"),
    };

    Ok(format!("{path} | {test}"))
}

/// Returns the name and the jq filter of each field that a request's filter reads.
pub(crate) fn searched_fields(filter: &Value) -> Result<Vec<(String, String)>> {
    let named = |path: &str, select| (path.trim().trim_start_matches('.').to_owned(), select);
    let form = filter["field"].maybe_text("path")?;
    let condition = filter
        .maybe_text("where")?
        .and_then(|text| Query::compile_condition(text).ok());

    let of_form = form.map(|path| named(path, to_jq_path(path)));
    let of_condition = condition
        .iter()
        .flat_map(Query::field_paths)
        .map(|path| named(&path, path.clone()));
    let fields = of_form.into_iter().chain(of_condition);
    Ok(fields.filter(|(name, _)| !name.is_empty()).collect())
}

fn key_search(text: &str, format: Format) -> std::result::Result<Search, String> {
    let format = if format.is_structured() {
        Format::TEXT
    } else {
        format
    };
    let typed = if matches!(format, Format::AUTO | Format::TEXT) {
        text.to_owned()
    } else {
        text.split_whitespace().collect()
    };
    let search = Search::key(
        &typed,
        format.deserializer().unwrap_or(Deserializer::String),
    );
    search.ok_or_else(|| format!("the key does not fit the format {}", format.name()))
}

/// Returns one search per filter clause. A key is parsed according to `key_format`.
pub(crate) fn parse_searches(filter: &Value, key_format: Format) -> Result<Vec<Search>> {
    let is_known =
        |part: &String| ["text", "regex", "key", "field", "where"].contains(&part.as_str());
    if !filter.is_null()
        && !filter
            .as_object()
            .is_some_and(|parts| parts.keys().all(is_known))
    {
        return Err(invalid_field(
            "filter",
            "an object with text, regex, key, field or where",
        ));
    }

    if filter.to_string().len() > MAX_FILTER_BYTES {
        return Err(Cause::Limit
            .because(format!(
                "the filter is longer than {MAX_FILTER_BYTES} bytes"
            ))
            .advise("shorten it"));
    }

    let given = |part| {
        filter
            .maybe_text(part)
            .map(|text| text.filter(|text| !text.is_empty()))
    };
    let field = (!filter["field"].is_null())
        .then(|| to_jq_condition(&filter["field"]))
        .transpose()?;
    let searches = [
        given("key")?.map(|text| key_search(text, key_format)),
        given("text")?.map(Search::from_text),
        given("regex")?.map(Search::from_regex),
        field.as_deref().map(Search::from_condition),
        given("where")?.map(Search::from_condition),
    ];

    searches
        .into_iter()
        .flatten()
        .map(|search| {
            search.map_err(|why| Cause::Invalid.because(format!("the filter is not valid: {why}")))
        })
        .collect()
}
