//! Applies a request's filter to records, and turns its hits into rows.
//!
//! Invariant: a filter is data. A path and a value reach the tools' conditions only as literals.

use ottla_client::ConsumerRecord;
use ottla_record_tools::lens::{Lens, Search};
use ottla_record_tools::record_json::write_line;
use serde_json::Value;

use super::fetch::Fate;
use super::show::{self, Format};
use crate::call::Call;
use crate::fields::{Fields, wrong};
use crate::problem::{Cause, Result, sentence};

const MAX_FILTER_BYTES: usize = 10_000;

pub(crate) struct Judge {
    /// One for each part of the filter.
    lenses: Vec<Lens>,
    viewer: Lens,
    format: Format,
    /// Whether a row is the line of a file, and aborted records are left out.
    pub(crate) exports: bool,
}

/// Returns the condition for a comparison of a field.
fn condition(field: &Value) -> Result<String> {
    let (path, text) = (field.text("path")?.trim().trim_start_matches('.'), field.text("value")?);
    let step = |step: &str| step.parse::<u32>().map_or_else(|_| format!("[{}]", Value::from(step)), |index| format!("[{index}]"));
    let path = format!(".{}", path.split('.').filter(|step| !step.is_empty()).map(step).collect::<String>());
    let literal = match serde_json::from_str::<Value>(text) {
        // The digits as they were typed, because a float would round them.
        Ok(Value::Number(_)) => text.trim().to_owned(),
        Ok(value) => value.to_string(),
        Err(_) => Value::from(text).to_string(),
    };
    Ok(match field.word("is", &["==", "!=", "<", "<=", ">", ">=", "contains"])? {
        "contains" => format!("{path} != null and ({path} | tostring | contains({}))", Value::from(text)),
        is @ ("==" | "!=") => format!("{path} {is} {literal}"),
        // In jq a missing field is less than every number.
        is => format!("{path} != null and {path} {is} {literal}"),
    })
}

fn searches(filter: &Value) -> Result<Vec<Search>> {
    let is_known = |part: &String| ["text", "regex", "key", "field"].contains(&part.as_str());
    if !filter.is_null() && !filter.as_object().is_some_and(|parts| parts.keys().all(is_known)) {
        return Err(wrong("filter", "an object with text, regex, key or field"));
    }
    if filter.to_string().len() > MAX_FILTER_BYTES {
        return Err(Cause::Limit.because(format!("the filter is longer than {MAX_FILTER_BYTES} bytes")).advise("shorten it"));
    }
    let given = |part| filter.maybe_text(part).map(|text| text.filter(|text| !text.is_empty()));
    let field = (!filter["field"].is_null()).then(|| condition(&filter["field"])).transpose()?;
    let searches = [
        given("key")?.map(|key| Ok(Search::key(key))),
        given("text")?.map(Search::text),
        given("regex")?.map(Search::expression),
        field.as_deref().map(Search::condition),
    ];
    searches
        .into_iter()
        .flatten()
        .map(|search| search.map_err(|why| Cause::Invalid.because(format!("the filter is not valid: {why}"))))
        .collect()
}

async fn decode(lens: &mut Lens, record: &ConsumerRecord) {
    if !lens.decode(record) {
        lens.decode_waiting(record).await;
    }
}

impl Judge {
    pub(crate) fn read(call: &Call) -> Result<Judge> {
        let format = match call.choice("format", &["auto", "text", "hex"])? {
            "auto" => Format::Auto,
            "text" => Format::Text,
            _ => Format::Hex,
        };
        let registry = call.clients().registry().ok().filter(|_| format == Format::Auto);
        let lenses = searches(call.value("filter"))?.iter().map(|search| Lens::new(registry, Some(search))).collect();
        Ok(Judge { lenses, viewer: Lens::new(registry, None), format, exports: false })
    }

    pub(crate) fn filters(&self) -> bool {
        !self.lenses.is_empty()
    }

    pub(crate) async fn finds(&mut self, record: &ConsumerRecord, fate: Fate) -> bool {
        for lens in &mut self.lenses {
            decode(lens, record).await;
            if !lens.finds(record) {
                return false;
            }
        }
        !self.exports || fate != Fate::Aborted
    }

    /// Returns a record as JSON.
    pub(crate) async fn row(&mut self, record: &ConsumerRecord, fate: Fate) -> String {
        if self.exports {
            let mut line = Vec::new();
            write_line(&mut line, &record.into());
            return String::from_utf8(line).unwrap_or_default();
        }
        decode(&mut self.viewer, record).await;
        show::row(record, fate, &self.viewer, self.format).to_string()
    }

    pub(crate) async fn detail(&mut self, record: &ConsumerRecord, fate: Fate) -> Value {
        decode(&mut self.viewer, record).await;
        show::detail(record, fate, &self.viewer, self.format)
    }

    /// Fails if the filter has stopped finding records.
    pub(crate) fn check(&self) -> Result<()> {
        self.lenses.iter().find_map(Lens::failure).map_or(Ok(()), |failure| Err(Cause::Limit.because(failure)))
    }

    /// Returns why the filter may have missed records.
    pub(crate) fn omission(&self) -> Option<String> {
        self.lenses.iter().find_map(Lens::outage).map(|why| sentence(&format!("the filter has seen records without their schemas: {why}")))
    }

    /// Returns what may explain why a comparison finds nothing, such as a misspelt field.
    pub(crate) fn remarks(&self) -> Vec<String> {
        self.lenses.iter().flat_map(Lens::remarks).map(|remark| sentence(&remark.replacen("where", "the filter", 1))).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_path_and_a_value_stay_literals() {
        let of = |path: &str, value: &str| condition(&json!({"path": path, "is": "==", "value": value})).expect("valid");
        assert_eq!(of("items.0.id", "9223372036854775807"), r#".["items"][0]["id"] == 9223372036854775807"#);
        assert_eq!(of(r#"a"] or true or ["b"#, r#"\(1) or true"#), r#".["a\"] or true or [\"b"] == "\\(1) or true""#);
    }
}
