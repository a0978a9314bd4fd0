//! Records in the ledger the nulls that a converter replaces with their field's default.

use ottla_connect_api::{
    Discrepancy, Value, extract_row, has_both_null_and_default, is_envelope, null_discrepancy,
    nulls_with_defaults, table_or_topic_name,
};
use ottla_data::json::DIALECT;
use ottla_java::json::{self, Json};

/// Returns the part of the JSON that corresponds to [`extract_row`].
pub(crate) fn extract_json_row<'a, 'text>(
    json: &'a Json<'text>,
    value: &Value,
) -> Option<&'a Json<'text>> {
    if matches!(value, Value::Struct(event) if is_envelope(event.schema())) {
        json.get("after")
    } else {
        Some(json)
    }
}

pub(crate) struct ReplacedNulls {
    stage: &'static str,
    /// The setting that preserves nulls, or `None` if it is already set.
    setting: Option<String>,
    pub(crate) found: Vec<Discrepancy>,
}

impl ReplacedNulls {
    /// `setting` is the `KEY=VALUE` that preserves nulls, or `None` if it is already set.
    pub(crate) fn new(is_key: bool, setting: Option<&str>) -> ReplacedNulls {
        let (stage, prefix) = if is_key {
            ("the key converter", "key")
        } else {
            ("the value converter", "value")
        };
        let setting = setting
            .map(|setting| format!("{prefix}.converter.{setting} in the source and in its sinks"));
        ReplacedNulls {
            stage,
            setting,
            found: Vec::new(),
        }
    }

    fn add<'a>(&mut self, topic: &str, value: &Value, columns: impl Iterator<Item = &'a str>) {
        let Some(setting) = &self.setting else { return };
        let discrepancy = |column| {
            null_discrepancy(
                "null-replaced-by-converter",
                &table_or_topic_name(value, topic),
                column,
                self.stage,
                setting,
            )
        };
        self.found.extend(columns.map(discrepancy));
    }

    /// Records the nulls of `value` that serializing it replaces.
    pub(crate) fn record_serialized(&mut self, topic: &str, value: &Value) {
        self.add(
            topic,
            value,
            nulls_with_defaults(value).map(|field| field.name.as_str()),
        );
    }

    /// Records the nulls that were replaced when `json` was converted to `value`.
    pub(crate) fn record_deserialized(&mut self, topic: &str, json: &Json<'_>, value: &Value) {
        let Some((given, row)) = extract_json_row(json, value).zip(extract_row(value)) else {
            return;
        };
        let fields = row
            .schema()
            .fields()
            .iter()
            .filter(|field| has_both_null_and_default(field));
        self.add(
            topic,
            value,
            fields
                .map(|field| field.name.as_str())
                .filter(|name| given.get(name).is_some_and(Json::is_null)),
        );
    }

    /// Like `record_deserialized`, for a converter that keeps no JSON tree. Most records need no
    /// second parse.
    pub(crate) fn record_deserialized_text(&mut self, topic: &str, text: &[u8], value: &Value) {
        let mut cells = extract_row(value)
            .into_iter()
            .flat_map(|row| row.values().iter().zip(row.schema().fields()));
        if self.setting.is_some()
            && cells.any(|(cell, field)| {
                has_both_null_and_default(field) && field.schema.default.as_ref() == Some(cell)
            })
            && let Some(json) = str::from_utf8(text)
                .ok()
                .and_then(|text| json::read(text, DIALECT).ok())
        {
            self.record_deserialized(topic, &json, value);
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Discrepancy> {
        std::mem::take(&mut self.found)
    }
}
