//! Turns parsed JSON into the values of columns.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::{self, Display};

use ottla_java::decimal::long_value;
use ottla_java::json::{Json, Members, is_integer};
use ottla_sql_language::{Entries, Field, SqlType, Value};
use ottla_wire::common::java::number::parse_double;

use crate::decimals;
use crate::layout::{from_base64, iso_time, java_map, time};

/// Up to this many (field, member) pairs, a linear search beats hashing.
const MAX_LINEAR_PAIRS: usize = 1_024;

pub(super) struct TypeMismatch {
    reason: String,
    path: String,
}

impl TypeMismatch {
    #[cold]
    fn prepend_path(mut self, step: fmt::Arguments<'_>) -> TypeMismatch {
        self.path = format!("{step}{}", self.path);
        self
    }
}

impl From<String> for TypeMismatch {
    fn from(reason: String) -> TypeMismatch {
        TypeMismatch {
            reason,
            path: String::new(),
        }
    }
}

impl Display for TypeMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, path: ${}", self.reason, self.path)
    }
}

#[cold]
pub(super) fn mismatch(node: &Json<'_>, required: &dyn Display) -> TypeMismatch {
    let class = match node {
        Json::Null => "NullNode",
        Json::Bool(_) => "BooleanNode",
        Json::Number(text) if text.parse::<i32>().is_ok() => "IntNode",
        Json::Number(text) if text.parse::<i64>().is_ok() => "LongNode",
        Json::Number(text) if is_integer(text) => "BigIntegerNode",
        Json::Number(_) => "DecimalNode",
        Json::Double(_) => "DoubleNode",
        Json::String(_) => "TextNode",
        Json::Array(_) => "ArrayNode",
        Json::Object(_) => "ObjectNode",
    };
    format!("Can't convert type. sourceType: {class}, requiredType: {required}").into()
}

#[cold]
fn coercion_error(sql_type: &SqlType) -> TypeMismatch {
    format!(
        "Can't coerce string to type. targetType: {}",
        sql_type.base_name()
    )
    .into()
}

#[cold]
fn lossy_value_error(text: &str, sql_type: &SqlType) -> TypeMismatch {
    format!("{text} does not fit the guessed type {sql_type}").into()
}

/// Converts a number to a double. `None` on overflow, on underflow to zero, or if an integer would
/// lose precision.
pub(crate) fn exact_double(node: &Json<'_>) -> Option<f64> {
    let Json::Number(text) = node else {
        return None;
    };
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|number| number.is_finite())?;
    let is_exact = match is_integer(text) {
        true => text.len() < 16 || format!("{number:.0}") == *text,
        false => {
            number != 0.0
                || !text
                    .split(['e', 'E'])
                    .next()?
                    .contains(|digit| ('1'..='9').contains(&digit))
        }
    };
    is_exact.then_some(number)
}

#[derive(Clone, Copy)]
pub(super) struct Reader {
    pub(super) is_strict: bool,
    pub(super) keeps_microseconds: bool,
}

impl Reader {
    /// Converts a value. Unless `is_used`, it is only validated.
    pub(super) fn value(
        self,
        node: &Json<'_>,
        sql_type: &SqlType,
        is_used: bool,
    ) -> Result<Value, TypeMismatch> {
        if let Json::String(text) = node
            && let Some(time) = iso_time(text, sql_type, self.keeps_microseconds)
        {
            return Ok(time);
        }

        Ok(match (sql_type, node) {
            (_, Json::Null) => Value::Null,
            (SqlType::String, _) if !is_used => Value::Null,
            (SqlType::String, Json::String(text)) => Value::from(&**text),
            (SqlType::String, _) if self.is_strict => as_json(node).into(),
            (SqlType::String, _) => {
                let mut text = String::new();
                as_text(node, &mut text);
                text.into()
            }
            // Coercing a string such as "00501" to a number would drop its leading zeros.
            (
                SqlType::Integer | SqlType::BigInt | SqlType::Double | SqlType::Decimal { .. },
                Json::String(_),
            ) if self.is_strict => {
                return Err(lossy_value_error("A text", sql_type));
            }
            (SqlType::Boolean, Json::Bool(value)) => Value::Boolean(*value),
            (SqlType::Integer, _) => {
                let number = self.integer(node, sql_type)?;
                match i32::try_from(number) {
                    Err(_) if matches!(node, Json::String(_)) => {
                        return Err(coercion_error(sql_type));
                    }
                    Err(_) if self.is_strict => {
                        return Err(lossy_value_error(&number.to_string(), sql_type));
                    }
                    _ => Value::Integer(number as i32),
                }
            }
            (SqlType::BigInt, _) => Value::BigInt(self.integer(node, sql_type)?),
            (SqlType::Timestamp, _) => Value::Timestamp(self.integer(node, sql_type)?),
            (SqlType::Time, _) => time(self.integer(node, sql_type)?)?,
            (SqlType::Date, _) => Value::Date(
                self.integer(node, sql_type)?
                    .try_into()
                    .map_err(|_| "The date is out of range".to_owned())?,
            ),
            (SqlType::Double, Json::Number(text)) => {
                let number = if self.is_strict {
                    exact_double(node)
                } else {
                    text.parse().ok()
                };
                let number: f64 = number.ok_or_else(|| lossy_value_error(text, sql_type))?;
                // Map -0.0 to 0.0 to match Jackson, which parses via BigDecimal.
                Value::Double(if number == 0.0 { 0.0 } else { number })
            }
            (SqlType::Double, Json::String(text)) => {
                Value::Double(parse_double(text).ok_or_else(|| coercion_error(sql_type))?)
            }
            (SqlType::Decimal { precision, scale }, Json::Number(text) | Json::String(text)) => {
                decimals::rescale_exact(decimals::parse(text)?, *precision, *scale)?.into()
            }
            (SqlType::Bytes, Json::String(text)) if text.contains(|letter| letter <= ' ') => {
                from_base64(&text.replace(|character| character <= ' ', ""))?
            }
            (SqlType::Bytes, Json::String(text)) => from_base64(text)?,
            (SqlType::Array(item), Json::Array(items)) => {
                let mut values = Vec::with_capacity(if is_used { items.len() } else { 0 });
                for (index, node) in items.iter().enumerate() {
                    let value = self
                        .value(node, item, is_used)
                        .map_err(|unfit| unfit.prepend_path(format_args!("[{index}]")))?;
                    values.extend(is_used.then_some(value));
                }
                if is_used {
                    Value::Array(values.into())
                } else {
                    Value::Null
                }
            }
            (SqlType::Map(_, of_values), Json::Object(members)) => {
                let mut entries = Entries::with_capacity(if is_used { members.len() } else { 0 });
                for (key, node) in members {
                    let value = self
                        .value(node, of_values, is_used)
                        .map_err(|unfit| unfit.prepend_path(format_args!(".{key}.value")))?;
                    entries.extend(is_used.then(|| (Value::from(&**key), value)));
                }
                if is_used {
                    java_map(entries, true)
                } else {
                    Value::Null
                }
            }
            (SqlType::Struct(fields), Json::Object(members)) => {
                let values = self.fields(members, fields, &|_| is_used)?;
                if is_used {
                    Value::Struct(values.into())
                } else {
                    Value::Null
                }
            }
            _ => return Err(mismatch(node, sql_type)),
        })
    }

    /// Like Java, truncates the fraction and keeps the low 64 bits.
    fn integer(self, node: &Json<'_>, sql_type: &SqlType) -> Result<i64, TypeMismatch> {
        let text = match node {
            Json::Number(text) => text,
            Json::String(text) => return text.parse().map_err(|_| coercion_error(sql_type)),
            _ => return Err(mismatch(node, sql_type)),
        };
        if let Ok(number) = text.parse() {
            return Ok(number);
        }
        let exact = decimals::parse(text)?;
        let number = long_value(&exact);
        let is_exact = || decimals::rescale_exact(exact, 19, 0).is_ok_and(|whole| whole == number);
        if self.is_strict && !is_exact() {
            Err(lossy_value_error(text, sql_type))
        } else {
            Ok(number)
        }
    }

    /// Matches JSON members to fields by exact name, else uppercased. The last duplicate wins.
    pub(super) fn fields(
        self,
        members: &Members<'_>,
        fields: &[Field],
        uses: &dyn Fn(usize) -> bool,
    ) -> Result<Vec<Value>, TypeMismatch> {
        // Inferred schemas have one field per spelling, so such names must match exactly.
        let exact_names: Vec<&str> = fields
            .iter()
            .map(|field| &*field.name)
            .filter(|name| self.is_strict && upper(name) != *name)
            .collect();
        let may_uppercase = |own: &str| !exact_names.contains(&own);

        let index = (members.len().saturating_mul(fields.len()) > MAX_LINEAR_PAIRS).then(|| {
            let upper = members
                .iter()
                .filter(|(name, _)| may_uppercase(name))
                .map(|(name, node)| (upper(name), node));
            upper
                .chain(
                    members
                        .iter()
                        .map(|(name, node)| (Cow::Borrowed(&**name), node)),
                )
                .collect::<HashMap<_, _>>()
        });

        let is_ascii = index.is_none() && members.iter().all(|(name, _)| name.is_ascii());
        let mut values = Vec::with_capacity(fields.len());
        for (place, Field { name, sql_type }) in fields.iter().enumerate() {
            let matches_uppercased = |own: &str| match is_ascii {
                true => {
                    own.len() == name.len()
                        && own
                            .bytes()
                            .zip(name.bytes())
                            .all(|(own, byte)| own.to_ascii_uppercase() == byte)
                }
                false => upper(own) == **name,
            };

            let node = match &index {
                Some(index) => index.get(&**name).copied(),
                None => {
                    let exact = members.iter().rfind(|(own, _)| **own == **name);
                    exact
                        .or_else(|| {
                            members
                                .iter()
                                .rfind(|(own, _)| matches_uppercased(own) && may_uppercase(own))
                        })
                        .map(|(_, node)| node)
                }
            };

            let value = node.map_or(Ok(Value::Null), |node| {
                self.value(node, sql_type, uses(place))
            });
            values.push(value.map_err(|unfit| unfit.prepend_path(format_args!(".{name}")))?);
        }

        Ok(values)
    }
}

/// Converts a value as a declared column does.
pub fn coerce(node: &Json<'_>, sql_type: &SqlType, is_strict: bool) -> Option<Value> {
    Reader {
        is_strict,
        keeps_microseconds: false,
    }
    .value(node, sql_type, true)
    .ok()
}

fn upper(name: &str) -> Cow<'_, str> {
    if name
        .bytes()
        .all(|byte| byte.is_ascii() && !byte.is_ascii_lowercase())
    {
        name.into()
    } else {
        name.to_uppercase().into()
    }
}

/// Coerces a JSON value to STRING. Arrays are formatted like Java's `List.toString`.
fn as_text(node: &Json<'_>, out: &mut String) {
    match node {
        Json::String(text) => out.push_str(text),
        Json::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { ", " });
                as_text(item, out);
            }
            out.push(']');
        }
        _ => out.push_str(&as_json(node)),
    }
}

/// Serializes like a Jackson tree: duplicate keys are removed and numbers are decimals.
pub(crate) fn as_json(node: &Json<'_>) -> String {
    let mut tree = node.clone();
    tree.edit(&mut |json| match json {
        Json::Number(text)
            if is_integer(text) && text.starts_with(|first| ('1'..='9').contains(&first)) => {}
        Json::Number(text) => {
            if let Ok(number) = decimals::parse(text) {
                *text = decimals::to_java_string(&number).into();
            }
        }
        Json::Object(members) => members.merge_duplicates(),
        _ => {}
    });
    tree.to_string()
}
