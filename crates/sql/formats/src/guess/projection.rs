//! Decodes only the needed columns of inferred JSON, without a tree. The rest is only validated.
//! Records with a schema are converted to JSON first.
//!
//! Invariant: a record that would change a needed field's type yields a [`SchemaDrift`].

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_data::json::{DIALECT, decode_text};
use ottla_java::json::{Json, Parser};
use ottla_serdes_core::Part;
use ottla_sql_language::times::parse_count;
use ottla_sql_language::{Entries, SqlType, Value, is_system_column};
use ottla_wire::protocol::batch::RecordHeader;

use super::SchemaGuess;
use super::sample::json_text;
use crate::decimals;
use crate::declared::{TopicSchemas, parse_frame};
use crate::error::RecordError;
use crate::inferred_type::{
    DATE_LENGTH, InferredType, Member, StringContent, declared_value, epoch_text, fits_decimal,
    has_utc_offset, is_truncated,
};
use crate::json::{Cursor, as_json, exact_double, skip};
use crate::layout::java_map;

/// The number of short strings that are interned to save allocations.
const INTERNED_STRINGS: usize = 1 << 10;
const MAX_KEPT_BYTES: usize = 24;

/// The columns and fields that a query references, in upper case.
#[derive(Clone, Debug, Default)]
pub struct UsedFields {
    pub names: BTreeSet<String>,
    /// The structs that are used only through named fields.
    pub opened: BTreeSet<String>,
    /// Whether the query selects `*`.
    pub has_star: bool,
}

impl UsedFields {
    pub fn names(&self, name: &str) -> bool {
        match name.is_ascii() {
            true => self.names.iter().any(|own| own.eq_ignore_ascii_case(name)),
            false => self.names.contains(&name.to_uppercase()),
        }
    }
}

/// How a record deviates from the inferred schema, in the fields that the query uses.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SchemaDrift {
    /// Describes a value that does not fit its type. The row is then invalid.
    pub record_mismatch: Option<String>,
    /// A JSON field that is missing from the inferred columns.
    pub member: Option<String>,
    /// A field whose time lost its digits after the milliseconds.
    pub truncated: Option<String>,
    /// The record is the first with its schema, or with a number in a string column.
    pub is_new: bool,
}

impl SchemaDrift {
    pub fn is_none(&self) -> bool {
        self.record_mismatch.is_none()
            && self.member.is_none()
            && self.truncated.is_none()
            && !self.is_new
    }
}

pub struct Projection {
    part: Part,
    schemas: Option<TopicSchemas>,
    /// The current record as JSON, if it has a schema.
    json: Vec<u8>,
    root: Root,
    /// The indexes of the columns to decode.
    wanted: Vec<usize>,
    context: Context,
}

enum Root {
    Columns(Fields),
    Bare(String, Option<Node>),
}

enum Node {
    Scalar(InferredType),
    Array(Box<Node>),
    Map(Box<Node>),
    /// An object that was empty in every sampled record.
    Empty,
    Struct(Fields),
}

struct Fields {
    /// Each field name as spelled in the records, with a decoder if the query uses the field.
    list: Vec<(Box<str>, Option<Node>)>,
    places: HashMap<Box<str>, usize>,
    /// For schemas that spell a field in another case.
    upper_places: HashMap<String, usize>,
    /// Whether the query uses the whole object rather than individual fields.
    is_whole: bool,
}

struct Context {
    interest: UsedFields,
    has_schemas: bool,
    is_time: fn(&str) -> bool,
    texts: Vec<Option<Arc<str>>>,
    surprise: SchemaDrift,
}

impl Projection {
    /// `guess` must not have the KAFKA format, and `used` must have one flag per column.
    pub fn new(
        guess: &SchemaGuess,
        used: &[bool],
        interest: &UsedFields,
        is_time: fn(&str) -> bool,
    ) -> Projection {
        let node = |place: usize| {
            let name = &guess.columns[place].name;
            used[place].then(|| {
                Node::new(
                    &guess.members[place].kind,
                    is_opened(name, interest) && !interest.has_star,
                    interest,
                )
            })
        };

        let root = match guess.spec.is_unwrapped() {
            true => Root::Bare(guess.columns[0].name.to_string(), node(0)),
            false => Root::Columns(Fields::new(
                &guess.members,
                interest.has_star,
                |place, _| node(place),
            )),
        };

        let context = Context {
            interest: interest.clone(),
            has_schemas: guess.schemas.is_some(),
            is_time,
            texts: vec![None; INTERNED_STRINGS],
            surprise: SchemaDrift::default(),
        };

        Projection {
            part: guess.part,
            schemas: guess.schemas.clone(),
            json: Vec::new(),
            root,
            wanted: (0..used.len()).filter(|place| used[*place]).collect(),
            context,
        }
    }

    /// Fills the needed columns of `row`, which has a slot for every column.
    pub fn read(
        &mut self,
        headers: &[RecordHeader],
        bytes: &[u8],
        row: &mut [Value],
    ) -> Result<SchemaDrift, RecordError> {
        self.wanted
            .iter()
            .for_each(|place| row[*place] = Value::Null);

        let outcome = match self
            .schemas
            .as_mut()
            .and_then(|schemas| Some((schemas, parse_frame(self.part, headers, bytes)?)))
        {
            Some((schemas, frame)) => {
                self.context.surprise.is_new = schemas.decode(&frame, &mut self.json)?;
                // Unlike in a plain key, digits are a number here.
                if self.json == b"null" {
                    Ok(())
                } else {
                    self.root
                        .read(Part::Value, &self.json, row, &mut self.context)
                }
            }
            None => self.root.read(self.part, bytes, row, &mut self.context),
        };

        let surprise = std::mem::take(&mut self.context.surprise);
        outcome.map(|()| surprise)
    }
}

impl Root {
    fn read(
        &mut self,
        part: Part,
        bytes: &[u8],
        row: &mut [Value],
        context: &mut Context,
    ) -> Result<(), RecordError> {
        match self {
            Root::Columns(_) if bytes.starts_with(&[0, 0]) => Err(RecordError::bad_record(
                "The record appears to use the Schema Registry wire format",
            )),
            Root::Columns(fields) => {
                let text = decode_text(bytes).map_err(RecordError::bad_record)?;
                let mut cursor = Cursor::new(&text);
                if !cursor.sign(b'{') {
                    return Err(RecordError::bad_record("It is not a JSON object"));
                }
                fields
                    .read(&mut cursor, 0, row, context)
                    .filter(|()| cursor.rest().is_empty())
                    .ok_or_else(|| syntax_error(&text))
            }
            Root::Bare(name, node) => {
                let text = json_text(part, bytes)
                    .ok_or_else(|| RecordError::bad_record("It is not JSON"))?;
                let mut cursor = Cursor::new(text);
                let read = match node {
                    Some(node) => node
                        .read(&mut cursor, 0, name, context)
                        .map(|value| row[0] = value),
                    None => cursor.skip_value(0),
                };
                read.filter(|()| cursor.rest().is_empty())
                    .ok_or_else(|| syntax_error(text))
            }
        }
    }
}

/// Explains why the cursor has rejected a record.
#[cold]
fn syntax_error(text: &str) -> RecordError {
    let mut parser = Parser::new(text, DIALECT);
    let error = skip(&mut parser, 0).and_then(|()| parser.end()).err();
    error.map_or_else(
        || RecordError::bad_record("Its arrays and objects nest too deep"),
        RecordError::bad_record,
    )
}

/// Consumes the comma or the closing bracket after an item. Returns true for the bracket.
#[inline(always)]
fn closes(cursor: &mut Cursor<'_>, bracket: u8) -> Option<bool> {
    if cursor.sign(b',') {
        Some(false)
    } else {
        cursor.sign(bracket).then_some(true)
    }
}

fn is_opened(name: &str, interest: &UsedFields) -> bool {
    interest.opened.contains(&name.to_uppercase())
}

impl Fields {
    fn new(
        members: &[Member],
        is_whole: bool,
        node: impl Fn(usize, &Member) -> Option<Node>,
    ) -> Fields {
        let list: Vec<(Box<str>, _)> = members
            .iter()
            .enumerate()
            .map(|(place, member)| (member.spelling.as_str().into(), node(place, member)))
            .collect();
        let upper_places = members
            .iter()
            .map(|member| member.spelling.to_uppercase())
            .zip(0..)
            .collect();

        Fields {
            upper_places,
            places: list
                .iter()
                .enumerate()
                .map(|(place, (spelling, _))| (spelling.clone(), place))
                .collect(),
            list,
            is_whole,
        }
    }

    /// Reads an object after its opening brace.
    fn read(
        &mut self,
        cursor: &mut Cursor<'_>,
        depth: usize,
        values: &mut [Value],
        context: &mut Context,
    ) -> Option<()> {
        let mut at_object_end = cursor.sign(b'}');
        let mut expected_place = 0;
        while !at_object_end {
            let name = cursor.name()?;

            // Try the expected position before hashing: field order rarely varies between records.
            let place = match self.list.get(expected_place) {
                Some((spelling, _)) if **spelling == *name => Some(expected_place),
                _ => self
                    .places
                    .get(&*name)
                    .or_else(|| {
                        context
                            .has_schemas
                            .then(|| self.upper_places.get(&name.to_uppercase()))?
                    })
                    .copied(),
            };

            match place {
                Some(place) => {
                    expected_place = place + 1;
                    match &mut self.list[place].1 {
                        Some(node) => {
                            values[place] = node.read(cursor, depth + 1, &name, context)?
                        }
                        None => cursor.skip_value(depth + 1)?,
                    }
                }
                None => {
                    if (self.is_whole || context.interest.names(&name))
                        && !(depth == 0 && is_system_column(&name))
                    {
                        context
                            .surprise
                            .member
                            .get_or_insert_with(|| name.to_string());
                    }
                    cursor.skip_value(depth + 1)?;
                }
            }

            at_object_end = closes(cursor, b'}')?;
        }

        Some(())
    }
}

impl Node {
    /// If `is_in_parts`, only the struct fields that the query references are decoded.
    fn new(kind: &InferredType, is_in_parts: bool, interest: &UsedFields) -> Node {
        match kind {
            InferredType::Array(item) => Node::Array(Node::new(item, false, interest).into()),
            InferredType::Map(value) => Node::Map(Node::new(value, false, interest).into()),
            InferredType::Struct(members) if members.is_empty() => Node::Empty,
            InferredType::Struct(members) => {
                Node::Struct(Fields::new(members, !is_in_parts, |_, member| {
                    let is_wanted = !is_in_parts || interest.names(&member.name);
                    is_wanted.then(|| {
                        Node::new(
                            &member.kind,
                            is_in_parts && is_opened(&member.name, interest),
                            interest,
                        )
                    })
                }))
            }
            scalar => Node::Scalar(scalar.clone()),
        }
    }

    /// Decodes one value. `name` is the name of the innermost enclosing field.
    fn read(
        &mut self,
        cursor: &mut Cursor<'_>,
        depth: usize,
        name: &str,
        context: &mut Context,
    ) -> Option<Value> {
        match (self, cursor.rest().first()) {
            (Node::Struct(fields), Some(b'{')) => {
                cursor.sign(b'{');
                let mut values = vec![Value::Null; fields.list.len()];
                fields.read(cursor, depth, &mut values, context)?;
                Some(Value::Struct(values.into()))
            }
            (Node::Array(item), Some(b'[')) => {
                cursor.sign(b'[');
                let mut items = Vec::new();
                let mut at_end = cursor.sign(b']');
                while !at_end {
                    items.push(item.read(cursor, depth + 1, name, context)?);
                    at_end = closes(cursor, b']')?;
                }
                Some(Value::Array(items.into()))
            }
            (Node::Map(value), Some(b'{')) => {
                cursor.sign(b'{');
                let mut entries = Entries::new();
                let mut at_end = cursor.sign(b'}');
                while !at_end {
                    entries.insert(
                        Value::from(&*cursor.name()?),
                        value.read(cursor, depth + 1, name, context)?,
                    );
                    at_end = closes(cursor, b'}')?;
                }
                Some(java_map(entries, !context.has_schemas))
            }
            (node, first) => {
                if matches!(
                    node,
                    Node::Scalar(InferredType::BigInt | InferredType::Declared(SqlType::BigInt))
                ) && let Some(number) = cursor.plain_integer()
                {
                    return Some(Value::BigInt(number));
                }

                if matches!(first, Some(b'{' | b'[')) {
                    // Check the depth from the record's root; the tree parser would count only from
                    // here.
                    Cursor::clone(cursor).skip_value(depth)?;
                }

                let json = cursor
                    .plain_text()
                    .map(|text| Json::String(text.into()))
                    .or_else(|| cursor.value())?;
                Some(
                    node.value(&json, name, context)
                        .unwrap_or_else(|| context.record_mismatch(name)),
                )
            }
        }
    }

    fn value(&mut self, json: &Json<'_>, name: &str, context: &mut Context) -> Option<Value> {
        match (self, json) {
            (_, Json::Null) => Some(Value::Null),
            (Node::Scalar(InferredType::BigInt), _) => json.as_long().map(Value::BigInt),
            // Map -0.0 to 0.0 to match Jackson, which parses via BigDecimal.
            (Node::Scalar(InferredType::Double), _) => exact_double(json)
                .map(|number| Value::Double(if number == 0.0 { 0.0 } else { number })),
            (
                Node::Scalar(
                    InferredType::Text(_)
                    | InferredType::TimesOfDay
                    | InferredType::Declared(SqlType::String),
                ),
                Json::String(text),
            ) => Some(context.text(text)),
            (Node::Scalar(InferredType::Declared(sql_type)), _) => {
                if is_truncated(json, sql_type) {
                    context.surprise.truncated = Some(name.to_owned());
                }
                declared_value(json, sql_type)
            }
            (Node::Scalar(InferredType::Dates), Json::String(text))
                if text.len() <= DATE_LENGTH && (context.is_time)(text) =>
            {
                Some(context.text(text))
            }
            (Node::Scalar(InferredType::LocalTimes), Json::String(text))
                if !has_utc_offset(text) && (context.is_time)(text) =>
            {
                Some(context.text(text))
            }
            (Node::Scalar(InferredType::EpochCounts { digits }), _) => json
                .as_str()
                .map_or_else(|| json.as_long(), |text| parse_count(text, *digits))
                .map(Value::BigInt),
            (Node::Scalar(InferredType::EpochTimes { digits, is_local }), Json::Number(count)) => {
                epoch_text(count, *digits, *is_local).map(Value::from)
            }
            (
                Node::Scalar(InferredType::Times | InferredType::EpochTimes { .. }),
                Json::String(text),
            ) if (context.is_time)(text) => Some(context.text(text)),
            (Node::Scalar(InferredType::Boolean), Json::Bool(value)) => {
                Some(Value::Boolean(*value))
            }
            (Node::Scalar(InferredType::Decimal), Json::Number(text)) if fits_decimal(text) => {
                decimals::parse(text).ok().map(Value::from)
            }
            (Node::Scalar(InferredType::Text(mixture)), _) => {
                if matches!(json, Json::Number(_)) && *mixture != StringContent::Numbers {
                    *mixture = StringContent::Numbers;
                    context.surprise.is_new = true;
                }
                Some(as_json(json).into())
            }
            (Node::Empty, Json::Object(members)) if members.is_empty() => Some(Value::map([])),
            _ => None,
        }
    }
}

impl Context {
    fn text(&mut self, text: &str) -> Value {
        if text.len() > MAX_KEPT_BYTES {
            return text.into();
        }
        let hash = text.bytes().fold(0_usize, |hash, byte| {
            hash.wrapping_mul(31).wrapping_add(byte.into())
        });
        match &mut self.texts[hash % INTERNED_STRINGS] {
            Some(kept) if **kept == *text => Value::String(Arc::clone(kept)),
            other => Value::String(Arc::clone(other.insert(text.into()))),
        }
    }

    #[cold]
    fn record_mismatch(&mut self, name: &str) -> Value {
        self.surprise
            .record_mismatch
            .get_or_insert_with(|| format!("The value of '{name}' does not fit the guessed type"));
        Value::Null
    }
}
