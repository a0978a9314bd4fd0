//! Rules for writing whole documents, whose fields and types vary between records.
//!
//! A column missing from a document is cleared if the field list includes it, or if documents are
//! known to use it. Any other column may be the user's own, so the task asks before it clears a
//! value there.

use std::collections::{BTreeMap, BTreeSet};

use ottla_connect_api::Value;

use super::change::Change;
use super::loss::Loss;
use super::truncates::MAX_TABLES;
use crate::dialect::TableId;
use crate::driver::{SqlType, Table, find_column};

/// Per table, the columns that have appeared in any document since the task started.
#[derive(Default)]
pub(super) struct DocumentColumns(BTreeMap<TableId, BTreeSet<String>>);

impl DocumentColumns {
    /// Remembers the columns of `table` that a document sets or removes.
    pub(super) fn see(&mut self, id: &TableId, table: &Table, document: &Change) {
        if self.0.len() >= MAX_TABLES && !self.0.contains_key(id) {
            self.0.clear();
        }
        let columns = document
            .entries
            .iter()
            .map(|entry| entry.name)
            .chain(document.removed.iter().copied())
            .filter_map(|name| find_column(&table.columns, name));
        self.0
            .entry(id.clone())
            .or_default()
            .extend(columns.map(|column| column.name.clone()));
    }

    pub(super) fn has(&self, id: &TableId, column: &str) -> bool {
        self.0
            .get(id)
            .is_some_and(|columns| columns.contains(column))
    }
}

/// Detects data loss when a column's type was inferred from a different document.
pub(super) fn detect_loss(value: &Value, ty: &SqlType, is_key: bool) -> Option<Loss> {
    let is_number_column = matches!(
        ty,
        SqlType::Integer(_)
            | SqlType::Unsigned
            | SqlType::Float32
            | SqlType::Float64
            | SqlType::Boolean
    );

    let has_other_type = match value {
        Value::String(_) => is_number_column,
        Value::Int32(_) | Value::Int64(_) | Value::Float64(_) | Value::Boolean(_) => {
            matches!(ty, SqlType::Text(_))
        }
        _ => false,
    };

    if is_key && has_other_type {
        Some(Loss::ConvertedKey)
    } else {
        would_be_reformatted(value, ty).then_some(Loss::RespelledText)
    }
}

/// Returns whether the column would reformat a string, as an integer does with 01067.
fn would_be_reformatted(value: &Value, ty: &SqlType) -> bool {
    match (value, ty) {
        (Value::Array(items), _) => items.iter().any(|item| would_be_reformatted(item, ty)),
        (_, SqlType::Array(element)) => would_be_reformatted(value, element),
        (Value::String(text), SqlType::Integer(_) | SqlType::Unsigned) => !text
            .parse::<i128>()
            .is_ok_and(|number| number.to_string() == *text),
        (Value::String(text), SqlType::Float32 | SqlType::Float64) => !text
            .parse::<f64>()
            .is_ok_and(|number| number.to_string() == *text),
        (Value::String(text), SqlType::Boolean) => text != "true" && text != "false",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_does_not_round_trip_is_a_loss() {
        let int = || SqlType::Integer(32);
        let respelled = Some(Loss::RespelledText);
        let converted = Some(Loss::ConvertedKey);
        let cases: [(Value, SqlType, bool, Option<Loss>); 11] = [
            ("01067".into(), int(), false, respelled),
            ("12E4".into(), int(), false, respelled),
            ("1.10".into(), SqlType::Float64, false, respelled),
            ("yes".into(), SqlType::Boolean, false, respelled),
            (
                Value::Array(vec!["1".into(), "02".into()]),
                SqlType::Array(Box::new(int())),
                false,
                respelled,
            ),
            ("1067".into(), int(), false, None),
            ("1.10".into(), SqlType::Decimal(None), false, None),
            (1.into(), SqlType::Text(None), false, None),
            ("1".into(), int(), true, converted),
            (1.into(), SqlType::Text(None), true, converted),
            (1.into(), int(), true, None),
        ];

        for (value, ty, is_key, expected) in cases {
            assert_eq!(
                detect_loss(&value, &ty, is_key),
                expected,
                "{value} in {ty:?}"
            );
        }
    }
}
