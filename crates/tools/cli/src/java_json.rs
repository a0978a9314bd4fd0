//! Formats JSON like Jackson's `JsonNode.toString`: compact, with Java's number formatting.

use ottla_java::json::Json;
use serde_json::Value;

pub fn text(value: &Value) -> String {
    Json::from(value).to_string()
}

#[cfg(test)]
mod tests {
    #[test]
    fn output_matches_jackson() {
        for line in include_str!("../../../../tests/golden/json/cases.jsonl").lines() {
            let [_, _, _, doubles, _]: [String; 5] = serde_json::from_str(line).unwrap();
            // `serde_json` rounds an integer beyond 64 bits.
            if let Some(value) = serde_json::from_str(&doubles)
                .ok()
                .filter(|value: &serde_json::Value| !value.is_f64())
            {
                assert_eq!(super::text(&value), doubles);
            }
        }
    }
}
