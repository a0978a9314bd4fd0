//! Compares a server's responses with those that a test case expects.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::proto_text;
use crate::compare::is_same_decimal;
use crate::json::{Getters, Json};
use crate::messages::contains_message;

/// Checks an error response against the expected message, status and type.
pub(super) fn check_error(
    expected: &Json,
    status: u16,
    entity: &Json,
    statements: &[String],
) -> Result<(), String> {
    let message = entity["message"].as_str().unwrap_or_default();
    if let Some(part) = expected
        .text("message")?
        .filter(|part| !contains_message(message, part))
    {
        return Err(format!(
            "Expected an error with \"{part}\" but got \"{message}\""
        ));
    }

    if let Some(wanted) = expected
        .number::<u16>("status")?
        .filter(|wanted| *wanted != status)
    {
        return Err(format!(
            "Expected the status {wanted} but got {status}: {message}"
        ));
    }

    let last = statements.last().map_or("", String::as_str);
    let names_last_statement = entity["@type"].as_str() == Some("statement_error")
        && entity["statementText"].plain().contains(last);
    match expected.text("type")? {
        Some(class) if class.ends_with("KsqlStatementErrorMessage") && !names_last_statement => {
            Err(format!(
                "Expected a statement_error with the last statement but got {entity}"
            ))
        }
        _ => Ok(()),
    }
}

pub(super) fn check_admin(expected: &Json, entity: &Json, statement: &str) -> Result<(), String> {
    match expected.get("admin") {
        Some(admin) if matches_subset(admin, entity, statement) => Ok(()),
        _ => Err(format!("Expected the response {expected} but got {entity}")),
    }
}

/// Compares a query's response entries with the expected ones. Unless `in_order` is set, rows may
/// come in any order.
pub(super) fn check_query(
    expected: &Json,
    entries: &[Json],
    is_protobuf: bool,
    statement: &str,
    in_order: bool,
) -> Result<(), String> {
    let field = if is_protobuf { "queryProto" } else { "query" };
    let Json::Array(wanted) = &expected[field] else {
        return Err(format!(
            "Expected the response {expected} but got one of the kind {field}"
        ));
    };

    let entries = if is_protobuf {
        with_rows_as_text(entries)?
    } else {
        entries.to_vec()
    };
    let wrong = |what: String| {
        Err(format!(
            "{what} in the response to {statement} It is {}",
            Json::Array(entries.clone())
        ))
    };

    if wanted.len() != entries.len() {
        return wrong(format!(
            "Expected {} entries but got {}",
            wanted.len(),
            entries.len()
        ));
    }

    let is_unordered_row = |entry: &Json| !entry["row"].is_null() && !in_order;
    let mut rows: Vec<&Json> = entries
        .iter()
        .filter(|entry| is_unordered_row(entry))
        .collect();

    // Match the most specific expected rows first.
    let mut pairs: Vec<(&Json, &Json)> = wanted.iter().zip(&entries).collect();
    pairs.sort_by_key(|(wanted, _)| {
        std::cmp::Reverse(wanted["row"].members().map_or(0, |members| members.len()))
    });

    for (wanted, entry) in pairs {
        let is_found = match is_unordered_row(wanted) && is_unordered_row(entry) {
            true => rows
                .iter()
                .position(|row| matches_subset(wanted, row, statement))
                .map(|index| rows.swap_remove(index))
                .is_some(),
            false => matches_subset(wanted, entry, statement),
        };
        if !is_found {
            return wrong(format!("Expected {wanted}"));
        }
    }

    Ok(())
}

/// Converts each Protobuf row to text format.
fn with_rows_as_text(entries: &[Json]) -> Result<Vec<Json>, String> {
    let schema = entries
        .first()
        .map_or(Ok(None), |first| first["header"].text("protoSchema"))?
        .unwrap_or_default();
    let convert = |entry: &Json| match entry["row"].text("protobufBytes")? {
        Some(text) => {
            let bytes = STANDARD
                .decode(text)
                .map_err(|_| format!("a row is not Base64: {entry}"))?;
            Ok(Json::Object(
                vec![(
                    "row".into(),
                    Json::String(proto_text::print(schema, &bytes)?.into()),
                )]
                .into(),
            ))
        }
        None => Ok(entry.clone()),
    };

    entries.iter().map(convert).collect()
}

/// Compares JSON values, allowing extra object fields in `actual`. An expected field
/// `NAME|starts_with` matches a prefix, and `{STATEMENT}` in a string stands for `statement`.
fn matches_subset(expected: &Json, actual: &Json, statement: &str) -> bool {
    match (expected, actual) {
        (Json::Object(fields), Json::Object(_)) => fields.iter().all(|(name, expected)| match name
            .strip_suffix("|starts_with")
        {
            Some(name) => actual[name]
                .as_str()
                .zip(expected.as_str())
                .is_some_and(|(text, prefix)| text.starts_with(prefix)),
            None => actual
                .get(name)
                .is_some_and(|actual| matches_subset(expected, actual, statement)),
        }),
        (Json::String(expected), Json::String(actual)) => {
            expected.replace("{STATEMENT}", statement) == *actual
        }
        _ => equals(expected, actual),
    }
}

fn equals(expected: &Json, actual: &Json) -> bool {
    match (expected, actual) {
        (Json::Number(_), Json::Number(_)) => expected
            .as_decimal()
            .zip(actual.as_decimal())
            .is_some_and(|(one, other)| is_same_decimal(&one, &other)),
        (Json::Array(one), Json::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| equals(one, other))
        }
        (Json::Object(one), Json::Object(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .all(|(name, one)| other.get(name).is_some_and(|other| equals(one, other)))
        }
        _ => expected == actual,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(text: &str) -> Json {
        crate::json::parse(&text.replace('\'', "\"")).unwrap()
    }

    #[test]
    fn only_row_order_may_differ() {
        let expected = json(
            "{'query': [{'header': {'id|starts_with': 'A'}}, {'row': {'columns': [1.0]}}, {'row': \
             {'columns': [{'X': 2}]}}]}",
        );
        let good = "[{'header': {'id': 'AB', 'more': 1}}, {'row': {'columns': [{'X': 2}]}}, \
                    {'row': {'columns': [1.0]}}]";
        let check = |text: &str, in_order| {
            let Json::Array(entries) = json(text) else {
                panic!()
            };
            check_query(&expected, &entries, false, "", in_order).is_ok()
        };
        assert!(check(good, false) && !check(good, true));

        for (right, wrong) in [
            ("'AB'", "'BA'"),
            ("1.0", "1"),
            ("'X': 2", "'X': 2, 'Y': 3"),
            ("{'X': 2}", "1.0"),
            ("}}]", "}}, {'row': {}}]"),
        ] {
            assert!(!check(&good.replace(right, wrong), false), "{wrong}");
        }
    }

    #[test]
    fn error_must_match_status_message_and_statement() {
        let expected =
            json("{'type': 'KsqlStatementErrorMessage', 'status': 400, 'message': 'no'}");
        let good = "{'@type': 'statement_error', 'message': 'oh no', 'statementText': 'B;'}";

        let check = |status, text: &str| {
            check_error(
                &expected,
                status,
                &json(text),
                &["A;".to_owned(), "B;".to_owned()],
            )
            .is_ok()
        };
        assert!(check(400, good) && !check(500, good));

        for (right, wrong) in [
            ("statement_error", "generic_error"),
            ("oh no", "oh"),
            ("B;", "A;"),
        ] {
            assert!(!check(400, &good.replace(right, wrong)), "{wrong}");
        }
    }
}
