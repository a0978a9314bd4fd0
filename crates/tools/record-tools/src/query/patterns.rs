//! The functions behind `test`, `match`, `capture`, `split` and `sub`.
//!
//! These replace jaq's versions, which recompile the regex for each record, lack Unicode support,
//! and panic on out-of-order captures, such as `(?:(a)|(b))+` on `ba`.

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;

use jaq_core::{Cv, Error, ValR, ValT};
use jaq_json::Val;
use jaq_std::ValT as _;
use regex::{Captures, Regex, RegexBuilder};

use super::meter;
use super::metered::Metered;
use super::value::Value;

const CACHE_SIZE: usize = 32;
/// The metered cost of compiling a regex, in bytes read.
const COMPILE_COST: usize = 128 << 10;

thread_local! {
    /// The cache of compiled regexes, keyed by pattern and flags.
    static REGEX_CACHE: RefCell<Vec<(String, Rc<Regex>)>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RegexOutput {
    /// Whether there is a match.
    Test,
    /// An array with an array of groups for each match.
    Matches,
    /// An array of the substrings around the matches.
    Rest,
    /// The substrings and the matches, interleaved.
    Both,
}

/// Runs a regex on the input. The pattern and flags are the call's arguments.
pub(super) fn apply((mut context, input): Cv<'_, Metered>, wanted: RegexOutput) -> ValR<Value> {
    let flags = context.pop_var();
    let expression = context.pop_var();
    let flags = text_of(&flags)?;
    let text = text_of(&input)?;
    let regex = get_or_compile(&text_of(&expression)?, &flags)?;
    let skips_empty = flags.contains('n');

    if wanted == RegexOutput::Test {
        return Ok(regex
            .find_iter(&text)
            .any(|found| !(skips_empty && found.is_empty()))
            .into());
    }

    let matches = regex
        .captures_iter(&text)
        .filter(|captures| !(skips_empty && captures[0].is_empty()));
    let mut parts = Vec::new();
    let mut byte_offset = 0;
    let mut char_offset = 0;

    for captures in matches.take(if flags.contains('g') { usize::MAX } else { 1 }) {
        let Some(whole) = captures.get(0) else {
            continue;
        };

        meter::charge_read(0);
        let before = &text[byte_offset..whole.start()];
        char_offset += before.chars().count();
        if wanted != RegexOutput::Matches {
            parts.push(Value::from(before.to_owned()));
        }

        if wanted != RegexOutput::Rest {
            parts.push(groups(
                &regex,
                &captures,
                &text,
                whole.start(),
                char_offset,
            )?);
        }

        char_offset += whole.as_str().chars().count();
        byte_offset = whole.end();
    }

    if wanted != RegexOutput::Matches {
        parts.push(Value::from(text[byte_offset..].to_owned()));
    }

    Ok(parts.into_iter().collect())
}

fn text_of(value: &Value) -> ValR<Cow<'_, str>, Value> {
    value.try_as_utf8_bytes().map(String::from_utf8_lossy)
}

/// Builds the capture objects for a match at the given byte and character offsets.
fn groups(
    regex: &Regex,
    captures: &Captures<'_>,
    text: &str,
    byte_offset: usize,
    char_offset: usize,
) -> ValR<Value> {
    let string = |text: &str| Value::from(text.to_owned());
    let mut groups = Vec::new();
    for (group, name) in captures.iter().zip(regex.capture_names()) {
        // As in jq, an unmatched group is included with offset -1.
        let offset = group.map_or(Value::from(-1isize), |group| {
            Value::from(char_offset + text[byte_offset..group.start()].chars().count())
        });
        let mut members = vec![
            (string("offset"), offset),
            (
                string("length"),
                Value::from(group.map_or(0usize, |group| group.as_str().chars().count())),
            ),
            (
                string("string"),
                group.map_or(Value(Val::Null), |group| string(group.as_str())),
            ),
        ];
        members.extend(name.map(|name| (string("name"), string(name))));
        groups.push(Value::from_map(members)?);
    }

    Ok(groups.into_iter().collect())
}

fn get_or_compile(expression: &str, flags: &str) -> ValR<Rc<Regex>, Value> {
    let cache_key = format!("{flags}/{expression}");
    if let Some(regex) = REGEX_CACHE.with_borrow(|cache| {
        cache
            .iter()
            .find(|(known, _)| *known == cache_key)
            .map(|(_, regex)| Rc::clone(regex))
    }) {
        return Ok(regex);
    }

    if let Some(flag) = flags.chars().find(|flag| !"gnimslpx".contains(*flag)) {
        return Err(Error::str(format_args!(
            "unknown regular expression flag {flag}"
        )));
    }

    meter::charge_read(COMPILE_COST);
    let mut builder = RegexBuilder::new(expression);
    builder
        .case_insensitive(flags.contains('i'))
        .swap_greed(flags.contains('l'))
        .ignore_whitespace(flags.contains('x'));
    builder
        .multi_line(flags.contains(['m', 'p']))
        .dot_matches_new_line(flags.contains(['s', 'p']));

    let regex = match builder.build() {
        Ok(regex) => Rc::new(regex),
        Err(error) => {
            // Keep only the error's last line. The others draw a caret under the position.
            let error = error.to_string();
            let reason = error
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            return Err(Error::str(format_args!(
                "invalid regular expression: {reason}"
            )));
        }
    };

    REGEX_CACHE.with_borrow_mut(|cache| {
        if cache.len() == CACHE_SIZE {
            cache.clear();
        }
        cache.push((cache_key, Rc::clone(&regex)));
    });
    Ok(regex)
}
