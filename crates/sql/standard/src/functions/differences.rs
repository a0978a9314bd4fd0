//! Warns where a function's result is not PostgreSQL's, mostly because it is ksqlDB's.

use ottla_java::time::calendar::DAY_MS;
use ottla_sql_language::{SqlResult, Value};
use regex::Regex;

use super::Context;
use crate::expression::Expr;
use crate::operators::constants::constant_text;
use crate::operators::interval::MINUTE_US;
use crate::operators::values::{double, integer, items, text};
use crate::types::Type;

/// Returns whether the results differ for these arguments. The second may be a compiled pattern.
type Test = fn(&[Value], Option<&Regex>) -> bool;

const ALWAYS: Test = |_, _| true;

/// Binds a call that the query itself makes, with a warning for the arguments that need one.
pub(crate) fn checked_call(
    name: &str,
    mut arguments: Vec<Expr>,
    context: &Context,
) -> SqlResult<Expr> {
    if matches!(name, "||" | "CONCAT" | "CONCAT_WS")
        && !arguments.iter().any(|argument| argument.ty.is_nested())
    {
        arguments = arguments
            .into_iter()
            .map(|argument| check_cast(argument, &Type::String, context))
            .collect();
    }

    let converts_epoch = match (name, &arguments[..]) {
        ("FROM_UNIXTIME" | "EPOCH_MS", [count]) => count.ty.is_number(),
        _ => false,
    };
    if converts_epoch {
        // Any count of seconds until 2054 falls in that month. Zero is the same in both units.
        let check = context.warnings.when(
            format!(
                "{name} gave a time in January 1970, because it takes milliseconds; \
                 TO_TIMESTAMP takes seconds"
            ),
            |values| (1..31 * DAY_MS).contains(&integer(&values[0])),
        );
        return Ok(check.on_call(super::call(name, arguments.clone(), context)?, &arguments));
    }

    let Some((difference, test)) = difference(name, &arguments) else {
        return super::call(name, arguments, context);
    };

    let pattern = arguments
        .get(1)
        .filter(|_| name.starts_with("REGEXP"))
        .and_then(|pattern| Regex::new(constant_text(pattern)?).ok());
    let check = context.warnings.when(
        format!("unlike in PostgreSQL, {name} {difference}"),
        move |values| test(values, pattern.as_ref()),
    );
    Ok(check.on_call(super::call(name, arguments.clone(), context)?, &arguments))
}

/// Returns how the function differs from PostgreSQL's, and a test for the affected values.
fn difference(name: &str, arguments: &[Expr]) -> Option<(&'static str, Test)> {
    let when = |difference: &'static str, test: Test| Some((difference, test));
    match (name, arguments) {
        ("LOG", [_]) => when("is the natural logarithm; write LN or LOG10", ALWAYS),
        ("ROUND", [number]) if number.ty == Type::Double => when(
            "rounds a DOUBLE's half away from zero, not to even; cast to DECIMAL, for which both \
             do",
            |values, _| double(&values[0]).abs() % 2.0 == 0.5,
        ),
        ("SUBSTRING", [_, _, ..]) => when(
            "counts a negative start from the end; write RIGHT or SUBSTR",
            |values, _| integer(&values[1]) < 0,
        ),
        ("INITCAP", [_]) => when(
            "starts a word only after white space, not after punctuation",
            |values, _| {
                let mut pairs = text(&values[0])
                    .chars()
                    .zip(text(&values[0]).chars().skip(1));
                pairs.any(|(before, letter)| {
                    !before.is_alphanumeric() && !before.is_whitespace() && letter.is_alphabetic()
                })
            },
        ),
        ("CHR", [_]) => when(
            "does not read a string as a number; cast it to INT",
            |values, _| text(&values[0]).parse::<u32>().is_ok(),
        ),
        ("CONCAT" | "CONCAT_WS" | "ARRAY_TO_STRING", _)
            if arguments
                .iter()
                .any(|argument| argument.ty.contains(&|ty| *ty == Type::Boolean)) =>
        {
            when(
                "writes true and false, not t and f; cast to TEXT, for which both do",
                ALWAYS,
            )
        }
        ("LIKE" | "ILIKE", [_, pattern])
            if constant_text(pattern).is_none_or(|pattern| pattern.contains('\\')) =>
        {
            when(
                r"has no default escape character; add ESCAPE '\' or ESCAPE ''",
                |values, _| text(&values[1]).contains('\\'),
            )
        }
        ("UPPER", [_]) => when(
            "can turn one letter into several, such as ß into SS; write UCASE",
            |values, _| {
                !text(&values[0]).is_ascii()
                    && text(&values[0])
                        .chars()
                        .any(|letter| letter.to_uppercase().len() > 1)
            },
        ),
        (
            "REGEXP_LIKE" | "REGEXP_SUBSTR" | "REGEXP_REPLACE" | "REGEXP_SPLIT_TO_ARRAY",
            [_, pattern, ..],
        ) if constant_text(pattern)
            .is_some_and(|pattern| pattern.replace(r"\\", "").contains(r"\b")) =>
        {
            when(
                r"reads \b as a word boundary, not as a backspace; write \< or \>",
                ALWAYS,
            )
        }
        ("REGEXP_MATCHES", _) => when(
            "gives a BOOLEAN; write REGEXP_LIKE or REGEXP_SUBSTR",
            ALWAYS,
        ),
        ("REGEXP_REPLACE", [_, _, new]) if !super::patterns::has_backreference(new) => when(
            "replaces every match, and reads $1 as a group; add the flags 'g' or '' for \
             PostgreSQL's function",
            |values, pattern| {
                // With a plain replacement, the results differ only from the second match on.
                let harmless_matches = usize::from(!text(&values[2]).contains(['$', '\\']));
                pattern.is_none_or(|pattern| {
                    pattern
                        .find_iter(text(&values[0]))
                        .nth(harmless_matches)
                        .is_some()
                })
            },
        ),
        ("REGEXP_SPLIT_TO_ARRAY", [_, _]) => when(
            "also splits at an empty match next to another; use + in place of *",
            |_, pattern| {
                pattern.is_some_and(|pattern| !pattern.as_str().is_empty() && pattern.is_match(""))
            },
        ),
        ("ARRAY_LENGTH", [_, _]) => when(
            "is 0 for an empty array, not NULL; write CARDINALITY",
            |values, _| items(&values[0]).is_empty(),
        ),
        ("CARDINALITY", [list]) if is_array_of_arrays(list) => {
            when("counts only the outer array; write ARRAY_LENGTH", ALWAYS)
        }
        ("PG_TYPEOF", _) => when("gives ksqlDB's type names; write TYPEOF", ALWAYS),
        ("TIMEZONE", [_, _]) => when(
            "(AT TIME ZONE) counts an offset east of UTC; name a zone such as 'Europe/Paris'",
            |values, _| {
                text(&values[0])
                    .trim_start_matches(char::is_alphabetic)
                    .strip_prefix(['+', '-'])
                    .is_some_and(is_nonzero_offset)
            },
        ),
        ("TO_DATE" | "TO_TIMESTAMP", [_, _]) => when(
            "reads a missing year as 1900, and 69 as 1969; give a four-digit year",
            |values, _| {
                let digits = text(&values[1]).matches(['Y', 'y']).count();
                digits < 2 || digits == 2 && text(&values[0]).contains("69")
            },
        ),
        _ => None,
    }
}

pub(super) fn is_array_of_arrays(list: &Expr) -> bool {
    matches!(&list.ty, Type::Array(item) if matches!(**item, Type::Array(_)))
}

fn is_nonzero_offset(digits: &str) -> bool {
    digits.contains(|digit| matches!(digit, '1'..='9'))
}

/// Adds a warning to the index of an array.
pub(crate) fn check_subscript(base: &Type, index: Expr, context: &Context) -> Expr {
    if !matches!(base, Type::Array(_)) || !index.ty.is_integer() {
        return index;
    }
    let message = "unlike in PostgreSQL, a negative index counts from the end of an array; count \
                   from CARDINALITY";
    context
        .warnings
        .when(message.to_owned(), |values| integer(&values[0]) < 0)
        .on_value(index)
}

/// Adds a warning to the operand of a cast, if the cast needs one.
pub(crate) fn check_cast(value: Expr, to: &Type, context: &Context) -> Expr {
    let (difference, test): (&str, fn(&Value) -> bool) = match (&value.ty, to) {
        (Type::Double, Type::String) => (
            "a DOUBLE becomes text such as 2.0 or 1.0E7; cast it to DECIMAL first",
            |number| double(number).fract() == 0.0 || !(1e-3..1e7).contains(&double(number).abs()),
        ),
        (Type::Timestamp, Type::String) => (
            "a TIMESTAMP becomes text with a T and milliseconds; format it with TO_CHAR",
            |_| true,
        ),
        (Type::Time, Type::String) => (
            "a TIME becomes text without :00 seconds; format it with TO_CHAR",
            |time| integer(time) % MINUTE_US == 0,
        ),
        (Type::Array(_), Type::String) => (
            "an ARRAY becomes text such as [1, 2]; use ARRAY_TO_STRING or TO_JSON_STRING",
            |_| true,
        ),
        (Type::String, Type::Bytes) => (
            "a cast to BYTES decodes Base64; name the encoding with TO_BYTES",
            |_| true,
        ),
        (Type::String, Type::Timestamp) => (
            "a cast to TIMESTAMP applies the text's UTC offset; write TIMESTAMPTZ, for which both \
             do",
            |time| {
                let offset = text(time)
                    .split_once(':')
                    .and_then(|(_, rest)| rest.split_once(['+', '-']));
                offset.is_some_and(|(_, digits)| is_nonzero_offset(digits))
            },
        ),
        _ => return value,
    };

    context
        .warnings
        .when(
            format!("unlike in PostgreSQL, {difference}"),
            move |values| test(&values[0]),
        )
        .on_value(value)
}
