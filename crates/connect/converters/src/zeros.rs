//! Records in the ledger the negative zeros that `JsonConverter` reads as 0, as Java's does.

use ottla_connect_api::{Discrepancy, Value, extract_row, table_or_topic_name};
use ottla_java::json::Json;

use crate::nulls::extract_json_row;

/// Finds the negative zeros that became 0 when `json` was converted to `value`.
pub(crate) fn find_lost_zero_signs(
    topic: &str,
    json: &Json<'_>,
    value: &Value,
    found: &mut Vec<Discrepancy>,
) {
    let Some(row) = extract_row(value) else {
        return;
    };
    for (cell, field) in row
        .values()
        .iter()
        .zip(row.schema().fields())
        .filter(|(cell, _)| has_zero(cell))
    {
        if extract_json_row(json, value)
            .and_then(|given| given.get(&field.name))
            .is_some_and(|given| has_lost_sign(given, cell))
        {
            let suggested_fix =
                "if the sign matters, use AvroConverter for the topic and send those rows again";
            let discrepancy = Discrepancy::new(
                "negative-zero",
                table_or_topic_name(value, topic),
                "JsonConverter has read -0 as 0",
                suggested_fix,
            );
            found.push(discrepancy.in_column(&field.name));
        }
    }
}

/// Compares bits, to distinguish 0 from -0.
fn has_zero(value: &Value) -> bool {
    match value {
        Value::Float32(number) => number.to_bits() == 0,
        Value::Float64(number) => number.to_bits() == 0,
        Value::Array(items) => items.iter().any(has_zero),
        _ => false,
    }
}

fn has_lost_sign(json: &Json<'_>, value: &Value) -> bool {
    match (json, value) {
        (Json::Array(given), Value::Array(items)) => given
            .iter()
            .zip(items)
            .any(|(json, value)| has_lost_sign(json, value)),
        (Json::Number(text), _) => text.starts_with('-') && has_zero(value),
        _ => false,
    }
}
