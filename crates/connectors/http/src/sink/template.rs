//! String templates with `${topic}`, `${key}` and `${FIELD}`, filled in from each record.

use ottla_connect_api::{ConnectError, Record, Result, Value};
use ottla_connector_kit::bad_records::{missing_field, shape_error};
use ottla_connector_kit::url;
use ottla_data::java_text::exact_text;

/// Alternating literals and variable names, starting and ending with a literal.
pub(super) struct Template(Vec<String>);

impl Template {
    /// Splits `text` into alternating literals and variable names, starting and ending with a
    /// literal.
    pub(super) fn parse(text: &str) -> Result<Template, &'static str> {
        let mut pieces = text.split("${");
        let mut parts = vec![pieces.next().unwrap_or_default().to_owned()];
        for piece in pieces {
            let (name, after) = piece
                .split_once('}')
                .filter(|(name, _)| !name.is_empty())
                .ok_or("expected a name and } after ${")?;
            // An unresolved secret reference would otherwise be treated as a field name.
            if name.contains(':') {
                return Err(
                    "a reference of the form ${PROVIDER:...} was not replaced: check the worker's \
                     config.providers",
                );
            }
            parts.extend([name.to_owned(), after.to_owned()]);
        }
        Ok(Template(parts))
    }

    /// Parses a URL template. Variables are allowed only in the path and the query.
    pub(super) fn parse_url(text: &str) -> Result<Template, &'static str> {
        let template = Template::parse(text)?;
        if template.0.len() > 1
            && !template.0[0]
                .split_once("://")
                .is_some_and(|(_, rest)| rest.contains(['/', '?']))
        {
            return Err("a variable may only stand in the path or in the query");
        }
        url::parse(&template.0.join(""))?;
        Ok(template)
    }

    /// Returns whether the template uses record data other than the topic name.
    pub(super) fn depends_on_record(&self) -> bool {
        self.0.iter().skip(1).step_by(2).any(|name| name != "topic")
    }

    /// Returns the URL template for deletes. Appends the key if the URL does not identify a record,
    /// because a tombstone would otherwise delete the whole collection.
    pub(super) fn to_delete_template(&self) -> Template {
        let mut parts = self.0.clone();
        if !self.depends_on_record() {
            // Insert the `key` variable before the query, or else at the end.
            let place = parts
                .iter()
                .position(|part| part.contains('?'))
                .unwrap_or(parts.len() - 1);
            let (path, query) =
                self.0[place].split_at(self.0[place].find('?').unwrap_or(self.0[place].len()));
            parts.splice(
                place..=place,
                [
                    format!("{}/", path.trim_end_matches('/')),
                    "key".to_owned(),
                    query.to_owned(),
                ],
            );
        }
        Template(parts)
    }

    pub(super) fn fill(&self, record: &Record) -> Result<String> {
        self.fill_with(record, &|_, value| Ok(value))
    }

    pub(super) fn fill_url(&self, record: &Record) -> Result<String> {
        let url = self.fill_with(record, &|name, value| match value.as_str() {
            // These change the path even when escaped, so a DELETE could hit a whole collection.
            "" | "." | ".." => Err(ConnectError::data(format!(
                "${{{name}}} is {value:?}, which is not allowed in a URL"
            ))),
            _ => Ok(url::escape(&value)),
        })?;
        url::parse(&url).map_err(|_| ConnectError::data("the record makes the URL too long"))?;
        Ok(url)
    }

    fn fill_with(
        &self,
        record: &Record,
        escape: &dyn Fn(&str, String) -> Result<String>,
    ) -> Result<String> {
        let mut text = self.0[0].clone();
        for pair in self.0[1..].chunks(2) {
            text += &escape(&pair[0], resolve_variable(&pair[0], record)?)?;
            text += &pair[1];
        }
        Ok(text)
    }
}

/// Returns the text for a variable: the topic, the key, or a field of the value, by name or by
/// dotted path.
fn resolve_variable(name: &str, record: &Record) -> Result<String> {
    let whole = &record.value.value;
    let (data, value) = match name {
        "topic" => return Ok(record.topic.to_string()),
        "key" => (&record.key, Some(&record.key.value)),
        _ => (
            &record.value,
            whole
                .get(name)
                .or_else(|| name.split('.').try_fold(whole, Value::get)),
        ),
    };

    let absent = || format!("the record has no value for ${{{name}}}");
    match value {
        None => Err(missing_field(data, name, absent())),
        Some(Value::Null) => Err(ConnectError::data(absent())),
        Some(Value::Array(_) | Value::Map(_) | Value::Struct(_)) => Err(shape_error(
            data,
            format!("${{{name}}} is not a single value"),
        )),
        Some(Value::Bytes(bytes)) => String::from_utf8(bytes.to_vec())
            .map_err(|_| ConnectError::data(format!("${{{name}}} is not text"))),
        Some(value) => Ok(exact_text(value)),
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::Data;
    use proptest::prelude::*;

    use super::*;

    fn url_for(key: &str) -> Result<String> {
        let value = Value::Map(vec![("a".into(), Value::Map(vec![("b".into(), 7.into())]))]);
        let record = Record::new("t", Data::schemaless(key), Data::schemaless(value));
        Template::parse_url("http://h/${topic}/${key}?n=${a.b}")
            .unwrap()
            .fill_url(&record)
    }

    #[test]
    fn values_are_escaped_and_cannot_choose_the_server() {
        assert_eq!(
            url_for("../a b?ü#").unwrap(),
            "http://h/t/..%2Fa%20b%3F%C3%BC%23?n=7"
        );
        assert!(
            url_for("..").is_err() && url_for("").is_err() && url_for(&"k".repeat(70_000)).is_err()
        );
        for wrong in [
            "http://${key}/a",
            "http://h${key}",
            "${key}",
            "http://h/${key",
            "http://h/${file:/a:b}",
        ] {
            assert!(Template::parse_url(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn urls_keep_subsecond_precision() {
        let url = |ms| {
            Template::parse("${key}").unwrap().fill(&Record::new(
                "t",
                Data::schemaless(Value::Timestamp(ms)),
                Data::default(),
            ))
        };
        assert_eq!(
            [1000, 1007].map(|ms| url(ms).unwrap()),
            [
                "Thu Jan 01 00:00:01 UTC 1970",
                "Thu Jan 01 00:00:01.007 UTC 1970"
            ]
        );
    }

    #[test]
    fn a_delete_url_identifies_its_record() {
        let record = Record::new("t", Data::schemaless("k"), Data::default());
        let deleted = |url| {
            Template::parse_url(url)
                .unwrap()
                .to_delete_template()
                .fill_url(&record)
                .unwrap()
        };
        let urls = [
            "http://h",
            "http://h/${topic}/?in=${topic}",
            "http://h/a?id=${key}",
        ];
        assert_eq!(
            urls.map(deleted),
            ["http://h/k", "http://h/t/k?in=t", "http://h/a?id=k"]
        );
    }

    proptest! {
        #[test]
        fn any_key_stays_one_segment(key in ".{3,20}") {
            let url = url::parse(&url_for(&key).unwrap()).unwrap();
            prop_assert_eq!((url.host(), url.path().split('/').count(), url.query()), (Some("h"), 3, Some("n=7")));
        }

        #[test]
        fn any_text_is_parsed_or_refused(text in "[${}a:/ü]{0,12}") {
            if let Ok(template) = Template::parse(&text) {
                prop_assert_eq!(template.0.len() % 2, 1);
            }
        }
    }

    #[test]
    fn a_variable_that_the_schema_cannot_fill_is_not_a_data_error() {
        use ottla_connect_api::{ErrorKind, Field, Schema, SchemaRef, Struct, Type};

        let inner =
            Schema::structure(vec![Field::new("b", Schema::new(Type::Int32))]).with_optional(true);
        let schema: SchemaRef = Schema::structure(vec![Field::new("a", inner)]).into();
        let data = Data::new(schema.clone(), Struct::new(schema, vec![Value::Null]));
        let kinds = ["key", "typo", "a.typo", "a", "a.b"].map(|name| {
            resolve_variable(name, &Record::new("t", data.clone(), data.clone()))
                .unwrap_err()
                .kind()
        });
        assert_eq!(
            kinds,
            [
                ErrorKind::Failed,
                ErrorKind::Failed,
                ErrorKind::Failed,
                ErrorKind::Data,
                ErrorKind::Data
            ]
        );
    }
}
