//! Regular expression functions, using Java's regex syntax.

use ottla_sql_language::Value;
use ottla_wire::common::java::regex::{MissingGroup, Regex, RegexMatch};

use crate::arguments::Arguments;
use crate::cache::Cache;
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, ScalarClosure, functions};
use crate::limits::{add_element_size, push_bounded};

pub(crate) const FUNCTIONS: &[Function] = functions! { "REGULAR EXPRESSION":
    "REGEXP_EXTRACT" ["VARCHAR pattern, VARCHAR input -> VARCHAR", "VARCHAR pattern, VARCHAR input, INT group -> VARCHAR"]
        "Returns the first match, or a group of it, and NULL if nothing matches." Prepared(|_| with_pattern(0, extract));
    "REGEXP_EXTRACT_ALL" ["VARCHAR pattern, VARCHAR input -> ARRAY<VARCHAR>", "VARCHAR pattern, VARCHAR input, INT group -> ARRAY<VARCHAR>"]
        "Returns all matches, or one group of each." Prepared(|_| with_pattern(0, extract_all));
    "REGEXP_REPLACE" ["VARCHAR str, VARCHAR regexp, VARCHAR newStr -> VARCHAR"]
        "Replaces every match. In the replacement, $1 and ${name} stand for groups." Prepared(|_| with_pattern(1, replace));
    "REGEXP_SPLIT_TO_ARRAY" ["VARCHAR string, VARCHAR regexp -> ARRAY<VARCHAR>"] "Splits at every match."
        Prepared(|_| with_pattern(1, split));
};

fn with_pattern(index: usize, body: fn(&Regex, Arguments) -> Outcome) -> ScalarClosure {
    let compile = |text: &str| {
        Regex::new(text).map_err(|why| {
            Failure::new(format!("Invalid regular expression pattern: {text}: {why}"))
        })
    };
    let patterns = Cache::new(compile);
    Box::new(move |arguments| {
        patterns.with(arguments.text(index)?, |pattern| body(pattern, arguments))
    })
}

fn matches<'a>(pattern: &'a Regex, text: &'a str) -> impl Iterator<Item = Outcome<RegexMatch<'a>>> {
    pattern.find_all(text).map(|found| {
        found.map_err(|_| Failure::new("The regular expression needs too much backtracking"))
    })
}

/// Returns the requested capture group index, or `None` if the pattern has no such group.
fn group(pattern: &Regex, arguments: Arguments) -> Outcome<Option<usize>> {
    let Ok(group) = usize::try_from(arguments.integer_or(2, 0)) else {
        fail!("The capture group index must not be negative")
    };
    Ok(Some(group).filter(|group| *group <= pattern.group_count()))
}

fn extract(pattern: &Regex, arguments: Arguments) -> Outcome {
    let found = matches(pattern, arguments.text(1)?).next().transpose()?;
    Ok(found
        .zip(group(pattern, arguments)?)
        .and_then(|(found, group)| *found.groups.get(group)?)
        .into())
}

fn extract_all(pattern: &Regex, arguments: Arguments) -> Outcome {
    let Some(group) = group(pattern, arguments)? else {
        return Ok(Value::Null);
    };
    let mut all = Vec::new();
    let mut size = 0;
    for found in matches(pattern, arguments.text(1)?) {
        let value = Value::from(found?.groups.get(group).copied().flatten());
        add_element_size(&value, &mut size)?;
        all.push(value);
    }
    Ok(Value::array(all))
}

fn replace(pattern: &Regex, arguments: Arguments) -> Outcome {
    let text = arguments.text(0)?;
    let replacement = pattern.replacement(arguments.text(2)?, MissingGroup::Refused);
    let mut out = String::new();
    let mut copied = 0;
    for found in matches(pattern, text) {
        let found = found?;
        push_bounded(&mut out, text.get(copied..found.place.start).unwrap_or(""))?;
        replacement
            .as_ref()
            .map_err(|why| Failure::new(*why))?
            .parts(&found)
            .try_for_each(|part| push_bounded(&mut out, part))?;
        copied = found.place.end;
    }
    Ok((out + &text[copied..]).into())
}

fn split(pattern: &Regex, arguments: Arguments) -> Outcome {
    let text = arguments.text(0)?;
    let mut parts = Vec::new();
    let mut start = 0;
    let mut size = 0;
    for found in matches(pattern, text) {
        let place = found?.place;
        // An empty match at the start of the text gives no empty part.
        if place.end > 0 {
            let part = Value::from(text.get(start..place.start).unwrap_or(""));
            add_element_size(&part, &mut size)?;
            parts.push(part);
            start = place.end;
        }
    }
    parts.push(text[start..].into());
    // ksqlDB drops empty parts at the end only for a pattern that matches the empty string.
    if !text.is_empty() && matches(pattern, "").next().is_some() {
        while parts.pop_if(|part| part.as_str() == Some("")).is_some() {}
    }
    Ok(Value::array(parts))
}
