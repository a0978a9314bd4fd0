//! Infers value templates from sample records. See `docs/tools/produce.md`.

use bigdecimal::{BigDecimal, Signed, Zero};
use indexmap::{IndexMap, IndexSet};
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use ottla_java::json::{Dialect, Json, Parser};

use crate::template::{
    DAY_SECONDS, Id, LengthRange, Member, RangeBound, SteppedRange, StringTemplate, Template,
    Templates, UUID, array_items, parse_decimal, unit_for_scale,
};

const DIALECT: Dialect = Dialect {
    max_depth: 64,
    ..Dialect::STANDARD
};
/// A single sample this large may be an epoch timestamp, so it is varied only slightly.
const LARGE_NUMBER: i64 = 1_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StringMode {
    Varied,
    Kept,
}

pub(crate) fn parse_samples(text: &str) -> Result<Vec<Json<'_>>, String> {
    let mut parser = Parser::new(text, DIALECT);
    let mut samples = Vec::new();
    while samples.is_empty() || parser.peek().is_some() {
        samples.push(parser.value().map_err(|error| error.to_string())?);
    }
    // Treat a single top-level array as a list of samples, since most tools export that way.
    match &samples[..] {
        [Json::Array(records)] if records.is_empty() => Err("the array has no records".to_owned()),
        [Json::Array(records)] if records.iter().all(|record| record.members().is_some()) => {
            Ok(records.to_vec())
        }
        _ => Ok(samples),
    }
}

pub(crate) fn infer_templates(
    samples: &[Json<'_>],
    texts: StringMode,
) -> Result<Templates, String> {
    let mut shapes = Templates::default();
    add_inferred(&Vec::from_iter(samples), texts, &mut shapes)?;
    Ok(shapes)
}

/// Adds the template inferred from the sample values at one JSON path.
fn add_inferred(
    values: &[&Json<'_>],
    texts: StringMode,
    shapes: &mut Templates,
) -> Result<Id, String> {
    let id = shapes.reserve();
    let mut kinds: IndexMap<_, Vec<_>> = IndexMap::new();
    for value in values {
        kinds
            .entry(std::mem::discriminant(*value))
            .or_default()
            .push(*value);
    }

    let shape = if kinds.len() > 1 {
        // Each JSON type keeps the frequency that it has in the samples.
        let mut branches = Vec::new();
        for alike in kinds.values() {
            branches.extend(std::iter::repeat_n(
                add_inferred(alike, texts, shapes)?,
                alike.len(),
            ));
        }
        Template::OneOf(branches)
    } else {
        match values.first() {
            None | Some(Json::Null) => Template::null(),
            Some(Json::Bool(_)) => Template::Boolean(0.5),
            Some(Json::Number(_) | Json::Double(_)) => {
                number_template(values).unwrap_or_else(|| literal_template(values))
            }
            Some(Json::String(_)) if texts == StringMode::Kept => literal_template(values),
            Some(Json::String(_)) => string_template(values, shapes)?,
            Some(Json::Array(_)) => array_template(values, texts, shapes)?,
            Some(Json::Object(_)) => object_template(values, texts, shapes)?,
        }
    };
    shapes.set(id, shape);
    Ok(id)
}

fn literal_template(values: &[&Json<'_>]) -> Template {
    Template::Literals(values.iter().map(ToString::to_string).collect())
}

/// Returns a template for the range of the sample numbers, with their number of decimal places.
fn number_template(values: &[&Json<'_>]) -> Option<Template> {
    let numbers: Vec<BigDecimal> = values
        .iter()
        .map(|value| parse_decimal(value))
        .collect::<Option<_>>()?;
    let places = numbers
        .iter()
        .map(BigDecimal::fractional_digit_count)
        .max()?
        .max(0);

    let min = numbers.iter().min()?.clone();
    let max = numbers.iter().max()?.clone();
    // A single sample has no range, so make one up around it.
    let (min, max) = match &numbers[..] {
        [lone] if lone.abs() >= LARGE_NUMBER => {
            // Do not grow a 32-bit sample past `i32::MAX`, as consumers may store it in an int.
            let grown = max + lone.abs() * unit_for_scale(3);
            let largest_int = BigDecimal::from(i32::MAX);
            (
                min,
                if *lone <= largest_int {
                    grown.min(largest_int)
                } else {
                    grown
                },
            )
        }
        [lone] if lone.is_negative() => (lone.double(), 0.into()),
        [lone] if !lone.is_zero() && *lone < 1_i64 => (0.into(), lone.double()),
        [lone] => (0.into(), lone.double().max(10.into())),
        _ => (min, max),
    };

    let [lower, upper] = [min, max].map(|value| {
        [RangeBound {
            value,
            is_exclusive: false,
        }]
    });
    SteppedRange::from_bounds(unit_for_scale(places), &lower, &upper).map(Template::Number)
}

fn string_template(values: &[&Json<'_>], shapes: &mut Templates) -> Result<Template, String> {
    let texts: IndexSet<&str> = values.iter().filter_map(|value| value.as_str()).collect();
    // Repeated strings indicate an enumeration, such as a status.
    if texts.len() < values.len() {
        return Ok(literal_template(values));
    }
    let mut branches = Vec::new();
    for text in texts {
        let shape = match datetime_template(text) {
            Some(moment) => moment,
            None if is_uuid(text) => Template::text(UUID, None)?,
            None => randomize_last_number(text)?,
        };
        branches.push(shapes.add(shape));
    }
    Ok(Template::OneOf(branches))
}

/// If the string starts with a date, generates times in the next 30 days in the same format.
fn datetime_template(text: &str) -> Option<Template> {
    let (date, rest) = text
        .split_at_checked("2024-01-31".len())
        .filter(|(date, _)| date.matches('-').count() == 2)?;
    let from = date
        .parse::<Date>()
        .ok()?
        .to_zoned_datetime(TimeZone::UTC)
        .ok()?
        .timestamp()
        .as_second();

    let is_time = |time: &str| time.matches(':').count() == 2 && time.parse::<Time>().is_ok();
    let (time, rest) = match rest.split_at_checked("T12:00:00".len()) {
        Some((time, rest)) if time.strip_prefix(['T', ' ']).is_some_and(is_time) => {
            (format!("{}%H:%M:%S", &time[..1]), rest)
        }
        _ => (String::new(), rest),
    };
    let to = (from + 30 * DAY_SECONDS - 1).min(jiff::Timestamp::MAX.as_second());
    Some(Template::Timestamp {
        between: (from, to),
        format: format!("%Y-%m-%d{time}{}", rest.replace('%', "%%")),
    })
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text
            .bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

/// Randomizes the last number in a string, unless it seems to be part of an address, time or date.
fn randomize_last_number(text: &str) -> Result<Template, String> {
    let (with_number, after) =
        text.split_at(text.trim_end_matches(|c: char| !c.is_ascii_digit()).len());
    let (before, number) = with_number.split_at(
        with_number
            .trim_end_matches(|c: char| c.is_ascii_digit())
            .len(),
    );
    let is_in_date = before
        .strip_suffix(['/', '-'])
        .is_some_and(|rest| rest.ends_with(|c: char| c.is_ascii_digit()));

    if number.is_empty() || before.ends_with(['.', ':']) || is_in_date {
        return Ok(Template::Literals(vec![
            Json::String(text.into()).to_string(),
        ]));
    }

    let first = if number.starts_with('0') { '0' } else { '1' };
    let digits = StringTemplate::new(&format!("[{first}-9][0-9]{{{}}}", number.len() - 1), None)?;
    Ok(Template::Text(Box::new(StringTemplate {
        affixes: [before.to_owned(), after.to_owned()],
        ..digits
    })))
}

fn array_template(
    values: &[&Json<'_>],
    texts: StringMode,
    shapes: &mut Templates,
) -> Result<Template, String> {
    let lengths = || values.iter().map(|value| array_items(value).len());
    let min = lengths().min().unwrap_or(0);
    let max = lengths().max().unwrap_or(0);
    let all: Vec<_> = values.iter().flat_map(|value| array_items(value)).collect();
    Ok(Template::List {
        first: Vec::new(),
        items: add_inferred(&all, texts, shapes)?,
        size: LengthRange::between(min, max),
    })
}

fn object_template(
    values: &[&Json<'_>],
    texts: StringMode,
    shapes: &mut Templates,
) -> Result<Template, String> {
    let mut by_name: IndexMap<&str, Vec<_>> = IndexMap::new();
    for (name, value) in values.iter().filter_map(|value| value.members()).flatten() {
        by_name.entry(name).or_default().push(value);
    }
    // Do not randomize the schema in a JsonConverter envelope, or sinks could not read it.
    let is_envelope = by_name.len() == 2 && by_name.contains_key("payload");
    let mut members = Vec::new();
    for (name, found) in by_name {
        let shape = if is_envelope && name == "schema" {
            shapes.add(literal_template(&found))
        } else {
            add_inferred(&found, texts, shapes)?
        };
        members.push(Member {
            name: name.to_owned(),
            shape,
            is_optional: found.len() < values.len(),
        });
    }
    Ok(Template::Object(members))
}
