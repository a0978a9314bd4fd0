//! Turns parsed JSON into the values of columns.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::{self, Display, Write};

use indexmap::IndexMap;
use ottla_data::json::syntax::Node;
use ottla_java::decimal::long_value;
use ottla_sql_language::{Entries, Field, SqlType, Value};
use ottla_wire::internal::java::number::parse_double;

use crate::decimals;
use crate::layout::{from_base64, java_map, time};

/// Up to so many pairs of a field and a member, comparing each pair is quicker than hashing.
const FEW_PAIRS: usize = 1_024;

type Members<'a> = [(Cow<'a, str>, Node<'a>)];

/// Why a value does not fit, and where it is.
pub(super) struct Unfit {
    reason: String,
    path: String,
}

impl Unfit {
    #[cold]
    fn inside(mut self, step: fmt::Arguments<'_>) -> Unfit {
        self.path = format!("{step}{}", self.path);
        self
    }
}

impl From<String> for Unfit {
    fn from(reason: String) -> Unfit {
        Unfit { reason, path: String::new() }
    }
}

impl Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, path: ${}", self.reason, self.path)
    }
}

#[cold]
pub(super) fn mismatch(node: &Node<'_>, required: &dyn Display) -> Unfit {
    let class = match node {
        Node::Null => "NullNode",
        Node::Boolean(_) => "BooleanNode",
        Node::Integer(text) if text.parse::<i32>().is_ok() => "IntNode",
        Node::Integer(text) if text.parse::<i64>().is_ok() => "LongNode",
        Node::Integer(_) => "BigIntegerNode",
        Node::Real(_) => "DecimalNode",
        Node::Text(_) => "TextNode",
        Node::Array(_) => "ArrayNode",
        Node::Object(_) => "ObjectNode",
    };
    format!("Can't convert type. sourceType: {class}, requiredType: {required}").into()
}

#[cold]
fn not_coerced(sql_type: &SqlType) -> Unfit {
    format!("Can't coerce string to type. targetType: {}", sql_type.base_name()).into()
}

#[cold]
fn inexact(text: &str, sql_type: &SqlType) -> Unfit {
    format!("{text} does not fit the guessed type {sql_type}").into()
}

/// Returns the double for a number, unless it is out of range, or an integer that would lose a digit.
pub(crate) fn exact_double(node: &Node<'_>) -> Option<f64> {
    let (Node::Integer(text) | Node::Real(text)) = node else { return None };
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
    let is_exact = match node {
        Node::Integer(_) => text.len() < 16 || format!("{number:.0}") == *text,
        _ => number != 0.0 || !text.split(['e', 'E']).next()?.contains(|digit| ('1'..='9').contains(&digit)),
    };
    is_exact.then_some(number)
}

#[derive(Clone, Copy)]
pub(super) struct Reader {
    pub(super) is_strict: bool,
}

impl Reader {
    /// A value that `is_used` denies is checked, but not made.
    pub(super) fn value(self, node: &Node<'_>, sql_type: &SqlType, is_used: bool) -> Result<Value, Unfit> {
        Ok(match (sql_type, node) {
            (_, Node::Null) => Value::Null,
            (SqlType::String, _) if !is_used => Value::Null,
            (SqlType::String, Node::Text(text)) => Value::from(&**text),
            (SqlType::String, _) => {
                let mut text = String::new();
                if self.is_strict {
                    as_json(node, &mut text)
                } else {
                    as_text(node, &mut text)
                };
                text.into()
            }
            // As a number, a code such as "00501" would lose its zeros.
            (SqlType::Integer | SqlType::BigInt | SqlType::Double | SqlType::Decimal { .. }, Node::Text(_)) if self.is_strict => {
                return Err(inexact("A text", sql_type));
            }
            (SqlType::Boolean, Node::Boolean(value)) => Value::Boolean(*value),
            (SqlType::Integer, _) => {
                let number = self.integer(node, sql_type)?;
                match i32::try_from(number) {
                    Err(_) if matches!(node, Node::Text(_)) => return Err(not_coerced(sql_type)),
                    Err(_) if self.is_strict => return Err(inexact(&number.to_string(), sql_type)),
                    _ => Value::Integer(number as i32),
                }
            }
            (SqlType::BigInt, _) => Value::BigInt(self.integer(node, sql_type)?),
            (SqlType::Timestamp, _) => Value::Timestamp(self.integer(node, sql_type)?),
            (SqlType::Time, _) => time(self.integer(node, sql_type)?)?,
            (SqlType::Date, _) => Value::Date(self.integer(node, sql_type)?.try_into().map_err(|_| "The date is out of range".to_owned())?),
            (SqlType::Double, Node::Integer(text) | Node::Real(text)) => {
                let number = if self.is_strict { exact_double(node) } else { text.parse().ok() };
                let number: f64 = number.ok_or_else(|| inexact(text, sql_type))?;
                // Jackson reads a decimal first, which has no negative zero.
                Value::Double(if number == 0.0 { 0.0 } else { number })
            }
            (SqlType::Double, Node::Text(text)) => Value::Double(parse_double(text).ok_or_else(|| not_coerced(sql_type))?),
            (SqlType::Decimal { precision, scale }, Node::Integer(text) | Node::Real(text)) => {
                decimals::fit(decimals::parse(text)?, *precision, *scale)?.into()
            }
            (SqlType::Decimal { precision, scale }, Node::Text(text)) => decimals::fit(decimals::parse(text)?, *precision, *scale)?.into(),
            (SqlType::Bytes, Node::Text(text)) if text.contains(|letter| letter <= ' ') => from_base64(&text.replace(|it| it <= ' ', ""))?,
            (SqlType::Bytes, Node::Text(text)) => from_base64(text)?,
            (SqlType::Array(item), Node::Array(items)) => {
                let mut values = Vec::with_capacity(if is_used { items.len() } else { 0 });
                for (index, node) in items.iter().enumerate() {
                    let value = self.value(node, item, is_used).map_err(|unfit| unfit.inside(format_args!("[{index}]")))?;
                    values.extend(is_used.then_some(value));
                }
                if is_used { Value::Array(values.into()) } else { Value::Null }
            }
            (SqlType::Map(_, of_values), Node::Object(members)) => {
                let mut entries = Entries::with_capacity(if is_used { members.len() } else { 0 });
                for (key, node) in members {
                    let value = self.value(node, of_values, is_used).map_err(|unfit| unfit.inside(format_args!(".{key}.value")))?;
                    entries.extend(is_used.then(|| (Value::from(&**key), value)));
                }
                if is_used { java_map(entries, true) } else { Value::Null }
            }
            (SqlType::Struct(fields), Node::Object(members)) => {
                let values = self.fields(members, fields, &|_| is_used)?;
                if is_used { Value::Struct(values.into()) } else { Value::Null }
            }
            _ => return Err(mismatch(node, sql_type)),
        })
    }

    /// Java cuts off a fraction, and keeps the lowest 64 bits.
    fn integer(self, node: &Node<'_>, sql_type: &SqlType) -> Result<i64, Unfit> {
        let text = match node {
            Node::Integer(text) | Node::Real(text) => text,
            Node::Text(text) => return text.parse().map_err(|_| not_coerced(sql_type)),
            _ => return Err(mismatch(node, sql_type)),
        };
        if let Ok(number) = text.parse() {
            return Ok(number);
        }
        let exact = decimals::parse(text)?;
        let number = long_value(&exact);
        let is_exact = || decimals::fit(exact, 19, 0).is_ok_and(|whole| whole == number);
        if self.is_strict && !is_exact() { Err(inexact(text, sql_type)) } else { Ok(number) }
    }

    /// A field takes the last member of its name, or else the last one that has its name in upper case.
    pub(super) fn fields(self, members: &Members<'_>, fields: &[Field], uses: &dyn Fn(usize) -> bool) -> Result<Vec<Value>, Unfit> {
        // A guess gives each spelling of a name its own field, and no other field takes its value.
        let spelled: Vec<&str> = fields.iter().map(|field| &*field.name).filter(|name| self.is_strict && upper(name) != *name).collect();
        let is_free = |own: &str| !spelled.contains(&own);
        let index = (members.len().saturating_mul(fields.len()) > FEW_PAIRS).then(|| {
            let upper = members.iter().filter(|(name, _)| is_free(name)).map(|(name, node)| (upper(name), node));
            upper.chain(members.iter().map(|(name, node)| (Cow::Borrowed(&**name), node))).collect::<HashMap<_, _>>()
        });
        let is_ascii = index.is_none() && members.iter().all(|(name, _)| name.is_ascii());
        let mut values = Vec::with_capacity(fields.len());
        for (place, Field { name, sql_type }) in fields.iter().enumerate() {
            let is_upper = |own: &str| match is_ascii {
                true => own.len() == name.len() && own.bytes().zip(name.bytes()).all(|(own, byte)| own.to_ascii_uppercase() == byte),
                false => upper(own) == **name,
            };
            let node = match &index {
                Some(index) => index.get(&**name).copied(),
                None => {
                    let exact = members.iter().rfind(|(own, _)| **own == **name);
                    exact.or_else(|| members.iter().rfind(|(own, _)| is_upper(own) && is_free(own))).map(|(_, node)| node)
                }
            };
            let value = node.map_or(Ok(Value::Null), |node| self.value(node, sql_type, uses(place)));
            values.push(value.map_err(|unfit| unfit.inside(format_args!(".{name}")))?);
        }
        Ok(values)
    }
}

fn upper(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_lowercase()) { name.into() } else { name.to_uppercase().into() }
}

/// Prints what a STRING column makes of a value. An array is printed as Java prints a list.
fn as_text(node: &Node<'_>, out: &mut String) {
    match node {
        Node::Text(text) => out.push_str(text),
        Node::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { ", " });
                as_text(item, out);
            }
            out.push(']');
        }
        _ => as_json(node, out),
    }
}

fn as_json(node: &Node<'_>, out: &mut String) {
    match node {
        Node::Null => out.push_str("null"),
        Node::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
        Node::Integer(text) if text.starts_with(|first| ('1'..='9').contains(&first)) => out.push_str(text),
        Node::Integer(text) | Node::Real(text) => match decimals::parse(text) {
            Ok(number) => out.push_str(&decimals::text(&number)),
            Err(_) => out.push_str(text),
        },
        Node::Text(text) => quote(text, out),
        Node::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                as_json(item, out);
            }
            out.push(']');
        }
        Node::Object(members) => {
            let distinct: IndexMap<&str, &Node<'_>> = members.iter().map(|(name, node)| (&**name, node)).collect();
            out.push('{');
            for (index, (name, member)) in distinct.into_iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                quote(name, out);
                out.push(':');
                as_json(member, out);
            }
            out.push('}');
        }
    }
}

/// Into a string, unlike into bytes, Jackson writes a character above U+FFFF as it is.
fn quote(text: &str, out: &mut String) {
    out.push('"');
    for letter in text.chars() {
        match "\"\\\u{8}\u{c}\n\r\t".find(letter) {
            Some(index) => out.extend(['\\', b"\"\\bfnrt"[index].into()]),
            None if letter < ' ' => drop(write!(out, "\\u{:04X}", u32::from(letter))),
            None => out.push(letter),
        }
    }
    out.push('"');
}
