//! Offers a topic as a stream, with the columns that the registry or a sample of its records shows.

use std::collections::HashSet;

use bytes::Bytes;
use ottla_client::ConsumerRecord;
use ottla_data::json::DIALECT;
use ottla_java::json::{Json, Parser};
use ottla_sql::Source;
use ottla_sql_formats::{Format, FormatSpec, Part, SchemaRegistry, guess, infer};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::lexer::{TokenKind, tokens};
use ottla_sql_language::{Column, Field, Name, Quoting, SqlResult, SqlType, is_system_column, quoted, quoted_if_needed};

use super::reader::{Cluster, Spans};

/// So many records are taken from the start of a topic, and as many from its end.
const SAMPLE: i64 = 500;
const SAMPLE_BYTES: usize = 32 << 20;
/// A zero and the four bytes of the id.
const SCHEMA_ID_BYTES: usize = 5;

/// A topic, and the records from which its columns are guessed.
pub(super) struct Offer {
    pub(super) name: Name,
    pub(super) topic: String,
    keys: Vec<Bytes>,
    values: Vec<Bytes>,
}

impl Offer {
    pub(super) async fn sample(cluster: &Cluster, name: Name, topic: String) -> anyhow::Result<Offer> {
        let spans = cluster.spans(&topic).await?;
        let mut offer = Offer { name, topic, keys: Vec::new(), values: Vec::new() };
        let each = (SAMPLE / spans.values().filter(|span| !span.is_empty()).count().max(1) as i64).max(10);
        let first: Spans = spans.iter().map(|(partition, span)| (partition.clone(), span.start..span.end.min(span.start + each))).collect();
        let last: Spans =
            spans.iter().map(|(partition, span)| (partition.clone(), (span.start + each).max(span.end - each)..span.end)).collect();
        for part in [first, last] {
            let (mut reading, mut bytes) = (cluster.read(&part)?, 0);
            while bytes < SAMPLE_BYTES
                && let records @ [_, ..] = &reading.next().await?[..]
            {
                bytes += records.iter().map(|record| offer.add(record)).sum::<usize>();
            }
        }
        // Both ends may hold nothing but aborted records or tombstones.
        if offer.values.is_empty() && spans.values().any(|span| span.end - span.start > 2 * each) {
            let (mut reading, mut bytes) = (cluster.read(&spans)?, 0);
            while offer.values.is_empty()
                && bytes < SAMPLE_BYTES
                && let records @ [_, ..] = &reading.next().await?[..]
            {
                bytes += records.iter().map(|record| offer.add(record)).sum::<usize>();
            }
        }
        Ok(offer)
    }

    /// Adds a record to the sample, and returns its size.
    pub(super) fn add(&mut self, record: &ConsumerRecord) -> usize {
        self.keys.extend(record.key.clone());
        self.values.extend(record.value.clone());
        [&record.key, &record.value].into_iter().flatten().map(Bytes::len).sum()
    }

    pub(super) fn source(&self, registry: Option<&dyn SchemaRegistry>) -> SqlResult<Source> {
        let guess = |part, sample: &[Bytes]| guess(&self.topic, part, &sample.iter().map(|bytes| &bytes[..]).collect::<Vec<_>>(), registry);
        let (mut key, value) = (guess(Part::Key, &self.keys)?, guess(Part::Value, &self.values)?);
        let mut taken: HashSet<Name> = key.columns.iter().chain(&value.columns).map(|column| column.name.clone()).collect();
        for column in key.columns.iter_mut().filter(|column| value.columns.iter().any(|other| other.name == column.name)) {
            let field = column.name.clone();
            while !taken.insert(column.name.clone()) {
                column.name = format!("{}_", column.name).into();
            }
            key.spec.renamed.insert(column.name.clone(), field);
        }
        Ok(Source {
            name: self.name.clone(),
            kind: SourceKind::Stream,
            schema: key.columns.into_iter().chain(value.columns).collect(),
            topic: self.topic.clone(),
            key_format: key.spec,
            window: None,
            value_format: value.spec,
            timestamp: None,
            statement: String::new(),
            is_source: true,
            is_derived: false,
        })
    }

    /// Returns the fields that cannot be columns, because SQL keeps their names for itself.
    pub(super) fn hidden_fields(&self, source: &Source, registry: Option<&dyn SchemaRegistry>) -> Vec<String> {
        let mut names: Vec<String> = match registry.filter(|_| source.value_format.format.uses_registry()) {
            Some(registry) => {
                let inferred = infer(registry, Some(&self.topic), Part::Value, &source.value_format);
                inferred.into_iter().flat_map(|inferred| inferred.columns).map(|column| column.name.to_string()).collect()
            }
            None => {
                let objects =
                    self.values.iter().filter_map(|value| if let Some(Json::Object(members)) = json(value) { Some(members) } else { None });
                objects.flatten().map(|(name, _)| name.into_owned()).collect()
            }
        };
        names.retain(|name| is_system_column(name));
        names.sort();
        names.dedup();
        names
    }
}

fn json(bytes: &[u8]) -> Option<Json<'_>> {
    Parser::new(str::from_utf8(bytes).ok()?, DIALECT).value().ok()
}

/// Finds the members of JSON records that the guessed columns leave out. A JSON Schema allows
/// members that it does not name, so its records can have such members too.
pub(super) struct Coverage {
    key: Option<Shape>,
    value: Option<Shape>,
}

/// What the columns take of a key or a value.
struct Shape {
    sql_type: SqlType,
    /// How many bytes stand before the JSON.
    prefix: usize,
}

impl Shape {
    fn of<'a>(spec: &FormatSpec, columns: impl Iterator<Item = &'a Column>) -> Option<Shape> {
        let prefix = match spec.format {
            Format::Json => 0,
            Format::JsonSr => SCHEMA_ID_BYTES,
            _ => return None,
        };
        let mut fields = columns.map(|column| Field::new(column.name.clone(), column.sql_type.clone()));
        let sql_type = if spec.is_unwrapped() { fields.next()?.sql_type } else { SqlType::Struct(fields.collect()) };
        Some(Shape { sql_type, prefix })
    }
}

impl Coverage {
    pub(super) fn of(source: &Source) -> Coverage {
        Coverage { key: Shape::of(&source.key_format, source.schema.key()), value: Shape::of(&source.value_format, source.schema.value()) }
    }

    pub(super) fn missed(&self, record: &ConsumerRecord) -> Option<String> {
        [(&self.key, &record.key), (&self.value, &record.value)].into_iter().find_map(|(shape, bytes)| {
            let (shape, bytes) = (shape.as_ref()?, bytes.as_ref()?);
            missed(&json(bytes.get(shape.prefix..)?)?, &shape.sql_type)
        })
    }
}

/// Whether a field stands for one choice of a schema's `oneOf`, and not for a member.
fn is_choice(field: &Field) -> bool {
    ["IO.CONFLUENT.CONNECT.JSON.ONEOF.FIELD.", "CONNECT_UNION_FIELD_"]
        .iter()
        .any(|start| field.name.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start)))
}

fn missed(node: &Json<'_>, sql_type: &SqlType) -> Option<String> {
    match (node, sql_type) {
        (Json::Array(items), SqlType::Array(item)) => items.iter().find_map(|node| missed(node, item)),
        (Json::Object(members), SqlType::Map(_, value)) => members.iter().find_map(|(_, node)| missed(node, value)),
        (Json::Object(members), SqlType::Struct(fields)) if !fields.first().is_some_and(is_choice) => {
            let mut taken = HashSet::new();
            members.iter().find_map(|(name, node)| match sql_type.field(name).or_else(|| sql_type.field(&name.to_uppercase())) {
                Some((index, field)) if taken.insert(index) => missed(node, field),
                _ => (!is_system_column(name)).then(|| name.to_string()),
            })
        }
        _ => None,
    }
}

/// Returns the statement that declares these columns.
pub(super) fn declaration(source: &Source) -> String {
    let columns: Vec<String> = source.schema.columns.iter().map(|column| column.to_sql(Quoting::IfNeeded)).collect();
    let (key, value) = (source.key_format.format.name(), source.value_format.format.name());
    let bare = if source.value_format.is_unwrapped() { ", WRAP_SINGLE_VALUE=false" } else { "" };
    let with = format!("KAFKA_TOPIC='{}', KEY_FORMAT='{key}', VALUE_FORMAT='{value}'{bare}", source.topic);
    format!("CREATE STREAM {} ({}) WITH ({with});", quoted_if_needed(&source.name), columns.join(", "))
}

/// Returns the words that follow `FROM`, `JOIN` or `DESCRIBE`, as far as a topic's name could go.
pub(super) fn source_words(statement: &str) -> Vec<std::ops::Range<usize>> {
    let words: Vec<_> = tokens(statement).filter(|token| !token.is_trivia()).collect();
    let names_source = |index: &usize| {
        ["FROM", "JOIN", "DESCRIBE"].iter().any(|word| words[index - 1].is(word))
            && !index.checked_sub(2).is_some_and(|before| words[before].is("DISTINCT"))
    };
    let range = |index: usize| {
        let start = words[index].place.start as usize;
        let length = statement[start..].bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte)).count();
        let length = statement[start..start + length].find("--").unwrap_or(length);
        start..start + if words[index].kind == TokenKind::QuotedName { words[index].text.len() } else { length }
    };
    (1..words.len()).filter(names_source).map(range).collect()
}

/// Makes a name of each topic with dots or hyphens. A source cannot have a dot in its name, so it gets an
/// underscore, which Kafka does not tell apart from a dot either.
pub(crate) fn with_quoted_topics(statement: &str) -> String {
    let mut statement = statement.to_owned();
    for range in source_words(&statement).into_iter().rev() {
        let word = &statement[range.clone()];
        if word.contains(['.', '-']) {
            let name = if word.starts_with(['`', '"']) { word.to_owned() } else { quoted(word) }.replace('.', "_");
            statement.replace_range(range, &name);
        }
    }
    statement
}
