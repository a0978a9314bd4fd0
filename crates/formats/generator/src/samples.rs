//! Infers value templates from sample records. `docs/tools/generate.md` states the rules.

use bigdecimal::{BigDecimal, Signed, Zero};
use indexmap::{IndexMap, IndexSet};
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use ottla_java::json::{Dialect, Json, Parser};

use crate::shape::{DAY_SECONDS, Id, RangeBound, Member, Multiples, Shape, Shapes, Size, Text, UUID, decimal, items, unit_of};

const DIALECT: Dialect = Dialect { max_depth: 64, ..Dialect::STANDARD };
/// A single sample this large may be an epoch timestamp, so it is varied only slightly.
const LARGE_NUMBER: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StringMode {
    Varied,
    Kept,
}

pub(crate) fn read(text: &str) -> Result<Vec<Json<'_>>, String> {
    let (mut parser, mut samples) = (Parser::new(text, DIALECT), Vec::new());
    while samples.is_empty() || parser.peek().is_some() {
        samples.push(parser.value().map_err(|error| error.to_string())?);
    }
    // Most programs save their records as one array.
    match &samples[..] {
        [Json::Array(records)] if records.is_empty() => Err("the array has no records".to_owned()),
        [Json::Array(records)] if records.iter().all(|record| record.members().is_some()) => Ok(records.to_vec()),
        _ => Ok(samples),
    }
}

pub(crate) fn shapes(samples: &[Json<'_>], texts: StringMode) -> Result<Shapes, String> {
    let mut shapes = Shapes::default();
    add(&Vec::from_iter(samples), texts, &mut shapes)?;
    Ok(shapes)
}

/// Adds the shape inferred from the sample values at one JSON path.
fn add(values: &[&Json<'_>], texts: StringMode, shapes: &mut Shapes) -> Result<Id, String> {
    let id = shapes.reserve();
    let mut kinds: IndexMap<_, Vec<_>> = IndexMap::new();
    for value in values {
        kinds.entry(std::mem::discriminant(*value)).or_default().push(*value);
    }
    let shape = if kinds.len() > 1 {
        // Each JSON type keeps the frequency that it has in the samples.
        let mut branches = Vec::new();
        for alike in kinds.values() {
            branches.extend(std::iter::repeat_n(add(alike, texts, shapes)?, alike.len()));
        }
        Shape::OneOf(branches)
    } else {
        match values.first() {
            None | Some(Json::Null) => Shape::null(),
            Some(Json::Bool(_)) => Shape::Boolean(0.5),
            Some(Json::Number(_) | Json::Double(_)) => numbers(values).unwrap_or_else(|| literals(values)),
            Some(Json::String(_)) if texts == StringMode::Kept => literals(values),
            Some(Json::String(_)) => strings(values, shapes)?,
            Some(Json::Array(_)) => arrays(values, texts, shapes)?,
            Some(Json::Object(_)) => objects(values, texts, shapes)?,
        }
    };
    shapes.set(id, shape);
    Ok(id)
}

fn literals(values: &[&Json<'_>]) -> Shape {
    Shape::Literals(values.iter().map(ToString::to_string).collect())
}

fn numbers(values: &[&Json<'_>]) -> Option<Shape> {
    let numbers: Vec<BigDecimal> = values.iter().map(|value| decimal(value)).collect::<Option<_>>()?;
    let places = numbers.iter().map(BigDecimal::fractional_digit_count).max()?.max(0);
    let (min, max) = (numbers.iter().min()?.clone(), numbers.iter().max()?.clone());
    let (min, max) = match &numbers[..] {
        [lone] if lone.abs() >= LARGE_NUMBER => {
            // A consumer may store the number in 32 bits.
            let (grown, largest_int) = (max + lone.abs() * unit_of(3), BigDecimal::from(i32::MAX));
            (min, if *lone <= largest_int { grown.min(largest_int) } else { grown })
        }
        [lone] if lone.is_negative() => (lone.double(), 0.into()),
        [lone] if !lone.is_zero() && *lone < 1_i64 => (0.into(), lone.double()),
        [lone] => (0.into(), lone.double().max(10.into())),
        _ => (min, max),
    };
    let [lower, upper] = [min, max].map(|value| [RangeBound { value, is_exclusive: false }]);
    Multiples::within(unit_of(places), &lower, &upper).map(Shape::Number)
}

fn strings(values: &[&Json<'_>], shapes: &mut Shapes) -> Result<Shape, String> {
    let texts: IndexSet<&str> = values.iter().filter_map(|value| value.as_str()).collect();
    // Repeated strings indicate an enumeration, such as a status.
    if texts.len() < values.len() {
        return Ok(literals(values));
    }
    let mut branches = Vec::new();
    for text in texts {
        let shape = match moment(text) {
            Some(moment) => moment,
            None if is_uuid(text) => Shape::text(UUID, None)?,
            None => with_any_last_number(text)?,
        };
        branches.push(shapes.add(shape));
    }
    Ok(Shape::OneOf(branches))
}

/// If the string starts with a date, generates times in the next 30 days in the same format.
fn moment(text: &str) -> Option<Shape> {
    let (date, rest) = text.split_at_checked("2024-01-31".len()).filter(|(date, _)| date.matches('-').count() == 2)?;
    let from = date.parse::<Date>().ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp().as_second();
    let is_time = |time: &str| time.matches(':').count() == 2 && time.parse::<Time>().is_ok();
    let (time, rest) = match rest.split_at_checked("T12:00:00".len()) {
        Some((time, rest)) if time.strip_prefix(['T', ' ']).is_some_and(is_time) => (format!("{}%H:%M:%S", &time[..1]), rest),
        _ => (String::new(), rest),
    };
    let to = (from + 30 * DAY_SECONDS - 1).min(jiff::Timestamp::MAX.as_second());
    Some(Shape::Timestamp { between: (from, to), format: format!("%Y-%m-%d{time}{}", rest.replace('%', "%%")) })
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

/// Randomizes the last number in a string, unless it seems to be part of an address, time or date.
fn with_any_last_number(text: &str) -> Result<Shape, String> {
    let (with_number, after) = text.split_at(text.trim_end_matches(|c: char| !c.is_ascii_digit()).len());
    let (before, number) = with_number.split_at(with_number.trim_end_matches(|c: char| c.is_ascii_digit()).len());
    let is_in_date = before.strip_suffix(['/', '-']).is_some_and(|rest| rest.ends_with(|c: char| c.is_ascii_digit()));
    if number.is_empty() || before.ends_with(['.', ':']) || is_in_date {
        return Ok(Shape::Literals(vec![Json::String(text.into()).to_string()]));
    }
    let first = if number.starts_with('0') { '0' } else { '1' };
    let digits = Text::new(&format!("[{first}-9][0-9]{{{}}}", number.len() - 1), None)?;
    Ok(Shape::Text(Box::new(Text { affixes: [before.to_owned(), after.to_owned()], ..digits })))
}

fn arrays(values: &[&Json<'_>], texts: StringMode, shapes: &mut Shapes) -> Result<Shape, String> {
    let lengths = || values.iter().map(|value| items(value).len());
    let (min, max) = (lengths().min().unwrap_or(0), lengths().max().unwrap_or(0));
    let all: Vec<_> = values.iter().flat_map(|value| items(value)).collect();
    Ok(Shape::List { first: Vec::new(), items: add(&all, texts, shapes)?, size: Size::between(min, max) })
}

fn objects(values: &[&Json<'_>], texts: StringMode, shapes: &mut Shapes) -> Result<Shape, String> {
    let mut by_name: IndexMap<&str, Vec<_>> = IndexMap::new();
    for (name, value) in values.iter().filter_map(|value| value.members()).flatten() {
        by_name.entry(name).or_default().push(value);
    }
    // JsonConverter writes each payload after its schema, which no sink could read if it varied.
    let is_envelope = by_name.len() == 2 && by_name.contains_key("payload");
    let mut members = Vec::new();
    for (name, found) in by_name {
        let shape = if is_envelope && name == "schema" { shapes.add(literals(&found)) } else { add(&found, texts, shapes)? };
        members.push(Member { name: name.to_owned(), shape, is_optional: found.len() < values.len() });
    }
    Ok(Shape::Object(members))
}
