//! Guesses the format and the columns of a topic from a sample of its records.

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;
use ottla_data::registry::Options;
use ottla_java::json::{Json, is_integer};
use ottla_schema::{SchemaType, limits};
use ottla_serdes::internal::{Framed, Part, SchemaId};
use ottla_sql_language::{Column, Field, Namespace, SqlError, SqlResult, SqlType, is_system_column};

use crate::format::{Format, FormatSpec, Wrapping, property};
use crate::registered::Physical;
use crate::registry::{SchemaRegistry, StoredSchema, subject};
use crate::schemas::columns_of;

/// The most columns that a guess has. Members that first occur after them are left out.
const MAX_COLUMNS: usize = 1_000;
/// An inner object with more distinct names is taken for a map.
const MAX_FIELDS: usize = 200;
/// What nests deeper is a STRING with its JSON.
const MAX_DEPTH: usize = 16;
/// So many schemas of a topic are compared with its columns, and so many differences are told.
const MAX_SCHEMAS: usize = 1_000;
const MAX_OMISSIONS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guess {
    /// It is strict unless the columns come from a JSON or Protobuf schema.
    pub spec: FormatSpec,
    /// A key is one column, ROWKEY, or none if no record has a key. A bare value is ROWVAL. Other
    /// names are in upper case, unless two would then be the same.
    pub columns: Vec<Column>,
}

/// Guesses from the keys or the values of some records, oldest first and without those that are
/// null. Without a sample it takes the topic's subject, if there is one.
pub fn guess(topic: &str, part: Part, sample: &[&[u8]], registry: Option<&dyn SchemaRegistry>) -> SqlResult<Guess> {
    let frames = sample.iter().filter_map(|bytes| Framed::read(part, &[], bytes).filter(|_| bytes.len() > 5));
    let frames: Vec<Framed<'_>> = frames.filter(|frame| matches!(frame.id, SchemaId::Id(1..0x10_0000))).collect();
    let is_framed = frames.len() * 2 > sample.len();
    if let Some(registry) = registry.filter(|_| is_framed || sample.is_empty()) {
        let subject = subject(topic, part);
        let failed = |error| SqlError::new(format!("Cannot read the schema of the subject {subject}: {error}"));
        let latest = registry.latest(&subject).map_err(failed)?;
        // Without a subject, bytes may only look like an id, as a long with a window does.
        if latest.is_none() && registry.is_discovered() {
            return guess(topic, part, sample, None);
        }
        let written = frames.last().map(|frame| registry.schema(frame.id, Some(&subject))).transpose().map_err(failed)?.flatten();
        // Such keys have a window after them, or only look as if they had a schema.
        if part == Part::Key && written.as_ref().zip(frames.last()).is_some_and(|(stored, last)| reads_none(stored, last.id, &frames)) {
            return Ok(from_sample(sample, part));
        }
        // The latest schema has the columns that newer records will have. Only the record itself
        // tells which message of a Protobuf file it is.
        let message = written.as_ref().zip(frames.last()).and_then(|(stored, frame)| Physical::message_of(stored, frame));
        let newer = latest.filter(|latest| match &written {
            Some(written) => written.schema.schema_type == latest.schema.schema_type,
            None => sample.is_empty(),
        });
        match (newer.map(|stored| from_schema(&stored, message.clone(), part)), written) {
            (Some(Ok(found)), _) => return Ok(found),
            (_, Some(stored)) => return from_schema(&stored, message, part),
            (Some(Err(error)), None) => return Err(error),
            (None, None) => {}
        }
    }
    // The integer 0x0000_0001_0000_0000 also begins like a frame.
    if is_framed && sample.iter().any(|bytes| bytes.len() != 8) {
        let next = if registry.is_some() { "the registry does not know them; check its URL" } else { "give the URL of the registry" };
        return Err(SqlError::new(format!("The {}s of the topic {topic} name schemas of a Schema Registry: {next}", part.name())));
    }
    Ok(from_sample(sample, part))
}

/// Returns whether the schema with this id is Avro's, and reads none of its records to the end.
fn reads_none(stored: &StoredSchema, id: SchemaId, frames: &[Framed<'_>]) -> bool {
    let options = Options { refuses_leftovers: true, ..Options::default() };
    let fails = |physical: Physical| frames.iter().filter(|frame| frame.id == id).all(|frame| physical.read(frame.data()).is_err());
    stored.schema.schema_type == SchemaType::Avro && Physical::at(stored, &[], options).is_ok_and(fails)
}

/// Finds the fields that the records of a topic have by their own schemas, and its columns lack.
#[derive(Default)]
pub struct Omissions {
    /// The schemas that have been looked at, each with whether it was that of a key, and with the
    /// indexes of a Protobuf message.
    seen: HashSet<(bool, SchemaId, Vec<i32>)>,
    told: usize,
}

impl Omissions {
    /// Returns such a field for the first key or value of a schema, and for a few schemas only.
    pub fn find(
        &mut self,
        topic: &str,
        (part, bytes): (Part, &[u8]),
        spec: &FormatSpec,
        columns: &[Column],
        registry: &dyn SchemaRegistry,
    ) -> Option<String> {
        let (format, is_key) = (spec.format, part == Part::Key);
        if !format.uses_registry() || self.told >= MAX_OMISSIONS || self.seen.len() >= MAX_SCHEMAS {
            return None;
        }
        let (frame, mut buffer) = (Framed::read(part, &[], bytes)?, [0; limits::DEPTH]);
        let path = if format == Format::Protobuf { frame.message(&mut buffer).ok()?.0.to_vec() } else { Vec::new() };
        if !self.seen.insert((is_key, frame.id, path)) {
            return None;
        }
        let stored = registry.schema(frame.id, Some(&subject(topic, part))).ok()??;
        let own = from_schema(&stored, Physical::message_of(&stored, &frame), part).ok()?;
        let namespace = if is_key { Namespace::Key } else { Namespace::Value };
        let whole = |columns: &[Column]| {
            let of_part = columns.iter().filter(|column| column.namespace == namespace);
            SqlType::Struct(of_part.map(|column| Field::new(column.name.clone(), column.sql_type.clone())).collect())
        };
        omitted(&whole(&own.columns), &whole(&spec.as_written(columns))).inspect(|_| self.told += 1)
    }
}

fn omitted(own: &SqlType, shown: &SqlType) -> Option<String> {
    match (own, shown) {
        (SqlType::Array(own), SqlType::Array(shown)) | (SqlType::Map(_, own), SqlType::Map(_, shown)) => omitted(own, shown),
        (SqlType::Struct(fields), SqlType::Struct(others)) => {
            fields.iter().find_map(|field| match others.iter().find(|other| other.name.eq_ignore_ascii_case(&field.name)) {
                Some(other) => omitted(&field.sql_type, &other.sql_type).map(|inner| format!("{}->{inner}", field.name)),
                None => Some(field.name.to_string()),
            })
        }
        _ => None,
    }
}

fn from_schema(stored: &StoredSchema, message: Option<String>, part: Part) -> SqlResult<Guess> {
    let mut spec = match stored.schema.schema_type {
        SchemaType::Avro => FormatSpec { is_strict: true, ..FormatSpec::new(Format::Avro) },
        SchemaType::Json => FormatSpec::new(Format::JsonSr),
        SchemaType::Protobuf => FormatSpec::new(Format::Protobuf).with(property::UNWRAP_PRIMITIVES, "true"),
    };
    if let Some(name) = message {
        spec = spec.with(property::FULL_SCHEMA_NAME, name);
    }
    let bare = spec.clone().with_wrapping(spec.format.key_wrapping(1));
    let candidates = if part == Part::Key { [&bare, &bare] } else { [&spec, &bare] };
    let mut failure = None;
    for (spec, keeps_case) in candidates.into_iter().flat_map(|spec| [(spec, false), (spec, true)]) {
        match columns_of(stored, part, spec, keeps_case) {
            Ok(mut columns) => {
                columns.retain(|column| !is_system_column(&column.name));
                return Ok(Guess { spec: spec.clone(), columns });
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    let reason = failure.map(|error| error.message).unwrap_or_default();
    Err(SqlError::new(format!("The schema {} gives no columns: {reason}", stored.id)))
}

fn from_sample(sample: &[&[u8]], part: Part) -> Guess {
    let guess = |format, wrapping, fields: Vec<Field>| {
        let namespace = if part == Part::Key { Namespace::Key } else { Namespace::Value };
        let columns = fields.into_iter().map(|field| Column { name: field.name, sql_type: field.sql_type, namespace: namespace.clone() });
        Guess { spec: FormatSpec { is_strict: true, wrapping, ..FormatSpec::new(format) }, columns: columns.collect() }
    };
    let bare = |sql_type| vec![Field::new(if part == Part::Key { "ROWKEY" } else { "ROWVAL" }, sql_type)];
    if sample.is_empty() {
        return guess(Format::Kafka, None, if part == Part::Key { Vec::new() } else { bare(SqlType::String) });
    }
    let documents: Vec<Json<'_>> = sample.iter().filter_map(|bytes| document(bytes)).collect();
    let objects: Vec<&Json<'_>> = documents.iter().filter(|node| matches!(node, Json::Object(_))).collect();
    if part == Part::Value && objects.len() * 2 > sample.len() {
        let mut fields = fields_of(&objects, MAX_COLUMNS, 0).0;
        fields.retain(|field| !is_system_column(&field.name));
        if !fields.is_empty() {
            return guess(Format::Json, None, fields);
        }
    }
    // A key of digits is more often a text than a number, and the next one may have a letter.
    let is_json = |node: &Json<'_>| part == Part::Value || matches!(node, Json::Object(_) | Json::Array(_) | Json::String(_));
    if documents.len() == sample.len() && documents.iter().all(is_json) {
        let sql_type = type_of(&documents.iter().collect::<Vec<_>>(), 0);
        if part == Part::Value || !sql_type.contains(&|inner| matches!(inner, SqlType::Map(..))) {
            return guess(Format::Json, Some(Wrapping::Unwrap), bare(sql_type));
        }
    }
    let is_text = |bytes: &&[u8]| str::from_utf8(bytes).is_ok_and(|text| !text.contains(|it: char| it.is_control() && !it.is_whitespace()));
    let sql_type = if sample.iter().all(is_text) {
        SqlType::String
    } else if sample.iter().all(|bytes| bytes.len() == 4) {
        SqlType::Integer
    } else if sample.iter().all(|bytes| bytes.len() == 8) {
        // Counts, ids and times begin with two bytes of their sign; doubles of common sizes do not.
        let is_double = |bytes: &&[u8]| matches!(bytes[0] & 0x7f, 0x3e..=0x43) || bytes.iter().all(|byte| *byte == 0);
        if sample.iter().all(is_double) && sample.iter().any(|bytes| bytes[0] != 0) { SqlType::Double } else { SqlType::BigInt }
    } else {
        SqlType::Bytes
    };
    guess(Format::Kafka, None, bare(sql_type))
}

/// Returns the JSON that these bytes are, from the first to the last.
fn document(bytes: &[u8]) -> Option<Json<'_>> {
    let text = str::from_utf8(bytes).ok()?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).trim_matches([' ', '\t', '\n', '\r']);
    // A number with a leading zero is a code, which would lose that zero.
    let is_code = matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..]);
    crate::json::document(text, true).ok().filter(|_| !is_code)
}

/// Returns the fields of objects, and whether there were more than `most`.
fn fields_of(objects: &[&Json<'_>], most: usize, depth: usize) -> (Vec<Field>, bool) {
    let (mut values, mut has_more) = (IndexMap::<&str, Vec<&Json<'_>>>::new(), false);
    for (name, value) in objects.iter().filter_map(|object| object.members()).flatten().filter(|(name, _)| !name.is_empty()) {
        if values.len() < most || values.contains_key(&**name) {
            values.entry(name).or_default().push(value);
        } else {
            has_more = true;
        }
    }
    let mut spellings = HashMap::<String, usize>::new();
    values.keys().for_each(|name| *spellings.entry(name.to_uppercase()).or_default() += 1);
    let field = |(name, values): (&&str, &Vec<&Json<'_>>)| {
        let upper = Some(name.to_uppercase()).filter(|upper| spellings[upper] == 1 && (depth > 0 || !is_system_column(upper)));
        Field::new(upper.unwrap_or_else(|| (*name).to_owned()), type_of(values, depth + 1))
    };
    (if has_more && depth > 0 { Vec::new() } else { values.iter().map(field).collect() }, has_more)
}

/// Returns the narrowest type that holds all these values. A STRING holds anything.
fn type_of(values: &[&Json<'_>], depth: usize) -> SqlType {
    let values: Vec<&Json<'_>> = values.iter().copied().filter(|node| !matches!(node, Json::Null)).collect();
    let all = |test: fn(&Json<'_>) -> bool| !values.is_empty() && depth <= MAX_DEPTH && values.iter().all(|node| test(node));
    if all(|node| matches!(node, Json::Bool(_))) {
        SqlType::Boolean
    } else if all(|node| node.as_long().is_some()) {
        SqlType::BigInt
    } else if all(|node| matches!(node, Json::Number(text) if is_integer(text) && text.len() <= 38)) {
        SqlType::Decimal { precision: 38, scale: 0 }
    } else if all(|node| crate::json::exact_double(node).is_some()) {
        SqlType::Double
    } else if all(|node| matches!(node, Json::Array(_))) {
        let items = values.iter().flat_map(|node| if let Json::Array(items) = node { &items[..] } else { &[] });
        SqlType::array(type_of(&items.collect::<Vec<_>>(), depth + 1))
    } else if all(|node| matches!(node, Json::Object(_))) {
        match fields_of(&values, MAX_FIELDS, depth.max(1)) {
            (fields, false) if !fields.is_empty() => SqlType::Struct(fields.into()),
            _ => {
                let inner: Vec<&Json<'_>> = values.iter().filter_map(|node| node.members()).flat_map(|members| members.values()).collect();
                SqlType::map(SqlType::String, type_of(&inner, depth + 1))
            }
        }
    } else {
        SqlType::String
    }
}
