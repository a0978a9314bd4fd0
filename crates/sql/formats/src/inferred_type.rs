//! The column types of undeclared topics, how two of them merge, and which JSON values they hold.

use std::collections::{HashMap, HashSet};

use jiff::SignedDuration;
use jiff::civil::DateTime;
use ottla_java::json::{Json, is_integer};
use ottla_sql_language::{Field, Name, SqlType, Value, is_system_column};

use crate::decimals;
use crate::json::{as_json, coerce};

/// The maximum number of digits in an inferred integer.
const MAX_DIGITS: u32 = 38;
pub(crate) const DATE_LENGTH: usize = "2026-01-31".len();
/// The length of a decimal of about 1,000 digits.
const MAX_BASE64_DECIMAL: usize = 560;
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The narrowest type for all values at a JSON path. More specific than its [`SqlType`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InferredType {
    /// Only NULLs were seen.
    Unknown,
    /// A scalar type that a registered schema states.
    Declared(SqlType),
    Boolean,
    BigInt,
    Decimal,
    Double,
    /// Strings that all parse as timestamps.
    Times,
    /// Timestamps of which none has a UTC offset.
    LocalTimes,
    /// Timestamps that a schema stores as a count since 1970, with this many digits of a second.
    EpochTimes {
        digits: u8,
        is_local: bool,
    },
    /// The same as a BIGINT, which is their type in ksqlDB's dialect.
    EpochCounts {
        digits: u8,
    },
    /// Strings that are all dates without a time of day.
    Dates,
    /// Times of day that a schema stores as microseconds since midnight.
    TimesOfDay,
    /// The fallback, which holds any value.
    Text(StringContent),
    Array(Box<InferredType>),
    Map(Box<InferredType>),
    /// A JSON object. The member list is empty if all sampled objects were.
    Struct(Vec<Member>),
}

/// Whether a STRING column also holds numbers or times, so that a user may expect that type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StringContent {
    Plain,
    Numbers,
    /// Most of the strings parse as timestamps.
    Times,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The SQL name: uppercased, unless that would cause a collision.
    pub name: Name,
    /// The name as spelled in the records.
    pub spelling: String,
    pub kind: InferredType,
    /// Whether this is a second name for a value, which `*` omits.
    pub is_alias: bool,
}

impl Member {
    pub(crate) fn new(spelling: &str, kind: InferredType) -> Member {
        Member {
            name: spelling.into(),
            spelling: spelling.to_owned(),
            kind,
            is_alias: false,
        }
    }
}

/// Sets the SQL names. If `are_columns`, system column names are avoided.
pub(crate) fn assign_names(mut members: Vec<Member>, are_columns: bool) -> Vec<Member> {
    let mut spellings = HashMap::<String, usize>::new();
    members
        .iter()
        .for_each(|member| *spellings.entry(member.spelling.to_uppercase()).or_default() += 1);
    for member in &mut members {
        let upper = Some(member.spelling.to_uppercase())
            .filter(|upper| spellings[upper] == 1 && !(are_columns && is_system_column(upper)));
        member.name = upper.as_deref().unwrap_or(&member.spelling).into();
    }
    members
}

impl InferredType {
    pub fn sql_type(&self) -> SqlType {
        match self {
            InferredType::Declared(sql_type) => sql_type.clone(),
            InferredType::Boolean => SqlType::Boolean,
            InferredType::BigInt | InferredType::EpochCounts { .. } => SqlType::BigInt,
            InferredType::Decimal => SqlType::Decimal {
                precision: MAX_DIGITS,
                scale: 0,
            },
            InferredType::Double => SqlType::Double,
            InferredType::Unknown
            | InferredType::Times
            | InferredType::EpochTimes { .. }
            | InferredType::LocalTimes
            | InferredType::Dates
            | InferredType::TimesOfDay
            | InferredType::Text(_) => SqlType::String,
            InferredType::Array(item) => SqlType::array(item.sql_type()),
            InferredType::Map(value) => SqlType::map(SqlType::String, value.sql_type()),
            InferredType::Struct(members) if members.is_empty() => {
                SqlType::map(SqlType::String, SqlType::String)
            }
            InferredType::Struct(members) => SqlType::Struct(
                members
                    .iter()
                    .map(|member| Field::new(member.name.clone(), member.kind.sql_type()))
                    .collect(),
            ),
        }
    }

    /// Whether sampled values have decided that some part of this type is an integer or a string.
    pub fn is_sampled(&self) -> bool {
        match self {
            InferredType::Array(inner) | InferredType::Map(inner) => inner.is_sampled(),
            InferredType::Struct(members) => members.iter().any(|member| member.kind.is_sampled()),
            _ => matches!(
                self,
                InferredType::BigInt | InferredType::Decimal | InferredType::Text(_)
            ),
        }
    }

    /// Returns a type that holds the values of both. The fields of `self` come first.
    pub(crate) fn merge(self, other: InferredType) -> InferredType {
        use InferredType::{
            Array, Boolean, Dates, Declared, EpochTimes, LocalTimes, Map, Struct, Text, Times,
            Unknown,
        };

        let is_time = |kind: &InferredType| {
            matches!(
                kind,
                Dates
                    | LocalTimes
                    | Times
                    | EpochTimes { .. }
                    | Declared(SqlType::Date | SqlType::Timestamp)
            )
        };

        match (self, other) {
            (kind, Unknown) | (Unknown, kind) => kind,
            (Array(own), Array(other)) => Array(own.merge(*other).into()),
            (Map(own), Map(other)) => Map(own.merge(*other).into()),
            (Map(values), Struct(members)) => Map(members
                .into_iter()
                .fold(*values, |all, member| all.merge(member.kind))
                .into()),
            (Struct(members), Map(values)) => Map(values).merge(Struct(members)),
            (Struct(own), Struct(other)) => Struct(merge_members(own, other)),
            (own, other) if own == other => own,
            (Declared(SqlType::Boolean), Boolean) => Boolean,
            (own, other) if is_time(&own) && is_time(&other) => Times,
            (own, other) => match (number_digits(&own), number_digits(&other)) {
                (Some((own_whole, own_scale)), Some((other_whole, other_scale))) => {
                    Declared(match (own.sql_type(), other.sql_type()) {
                        (SqlType::Double, _) | (_, SqlType::Double) => SqlType::Double,
                        (
                            SqlType::Integer | SqlType::BigInt,
                            SqlType::Integer | SqlType::BigInt,
                        ) => SqlType::BigInt,
                        _ => SqlType::Decimal {
                            precision: own_whole.max(other_whole) + own_scale.max(other_scale),
                            scale: own_scale.max(other_scale),
                        },
                    })
                }
                (None, None) if ![&own, &other].contains(&&Text(StringContent::Numbers)) => {
                    let has_times = [&own, &other]
                        .into_iter()
                        .any(|kind| is_time(kind) || *kind == Text(StringContent::Times));
                    Text(if has_times {
                        StringContent::Times
                    } else {
                        StringContent::Plain
                    })
                }
                _ => Text(StringContent::Numbers),
            },
        }
    }
}

/// Returns a numeric type's digits before and after the point.
fn number_digits(kind: &InferredType) -> Option<(u32, u32)> {
    match kind.sql_type() {
        SqlType::Integer | SqlType::BigInt | SqlType::Double => Some((i64::MAX.ilog10() + 1, 0)),
        SqlType::Decimal { precision, scale } => Some((precision - scale, scale)),
        _ => None,
    }
}

/// Matches fields by spelling, or else ignoring case: ksqlDB writes a topic's fields in upper case.
fn merge_members(mut members: Vec<Member>, others: Vec<Member>) -> Vec<Member> {
    let spelled: HashSet<String> = others.iter().map(|other| other.spelling.clone()).collect();
    // The flag says whether the member is matched by its exact spelling.
    let key = |own: &Member| {
        if spelled.contains(&own.spelling) {
            (true, own.spelling.clone())
        } else {
            (false, own.spelling.to_uppercase())
        }
    };

    let mut places: HashMap<_, usize> = members.iter().map(key).zip(0..).collect();
    for other in others {
        match places
            .remove(&(true, other.spelling.clone()))
            .or_else(|| places.remove(&(false, other.spelling.to_uppercase())))
        {
            Some(place) => {
                members[place].kind =
                    std::mem::replace(&mut members[place].kind, InferredType::Unknown)
                        .merge(other.kind)
            }
            None => members.push(other),
        }
    }

    assign_names(members, false)
}

/// Converts a decoded value to the type that its schema states. `None` if it does not fit.
pub(crate) fn declared_value(json: &Json<'_>, sql_type: &SqlType) -> Option<Value> {
    Some(match (sql_type, json) {
        (SqlType::String, _) => json
            .as_str()
            .map_or_else(|| as_json(json).into(), Value::from),
        (SqlType::Double, Json::Number(text)) => Value::Double(text.parse().ok()?),
        (SqlType::Double, _) => coerce(json, sql_type, false)?,
        (SqlType::Decimal { .. }, Json::Number(text)) => decimals::parse(text).ok()?.into(),
        (SqlType::Decimal { scale, .. }, Json::String(text))
            if text.len() <= MAX_BASE64_DECIMAL =>
        {
            let Value::Bytes(bytes) = coerce(json, &SqlType::Bytes, true)? else {
                return None;
            };
            ottla_java::decimal::from_bytes(&bytes, (*scale).into()).into()
        }
        _ => coerce(json, sql_type, true)?,
    })
}

/// Formats a count since 1970 that was written before its field got a logical type.
pub(crate) fn epoch_text(count: &str, digits: u8, is_local: bool) -> Option<String> {
    let count = count.parse::<i64>().ok()?;
    let per_second = 10_i64.pow(digits.into());
    let second = EPOCH
        .checked_add(SignedDuration::from_secs(count.div_euclid(per_second)))
        .ok()
        .filter(|time| time.year() >= 0)?;
    let fraction = count.rem_euclid(per_second);
    let width = usize::from(digits);
    Some(format!(
        "{second}.{fraction:0width$}{}",
        if is_local { "" } else { "Z" }
    ))
}

/// Whether [`declared_value`] drops digits after the milliseconds.
pub(crate) fn is_truncated(json: &Json<'_>, sql_type: &SqlType) -> bool {
    let fraction = json
        .as_str()
        .filter(|_| matches!(sql_type, SqlType::Time | SqlType::Timestamp))
        .and_then(|text| text.rsplit_once('.'));
    fraction.is_some_and(|(_, digits)| {
        digits
            .bytes()
            .skip(3)
            .any(|digit| matches!(digit, b'1'..=b'9'))
    })
}

pub(crate) fn fits_decimal(number: &str) -> bool {
    is_integer(number) && number.len() <= MAX_DIGITS as usize
}

pub(crate) fn has_utc_offset(time: &str) -> bool {
    time.bytes()
        .skip(DATE_LENGTH)
        .any(|byte| matches!(byte, b'Z' | b'z' | b'+' | b'-'))
}
