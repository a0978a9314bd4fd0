//! The JSON of test files and responses: it may have comments, and its numbers keep their digits.

use std::fmt::{self, Display};
use std::ops::Index;

use indexmap::IndexMap;
use ottla_data::json::syntax::{Node, Parser};
use ottla_java::decimal;
use ottla_sql_language::BigDecimal;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Json {
    #[default]
    Null,
    Boolean(bool),
    /// As it was written.
    Number(String),
    Text(String),
    Array(Vec<Json>),
    Object(IndexMap<String, Json>),
}

impl Json {
    pub(crate) fn parse(text: &str) -> Result<Json, String> {
        let mut parser = Parser::new(text);
        let parsed = parser.value(0).and_then(|node| if parser.peek().is_none() { Ok(node) } else { Err(parser.expected("the end")) });
        parsed.map(Json::of).map_err(|error| {
            let line = text.bytes().take(parser.position()).filter(|byte| *byte == b'\n').count() + 1;
            format!("line {line}: {error}")
        })
    }

    pub(crate) fn parse_with_comments(text: &str) -> Result<Json, String> {
        Json::parse(&without_comments(text))
    }

    fn of(node: Node<'_>) -> Json {
        match node {
            Node::Null => Json::Null,
            Node::Boolean(value) => Json::Boolean(value),
            Node::Integer(text) | Node::Real(text) => Json::Number(text.to_owned()),
            Node::Text(text) => Json::Text(text.into_owned()),
            Node::Array(items) => Json::Array(items.into_iter().map(Json::of).collect()),
            Node::Object(members) => Json::Object(members.into_iter().map(|(name, node)| (name.into_owned(), Json::of(node))).collect()),
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Json::Null)
    }

    /// Returns a member, even if it is null.
    pub(crate) fn get(&self, name: &str) -> Option<&Json> {
        if let Json::Object(members) = self { members.get(name) } else { None }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Json::Text(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_decimal(&self) -> Option<BigDecimal> {
        if let Json::Number(text) = self { decimal::parse(text) } else { None }
    }

    /// Returns a string's text, and the JSON of anything else.
    pub(crate) fn plain(&self) -> String {
        self.as_str().map_or_else(|| self.to_string(), str::to_owned)
    }

    /// The getters below give nothing for a member that is absent or null, and refuse one of another kind.
    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>, String> {
        self.member(name, "a string", Json::as_str)
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str, String> {
        self.text(name)?.filter(|text| !text.is_empty()).ok_or_else(|| format!("the field '{name}' is missing"))
    }

    /// Like Jackson, it also takes a number in a string.
    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        self.member(name, "a whole number", |json| json.plain().parse().ok())
    }

    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        self.member(name, "true or false", |json| json.plain().parse().ok())
    }

    pub(crate) fn list(&self, name: &str) -> Result<&[Json], String> {
        self.member(name, "a list", |json| if let Json::Array(items) = json { Some(&items[..]) } else { None })
            .map(Option::unwrap_or_default)
    }

    pub(crate) fn texts(&self, name: &str) -> Result<Vec<&str>, String> {
        self.list(name)?.iter().map(|item| item.as_str().ok_or_else(|| format!("the field '{name}' must be a list of strings"))).collect()
    }

    pub(crate) fn object(&self, name: &str) -> Result<Option<&Json>, String> {
        self.member(name, "an object", |json| matches!(json, Json::Object(_)).then_some(json))
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&String, &Json)> {
        (if let Json::Object(members) = self { Some(members) } else { None }).into_iter().flatten()
    }

    fn member<'a, T>(&'a self, name: &str, kind: &str, take: impl FnOnce(&'a Json) -> Option<T>) -> Result<Option<T>, String> {
        match &self[name] {
            Json::Null => Ok(None),
            json => take(json).map(Some).ok_or_else(|| format!("the field '{name}' must be {kind}")),
        }
    }
}

impl Index<&str> for Json {
    type Output = Json;

    fn index(&self, name: &str) -> &Json {
        self.get(name).unwrap_or(&Json::Null)
    }
}

impl Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = |text: &str| serde_json::Value::from(text);
        match self {
            Json::Null => f.write_str("null"),
            Json::Boolean(value) => value.fmt(f),
            Json::Number(text) => f.write_str(text),
            Json::Text(text) => quoted(text).fmt(f),
            Json::Array(items) => write!(f, "[{}]", items.iter().map(Json::to_string).collect::<Vec<_>>().join(",")),
            Json::Object(members) => {
                write!(f, "{{{}}}", members.iter().map(|(name, member)| format!("{}:{member}", quoted(name))).collect::<Vec<_>>().join(","))
            }
        }
    }
}

/// Replaces each comment by its line ends and a space.
fn without_comments(text: &str) -> String {
    let (mut clean, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(start) = rest.find(['"', '/']) {
        clean.push_str(&rest[..start]);
        rest = &rest[start..];
        let comment = match rest.as_bytes() {
            [b'/', b'/', ..] => Some(rest.find(['\n', '\r']).unwrap_or(rest.len())),
            [b'/', b'*', ..] => match rest[2..].find("*/") {
                Some(end) => Some(end + 4),
                None => break,
            },
            _ => None,
        };
        let (part, after) = rest.split_at(comment.unwrap_or_else(|| if rest.starts_with('"') { string_length(rest) } else { 1 }));
        match comment {
            Some(_) => clean.extend(part.matches('\n').chain([" "])),
            None => clean.push_str(part),
        }
        rest = after;
    }
    clean + rest
}

/// Returns the bytes of the string with which the text begins, with both quotes.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    let closes = |byte: u8| {
        let was_escaped = is_escaped;
        is_escaped = byte == b'\\' && !was_escaped;
        byte == b'"' && !was_escaped
    };
    text.bytes().skip(1).position(closes).map_or(text.len(), |end| end + 2)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn comments_go_and_digits_stay() {
        let json = Json::parse_with_comments("{/* a\n */ \"u\": \"//x\\\"/*\", // b\n \"n\": 1.10}").unwrap();
        assert_eq!(json.to_string(), r#"{"u":"//x\"/*","n":1.10}"#);
        assert!(Json::parse_with_comments("/*\n*/\n[1 /* open").unwrap_err().starts_with("line 3: "));
    }

    proptest! {
        #[test]
        fn what_is_parsed_prints_as_what_parses_the_same(text in r#"[\[\]{}",:/*\\1é\n ]{0,12}"#) {
            if let Ok(json) = Json::parse_with_comments(&text) {
                prop_assert_eq!(Json::parse(&json.to_string()), Ok(json));
            }
        }
    }
}
