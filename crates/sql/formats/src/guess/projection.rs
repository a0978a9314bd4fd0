//! Decodes only the needed columns of inferred JSON, without a tree. The rest is only validated.
//!
//! Invariant: a record that would change a needed field's type yields a [`SchemaDrift`].

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_data::json::{DIALECT, decode_text};
use ottla_java::json::{Json, Parser, SyntaxError};
use ottla_serdes::internal::Part;
use ottla_sql_language::{Entries, Value, is_system_column};

use super::SchemaGuess;
use super::sample::json_text;
use super::shape::{DATE_LENGTH, InferredType, Member, StringContent, fits_decimal};
use crate::decimals;
use crate::error::RecordError;
use crate::json::{as_json, exact_double, skip};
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
    /// A string column contained a number for the first time.
    pub has_number: bool,
}

impl SchemaDrift {
    pub fn is_none(&self) -> bool {
        self.record_mismatch.is_none() && self.member.is_none() && !self.has_number
    }
}

pub struct Projection {
    part: Part,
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
    /// Whether the query uses the whole object rather than individual fields.
    is_whole: bool,
}

struct Context {
    interest: UsedFields,
    is_time: fn(&str) -> bool,
    texts: Vec<Option<Arc<str>>>,
    surprise: SchemaDrift,
}

impl Projection {
    /// `guess` must be a JSON schema guess, and `used` must have one flag per column.
    pub fn new(guess: &SchemaGuess, used: &[bool], interest: &UsedFields, is_time: fn(&str) -> bool) -> Projection {
        let node = |place: usize| {
            let name = &guess.columns[place].name;
            used[place].then(|| Node::new(&guess.members[place].kind, is_opened(name, interest) && !interest.has_star, interest))
        };
        let root = match guess.spec.is_unwrapped() {
            true => Root::Bare(guess.columns[0].name.to_string(), node(0)),
            false => Root::Columns(Fields::new(&guess.members, interest.has_star, |place, _| node(place))),
        };
        let context =
            Context { interest: interest.clone(), is_time, texts: vec![None; INTERNED_STRINGS], surprise: SchemaDrift::default() };
        Projection { part: guess.part, root, wanted: (0..used.len()).filter(|place| used[*place]).collect(), context }
    }

    /// Fills the needed columns of `row`, which has a slot for every column.
    pub fn read(&mut self, bytes: &[u8], row: &mut [Value]) -> Result<SchemaDrift, RecordError> {
        self.wanted.iter().for_each(|place| row[*place] = Value::Null);
        let outcome = self.read_root(bytes, row);
        let surprise = std::mem::take(&mut self.context.surprise);
        outcome.map(|()| surprise)
    }

    fn read_root(&mut self, bytes: &[u8], row: &mut [Value]) -> Result<(), RecordError> {
        match &mut self.root {
            Root::Columns(_) if bytes.starts_with(&[0, 0]) => {
                Err(RecordError::bad_record("The record appears to use the Schema Registry wire format"))
            }
            Root::Columns(fields) => {
                let text = decode_text(bytes).map_err(RecordError::bad_record)?;
                let mut parser = Parser::new(&text, DIALECT);
                if parser.peek() != Some(b'{') {
                    return Err(RecordError::bad_record("It is not a JSON object"));
                }
                fields.read(&mut parser, 0, row, &mut self.context).and_then(|()| parser.end()).map_err(RecordError::bad_record)
            }
            Root::Bare(name, node) => {
                let mut parser =
                    Parser::new(json_text(self.part, bytes).ok_or_else(|| RecordError::bad_record("It is not JSON"))?, DIALECT);
                let read = match node {
                    Some(node) => node.read(&mut parser, 0, name, &mut self.context).map(|value| row[0] = value),
                    None => skip(&mut parser, 0),
                };
                read.and_then(|()| parser.end()).map_err(RecordError::bad_record)
            }
        }
    }
}

fn is_opened(name: &str, interest: &UsedFields) -> bool {
    interest.opened.contains(&name.to_uppercase())
}

impl Fields {
    fn new(members: &[Member], is_whole: bool, node: impl Fn(usize, &Member) -> Option<Node>) -> Fields {
        let list: Vec<(Box<str>, _)> =
            members.iter().enumerate().map(|(place, member)| (member.spelling.as_str().into(), node(place, member))).collect();
        Fields { places: list.iter().enumerate().map(|(place, (spelling, _))| (spelling.clone(), place)).collect(), list, is_whole }
    }

    fn read(&mut self, parser: &mut Parser<'_>, depth: usize, values: &mut [Value], context: &mut Context) -> Result<(), SyntaxError> {
        parser.eat(b'{');
        let (mut is_closed, mut expected) = (parser.eat(b'}'), 0);
        while !is_closed {
            let name = parser.name()?;
            // Try the expected position before hashing: field order rarely varies between records.
            let place = match self.list.get(expected) {
                Some((spelling, _)) if **spelling == *name => Some(expected),
                _ => self.places.get(&*name).copied(),
            };
            match place {
                Some(place) => {
                    expected = place + 1;
                    match &mut self.list[place].1 {
                        Some(node) => values[place] = node.read(parser, depth + 1, &name, context)?,
                        None => skip(parser, depth + 1)?,
                    }
                }
                None => {
                    if (self.is_whole || context.interest.names(&name)) && !(depth == 0 && is_system_column(&name)) {
                        context.surprise.member.get_or_insert_with(|| name.to_string());
                    }
                    skip(parser, depth + 1)?;
                }
            }
            is_closed = parser.closes(b'}')?;
        }
        Ok(())
    }
}

impl Node {
    /// If `is_in_parts`, only the struct fields that the query references are decoded.
    fn new(kind: &InferredType, is_in_parts: bool, interest: &UsedFields) -> Node {
        match kind {
            InferredType::Array(item) => Node::Array(Node::new(item, false, interest).into()),
            InferredType::Map(value) => Node::Map(Node::new(value, false, interest).into()),
            InferredType::Struct(members) if members.is_empty() => Node::Empty,
            InferredType::Struct(members) => Node::Struct(Fields::new(members, !is_in_parts, |_, member| {
                let is_wanted = !is_in_parts || interest.names(&member.name);
                is_wanted.then(|| Node::new(&member.kind, is_in_parts && is_opened(&member.name, interest), interest))
            })),
            scalar => Node::Scalar(scalar.clone()),
        }
    }

    /// Decodes one value. `name` is the name of the innermost enclosing field.
    fn read(&mut self, parser: &mut Parser<'_>, depth: usize, name: &str, context: &mut Context) -> Result<Value, SyntaxError> {
        match (self, parser.peek()) {
            (Node::Struct(fields), Some(b'{')) => {
                let mut values = vec![Value::Null; fields.list.len()];
                fields.read(parser, depth, &mut values, context)?;
                Ok(Value::Struct(values.into()))
            }
            (Node::Array(item), Some(b'[')) => {
                parser.eat(b'[');
                let (mut items, mut is_closed) = (Vec::new(), parser.eat(b']'));
                while !is_closed {
                    items.push(item.read(parser, depth + 1, name, context)?);
                    is_closed = parser.closes(b']')?;
                }
                Ok(Value::Array(items.into()))
            }
            (Node::Map(value), Some(b'{')) => {
                parser.eat(b'{');
                let (mut entries, mut is_closed) = (Entries::new(), parser.eat(b'}'));
                while !is_closed {
                    entries.insert(Value::from(&*parser.name()?), value.read(parser, depth + 1, name, context)?);
                    is_closed = parser.closes(b'}')?;
                }
                Ok(java_map(entries, true))
            }
            (node, first) => {
                if matches!(first, Some(b'{' | b'[')) {
                    // Check the depth from the record's root; the tree parser would count only from
                    // here.
                    skip(&mut Parser::new(parser.rest(), DIALECT), depth)?;
                }
                let json = parser.value()?;
                Ok(node.value(&json, context).unwrap_or_else(|| context.record_mismatch(name)))
            }
        }
    }

    fn value(&mut self, json: &Json<'_>, context: &mut Context) -> Option<Value> {
        match (self, json) {
            (_, Json::Null) => Some(Value::Null),
            (Node::Scalar(InferredType::BigInt), _) => json.as_long().map(Value::BigInt),
            // Map -0.0 to 0.0 to match Jackson, which parses via BigDecimal.
            (Node::Scalar(InferredType::Double), _) => {
                exact_double(json).map(|number| Value::Double(if number == 0.0 { 0.0 } else { number }))
            }
            (Node::Scalar(InferredType::Text(_)), Json::String(text)) => Some(context.text(text)),
            (Node::Scalar(InferredType::Dates), Json::String(text)) if text.len() <= DATE_LENGTH && (context.is_time)(text) => {
                Some(context.text(text))
            }
            (Node::Scalar(InferredType::Times), Json::String(text)) if (context.is_time)(text) => Some(context.text(text)),
            (Node::Scalar(InferredType::Boolean), Json::Bool(value)) => Some(Value::Boolean(*value)),
            (Node::Scalar(InferredType::Decimal), Json::Number(text)) if fits_decimal(text) => decimals::parse(text).ok().map(Value::from),
            (Node::Scalar(InferredType::Text(mixture)), _) => {
                if matches!(json, Json::Number(_)) && *mixture != StringContent::Numbers {
                    (*mixture, context.surprise.has_number) = (StringContent::Numbers, true);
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
        let hash = text.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        match &mut self.texts[hash % INTERNED_STRINGS] {
            Some(kept) if **kept == *text => Value::String(Arc::clone(kept)),
            other => Value::String(Arc::clone(other.insert(text.into()))),
        }
    }

    #[cold]
    fn record_mismatch(&mut self, name: &str) -> Value {
        self.surprise.record_mismatch.get_or_insert_with(|| format!("The value of '{name}' does not fit the guessed type"));
        Value::Null
    }
}
