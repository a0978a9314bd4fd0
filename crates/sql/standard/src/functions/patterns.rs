//! `LIKE` and regular expressions. Matching never backtracks, so its time is linear in the text.

use ottla_sql_language::{SqlError, SqlResult, Value};
use regex::{Captures, Regex, RegexBuilder};

use super::binding::Param::Text;
use super::binding::{Call, CompiledArg, Definition};
use super::fallback;
use crate::expression::Expr;
use crate::function::Outcome;
use crate::operators::constants::constant_text;
use crate::operators::values::{check_bytes, collect_array, excerpt, text};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["LIKE"], |call| like(call, false)),
    (&["ILIKE"], |call| like(call, true)),
    (&["REGEXP_LIKE", "REGEXP_MATCHES"], |call| {
        search(call, Type::Boolean, |pattern, text| {
            Ok(pattern.is_match(text).into())
        })
    }),
    (&["REGEXP_SUBSTR"], |call| {
        search(call, Type::String, |pattern, text| {
            Ok(pattern.find(text).map(|found| found.as_str()).into())
        })
    }),
    (&["REGEXP_REPLACE"], |call| {
        if call.arguments.len() == 3 && !has_backreference(&call.arguments[2]) {
            fallback::call(call)
        } else {
            replace(call)
        }
    }),
    (&["REGEXP_EXTRACT"], extract),
    (&["REGEXP_EXTRACT_ALL"], extract),
];

enum Like {
    /// A pattern without `_`, split at each `%` into literals.
    Parts(Vec<String>),
    Regex(Regex),
}

impl Like {
    fn new(pattern: &str, escape: Option<char>, ignores_case: bool) -> Result<Like, String> {
        let mut characters = pattern.chars();
        let mut parts = Vec::new();
        let mut part = String::new();
        let mut regex = String::from(r"\A");
        let mut needs_regex = ignores_case;

        while let Some(character) = characters.next() {
            let literal = match character {
                _ if Some(character) == escape => characters
                    .next()
                    .ok_or("A LIKE pattern ends with its escape character. Write it twice")?,
                '%' => {
                    parts.push(std::mem::take(&mut part));
                    regex += ".*";
                    continue;
                }
                '_' => {
                    needs_regex = true;
                    regex += ".";
                    continue;
                }
                _ => character,
            };
            part.push(literal);
            regex += &regex::escape(literal.encode_utf8(&mut [0; 4]));
        }

        if !needs_regex {
            parts.push(part);
            return Ok(Like::Parts(parts));
        }

        let built = RegexBuilder::new(&(regex + r"\z"))
            .dot_matches_new_line(true)
            .case_insensitive(ignores_case)
            .build();
        built
            .map(Like::Regex)
            .map_err(|_| "A pattern of LIKE is too long. Shorten it".to_owned())
    }

    fn matches(&self, text: &str) -> bool {
        match self {
            Like::Regex(regex) => regex.is_match(text),
            Like::Parts(parts) => match &parts[..] {
                [first, middle @ .., last] => {
                    let inner = text
                        .strip_prefix(first.as_str())
                        .and_then(|rest| rest.strip_suffix(last.as_str()));
                    inner
                        .and_then(|inner| {
                            middle.iter().try_fold(inner, |rest, part| {
                                Some(rest.split_once(part.as_str())?.1)
                            })
                        })
                        .is_some()
                }
                // Without a `%` there is one part, which must be the whole text.
                only => only.iter().all(|part| part == text),
            },
        }
    }
}

/// Binds `LIKE`. Per the SQL standard, there is no default escape character.
fn like(call: Call, ignores_case: bool) -> SqlResult<Expr> {
    let call = call.takes_at_least(2, &[Text, Text, Text])?;
    let mut escape = if call.arguments.len() == 3 {
        call.constant(2, "an escape character")?
    } else {
        ""
    }
    .chars();
    let (escape, None) = (escape.next(), escape.next()) else {
        return Err(call.refusal("takes a single character after ESCAPE"));
    };
    let patterns = CompiledArg::new(&call.arguments[1], move |pattern| {
        Like::new(pattern, escape, ignores_case)
    })?;
    call.build(Type::Boolean, move |values| {
        patterns.with(&values[1], |pattern| {
            Ok(pattern.matches(text(&values[0])).into())
        })
    })
}

/// Compiles the second argument with PostgreSQL's flags.
fn compile_regex_arg(call: &Call, flags: &str) -> SqlResult<CompiledArg<Regex>> {
    if let Some(unknown) = flags.chars().find(|flag| !"cgimns".contains(*flag)) {
        return Err(call.refusal(&format!(
            "takes the flags c, g, i, m, n and s, not {unknown:?}"
        )));
    }

    // Of two conflicting flags, the last wins.
    let ignores_case = flags.rfind('i') > flags.rfind('c');
    let has_lines = flags.rfind(['m', 'n']) > flags.rfind('s');
    CompiledArg::new(&call.arguments[1], move |pattern| {
        let built = RegexBuilder::new(pattern)
            .case_insensitive(ignores_case)
            .multi_line(has_lines)
            .dot_matches_new_line(!has_lines)
            .build();

        built.map_err(|error| {
            let explanation = error.to_string();
            let cause = explanation
                .lines()
                .last()
                .unwrap_or("")
                .trim_start_matches("error: ")
                .trim_end_matches('.');
            format!(
                "Cannot use {} as a regular expression: {cause}",
                excerpt(pattern)
            )
        })
    })
}

fn search(call: Call, ty: Type, body: fn(&Regex, &str) -> Outcome) -> SqlResult<Expr> {
    let call = call.takes_at_least(2, &[Text, Text, Text])?;
    let patterns = compile_regex_arg(
        &call,
        if call.arguments.len() == 3 {
            call.constant(2, "flags")?
        } else {
            ""
        },
    )?;
    call.build(ty, move |values| {
        patterns.with(&values[1], |pattern| body(pattern, text(&values[0])))
    })
}

/// PostgreSQL's `SUBSTRING(s FROM pattern)`, which gives the first group if the pattern has one.
pub(super) fn substring(call: Call) -> SqlResult<Expr> {
    search(call, Type::String, |pattern, text| {
        let group = usize::from(pattern.captures_len() > 1);
        Ok(pattern
            .captures(text)
            .and_then(|groups| groups.get(group))
            .map(|found| found.as_str())
            .into())
    })
}

/// Splits as PostgreSQL does, which ignores an empty match at either end or next to another match.
pub(super) fn split(call: Call) -> SqlResult<Expr> {
    search(call, Type::array(Type::String), |pattern, text| {
        let separators = pattern
            .find_iter(text)
            .map(|found| found.range())
            .filter(|found| found.end > 0 && found.start < text.len());
        let mut start = 0;
        let part = |separator: std::ops::Range<usize>| {
            Ok(Value::from(
                &text[std::mem::replace(&mut start, separator.end)..separator.start],
            ))
        };
        collect_array(
            &mut separators
                .chain(std::iter::once(text.len()..text.len()))
                .map(part),
        )
    })
}

/// Detects the text-first argument order of DuckDB, Spark and BigQuery, which would match nothing.
fn extract(call: Call) -> SqlResult<Expr> {
    let is_pattern = |argument: &Expr| {
        constant_text(argument).is_some_and(|text| text.contains(['\\', '(', '[', '^', '*', '+']))
    };
    match &call.arguments[..] {
        [first, second, ..] if first.as_constant().is_none() && is_pattern(second) => {
            Err(SqlError::new(format!(
                "{} takes the pattern first, and then the text. Swap the two.",
                call.name
            )))
        }
        _ => fallback::call(call),
    }
}

/// Returns whether a replacement has PostgreSQL's `\1`, which ksqlDB's function reads as a digit.
pub(super) fn has_backreference(replacement: &Expr) -> bool {
    let mut characters = constant_text(replacement).unwrap_or("").chars();
    while characters.any(|character| character == '\\') {
        if matches!(characters.next(), Some('1'..='9')) {
            return true;
        }
    }
    false
}

/// PostgreSQL's `REGEXP_REPLACE`: replaces the first match, or all with the `g` flag.
fn replace(call: Call) -> SqlResult<Expr> {
    let call = call.takes_at_least(3, &[Text, Text, Text, Text])?;
    let flags = if call.arguments.len() == 4 {
        call.constant(3, "flags")?
    } else {
        ""
    };
    let patterns = compile_regex_arg(&call, flags)?;
    let most = if flags.contains('g') { usize::MAX } else { 1 };

    call.build(Type::String, move |values| {
        patterns.with(&values[1], |pattern| {
            let whole = text(&values[0]);
            let mut replaced = String::new();
            let mut copied = 0;
            for groups in pattern.captures_iter(whole).take(most) {
                let place = groups.get_match().range();
                replaced += &whole[copied..place.start];
                push_replacement(&mut replaced, text(&values[2]), &groups)?;
                copied = place.end;
            }
            replaced += &whole[copied..];
            check_bytes(replaced.len()).map(|()| replaced.into())
        })
    })
}

/// `\1` to `\9` stand for groups, `\&` and `\0` for the match, and `\\` for a backslash.
fn push_replacement(out: &mut String, replacement: &str, groups: &Captures) -> Outcome<()> {
    let mut characters = replacement.chars().peekable();
    while let Some(character) = characters.next() {
        match characters.next_if(|next| character == '\\' && matches!(next, '0'..='9' | '&' | '\\'))
        {
            None | Some('\\') => out.push(character),
            Some(group) => out.push_str(
                groups
                    .get(group.to_digit(10).unwrap_or(0) as usize)
                    .map_or("", |found| found.as_str()),
            ),
        }
        check_bytes(out.len())?;
    }
    Ok(())
}
