//! Parses PostgreSQL's text output for values, given our session settings.

use ottla_connect_api::BigDecimal;
use ottla_connector_capture::types::{DAY_MICROS, epoch_days};

/// Parses `2024-02-29` or `0044-03-15 BC` as days since the epoch.
pub(super) fn date(text: &str) -> Option<i64> {
    let (text, is_bc) = split_era(text);
    days(text, is_bc)
}

fn split_era(text: &str) -> (&str, bool) {
    text.strip_suffix(" BC")
        .map_or((text, false), |text| (text, true))
}

fn days(text: &str, is_bc: bool) -> Option<i64> {
    let mut parts = text.splitn(3, '-');
    let year: i32 = parts.next()?.parse().ok()?;
    let month: u8 = parts.next()?.parse().ok()?;
    let day: u8 = parts.next()?.parse().ok()?;
    Some(epoch_days(if is_bc { 1 - year } else { year }, month, day))
}

/// Parses `H[:MM[:SS[.FFFFFF]]]` as microseconds.
fn parse_time_micros(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let mut micros = i64::from(fraction.parse::<u32>().ok()?)
        * 10i64.pow(6u32.checked_sub(fraction.len().try_into().ok()?)?);
    for (part, unit) in whole
        .splitn(3, ':')
        .zip([3_600_000_000, 60_000_000, 1_000_000])
    {
        micros = micros.checked_add(i64::from(part.parse::<u32>().ok()?).checked_mul(unit)?)?;
    }
    Some(micros)
}

/// Parses a time as microseconds since midnight UTC. An offset may move it to another day.
pub(super) fn time(text: &str) -> Option<i64> {
    let Some(at) = text.bytes().position(|byte| byte == b'+' || byte == b'-') else {
        return parse_time_micros(text);
    };
    let offset = parse_time_micros(&text[at + 1..])?;
    parse_time_micros(&text[..at])?.checked_add(if text[at..].starts_with('-') {
        offset
    } else {
        -offset
    })
}

/// Parses a timestamp with an optional UTC offset as microseconds since the epoch.
pub(super) fn timestamp(text: &str) -> Option<i64> {
    let (text, is_bc) = split_era(text);
    let (date, rest) = text.split_once(' ')?;
    days(date, is_bc)?
        .checked_mul(DAY_MICROS)?
        .checked_add(time(rest)?)
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Interval {
    pub(super) years: i32,
    pub(super) months: i32,
    pub(super) days: i32,
    pub(super) micros: i64,
}

/// Reads `1 year -2 mons +3 days -04:05:06.7`, of which any part may be missing.
pub(super) fn interval(text: &str) -> Option<Interval> {
    let mut interval = Interval::default();
    let mut words = text.split(' ');
    while let Some(word) = words.next() {
        match words.next().map(|unit| unit.trim_end_matches('s')) {
            Some("year") => interval.years = word.parse().ok()?,
            Some("mon") => interval.months = word.parse().ok()?,
            Some("day") => interval.days = word.parse().ok()?,
            Some(_) => return None,
            None => {
                interval.micros = parse_time_micros(word.trim_start_matches(['+', '-']))?
                    * if word.starts_with('-') { -1 } else { 1 }
            }
        }
    }
    Some(interval)
}

/// Parses only the digits and the sign, because the rest depends on the locale.
pub(super) fn money(text: &str, scale: i64) -> Option<BigDecimal> {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let number = BigDecimal::new(digits.parse().ok()?, scale);
    Some(if text.contains(['-', '(']) {
        -number
    } else {
        number
    })
}

/// Converts a bit string to little-endian bytes, without trailing zero bytes.
pub(super) fn bits(text: &str) -> Vec<u8> {
    let byte = |bits: &[u8]| {
        bits.iter()
            .fold(0, |byte, bit| byte << 1 | u8::from(*bit == b'1'))
    };
    text.trim_start_matches('0')
        .as_bytes()
        .rchunks(8)
        .map(byte)
        .collect()
}

/// Consumes a quoted item, or an unquoted one up to `end`. An unquoted `NULL` is `None`.
fn take_item(rest: &mut &str, end: char) -> Option<Option<String>> {
    let Some(quoted) = rest.strip_prefix('"') else {
        let (bare, after) = rest.split_at(rest.find(end).unwrap_or(rest.len()));
        *rest = after;
        return Some((bare != "NULL").then(|| bare.to_owned()));
    };
    let mut item = String::new();
    let mut characters = quoted.chars();
    loop {
        match characters.next()? {
            '"' => break,
            '\\' => item.push(characters.next()?),
            character => item.push(character),
        }
    }
    *rest = characters.as_str();
    Some(Some(item))
}

/// Returns the elements of an array, unless it has several dimensions.
pub(super) fn array(text: &str, delimiter: char) -> Option<Vec<Option<String>>> {
    // Skip any explicit bounds, as in `[0:1]={4,5}`.
    let mut rest = text
        .split_once('{')?
        .1
        .strip_suffix('}')
        .filter(|inside| !inside.starts_with('{'))?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        items.push(take_item(&mut rest, delimiter)?);
        rest = if rest.is_empty() {
            rest
        } else {
            rest.strip_prefix(delimiter)?
        };
    }
    Some(items)
}

/// Reads `"a"=>"1", "b"=>NULL`.
pub(super) fn hstore(mut rest: &str) -> Option<Vec<(String, Option<String>)>> {
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let key = take_item(&mut rest, '=')??;
        rest = rest.strip_prefix("=>")?;
        entries.push((key, take_item(&mut rest, ',')?));
        rest = if rest.is_empty() {
            rest
        } else {
            rest.strip_prefix(", ")?
        };
    }
    Some(entries)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn times_are_read() {
        assert_eq!(date("0044-03-15 BC"), Some(-735_160));
        assert_eq!(
            timestamp("0044-03-15 12:00:00+00 BC"),
            Some(-63_517_780_800_000_000)
        );
        assert_eq!(timestamp("294276-12-31 23:59:59"), None);
        assert_eq!(time("01:00:00.5+05:30"), Some(-16_199_500_000));
        assert_eq!(
            interval("-1 years +3 days -100:00:00.25"),
            Some(Interval {
                years: -1,
                months: 0,
                days: 3,
                micros: -360_000_250_000
            })
        );
    }

    fn quoted(item: &Option<String>) -> String {
        item.as_ref().map_or("NULL".to_owned(), |text| {
            format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
        })
    }

    proptest! {
        #[test]
        fn arrays_and_hstores_keep_their_items(items in prop::collection::vec(prop::option::of(r#"(NULL|[a{},"\\ =>ü]){0,4}"#), 0..5)) {
            let texts: Vec<String> = items.iter().map(quoted).collect();
            prop_assert_eq!(array(&format!("{{{}}}", texts.join(",")), ','), Some(items.clone()));
            let pairs: Vec<String> = texts.iter().map(|text| format!("\"k\"=>{text}")).collect();
            prop_assert_eq!(hstore(&pairs.join(", ")), Some(items.into_iter().map(|item| ("k".to_owned(), item)).collect()));
        }

        #[test]
        fn arbitrary_input_never_panics(text in r#"([-+:. {},"\\'(ü]|=>|[0-9]{1,11}| BC| days){0,12}"#) {
            let _ = (date(&text), time(&text), timestamp(&text), interval(&text), bits(&text));
            let _ = (array(&text, ','), hstore(&text), money(&text, 2));
        }
    }
}
