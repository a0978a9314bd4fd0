//! Parses JSON in test files and responses, allowing comments and preserving number precision.

use ottla_data::json::DIALECT;
use ottla_java::decimal;
use ottla_java::json::{self, Dialect};
use ottla_sql_language::BigDecimal;

pub(crate) type Json = json::Json<'static>;

pub(crate) fn parse(text: &str) -> Result<Json, String> {
    read(text, false)
}

pub(crate) fn parse_with_comments(text: &str) -> Result<Json, String> {
    read(text, true)
}

fn read(text: &str, has_comments: bool) -> Result<Json, String> {
    json::read(
        text,
        Dialect {
            has_comments,
            ..DIALECT
        },
    )
    .map(json::Json::into_owned)
    .map_err(|error| error.reason.into())
}

/// Typed JSON getters. An absent or null member counts as missing, and one of the wrong type is an
/// error.
pub(crate) trait Getters {
    fn json(&self) -> &Json;

    fn as_decimal(&self) -> Option<BigDecimal> {
        if let Json::Number(text) = self.json() {
            decimal::parse(text)
        } else {
            None
        }
    }

    /// Returns a string unquoted, and any other value as JSON.
    fn plain(&self) -> String {
        self.json()
            .as_str()
            .map_or_else(|| self.json().to_string(), str::to_owned)
    }

    /// Returns the members of an object, each with its [`plain`](Self::plain) text.
    fn plain_members(&self) -> impl Iterator<Item = (String, String)> {
        self.json()
            .members()
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.to_string(), value.plain()))
    }

    fn text(&self, name: &str) -> Result<Option<&str>, String> {
        member(self.json(), name, "a string", Json::as_str)
    }

    fn required(&self, name: &str) -> Result<&str, String> {
        self.text(name)?
            .filter(|text| !text.is_empty())
            .ok_or_else(|| format!("the field '{name}' is missing"))
    }

    /// Reads a numeric field. Like Jackson, accepts quoted numbers too.
    fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        member(self.json(), name, "a whole number", |json| {
            json.plain().parse().ok()
        })
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        member(self.json(), name, "true or false", |json| {
            json.plain().parse().ok()
        })
    }

    fn list(&self, name: &str) -> Result<&[Json], String> {
        member(self.json(), name, "a list", |json| {
            if let Json::Array(items) = json {
                Some(&items[..])
            } else {
                None
            }
        })
        .map(Option::unwrap_or_default)
    }

    fn texts(&self, name: &str) -> Result<Vec<&str>, String> {
        self.list(name)?
            .iter()
            .map(|item| {
                item.as_str()
                    .ok_or_else(|| format!("the field '{name}' must be a list of strings"))
            })
            .collect()
    }

    fn object(&self, name: &str) -> Result<Option<&Json>, String> {
        member(self.json(), name, "an object", |json| {
            matches!(json, Json::Object(_)).then_some(json)
        })
    }
}

impl Getters for Json {
    fn json(&self) -> &Json {
        self
    }
}

fn member<'a, T>(
    object: &'a Json,
    name: &str,
    kind: &str,
    take: impl FnOnce(&'a Json) -> Option<T>,
) -> Result<Option<T>, String> {
    match &object[name] {
        Json::Null => Ok(None),
        json => take(json)
            .map(Some)
            .ok_or_else(|| format!("the field '{name}' must be {kind}")),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_test_file_is_read_as_jackson_reads_it() {
        for line in include_str!("../../../../tests/golden/json/cases.jsonl").lines() {
            let [text, needs, exact, ..]: [String; 5] = serde_json::from_str(line).unwrap();
            let json = super::parse_with_comments(&text);
            assert_eq!(
                json.is_ok(),
                ["", "comments", "zeros", "surrogate"].contains(&&*needs),
                "{line}"
            );
            assert!(
                needs != "comments" || json.unwrap().to_string() == exact,
                "{line}"
            );
        }
    }
}
