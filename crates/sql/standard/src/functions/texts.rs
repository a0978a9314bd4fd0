//! String functions. Positions are 1-based and count characters.

use std::collections::HashMap;

use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::{Any, Integer, Text};
use super::binding::{Call, Definition};
use super::{collections, fallback, patterns};
use crate::expression::{Expr, Kind};
use crate::function::{Function, Outcome};
use crate::operators::constants::parse_if_numeric;
use crate::operators::values::{
    check_bytes, check_value_size, collect_array, int_from_usize, integer, join_non_null, no_value,
    null_result, raw_bytes, text,
};
use crate::operators::{cast_to, coerce};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["||"], concatenation),
    (&["CONCAT"], |call| concat(call, false)),
    (&["CONCAT_WS"], |call| {
        concat(call.require_min_args(2)?, true)
    }),
    (&["LOWER", "LCASE"], |call| {
        call.takes(&[Text])?.build(Type::String, |values| {
            check_value_size(text(&values[0]).to_lowercase().into())
        })
    }),
    (&["UPPER", "UCASE"], |call| {
        call.takes(&[Text])?.build(Type::String, |values| {
            check_value_size(text(&values[0]).to_uppercase().into())
        })
    }),
    (
        &["LENGTH", "LEN", "CHAR_LENGTH", "CHARACTER_LENGTH"],
        length,
    ),
    (&["OCTET_LENGTH"], |call| {
        takes_text_or_bytes(call)?.build(Type::Integer, |values| {
            Ok(int_from_usize(raw_bytes(&values[0]).len()))
        })
    }),
    (&["SUBSTR"], |call| substring(call, false)),
    (&["SUBSTRING"], |call| substring(call, true)),
    (&["LEFT"], |call| {
        call.takes(&[Text, Integer])?.build(Type::String, |values| {
            Ok(left_or_right(text(&values[0]), integer(&values[1]), true))
        })
    }),
    (&["RIGHT"], |call| {
        call.takes(&[Text, Integer])?.build(Type::String, |values| {
            Ok(left_or_right(text(&values[0]), integer(&values[1]), false))
        })
    }),
    (&["STRPOS"], position),
    (&["INSTR"], |call| {
        if call.arguments.len() <= 2 {
            position(call)
        } else {
            nth_position(call)
        }
    }),
    (&["BTRIM", "TRIM"], |call| trim(call, true, true)),
    (&["LTRIM"], |call| trim(call, true, false)),
    (&["RTRIM"], |call| trim(call, false, true)),
    (&["LPAD"], |call| pad(call, true)),
    (&["RPAD"], |call| pad(call, false)),
    (&["REPLACE"], |call| {
        call.takes(&[Text, Text, Text])?
            .build(Type::String, replace)
    }),
    (&["TRANSLATE"], |call| {
        call.takes(&[Text, Text, Text])?
            .build(Type::String, translate)
    }),
    (&["REVERSE"], |call| {
        call.takes(&[Text])?.build(Type::String, |values| {
            Ok(text(&values[0]).chars().rev().collect::<String>().into())
        })
    }),
    (&["REPEAT"], |call| {
        call.takes(&[Text, Integer])?.build(Type::String, repeat)
    }),
    (&["ASCII", "UNICODE"], |call| {
        call.takes(&[Text])?.build(Type::Integer, |values| {
            Ok(text(&values[0])
                .chars()
                .next()
                .map_or(0, |first| first as i32)
                .into())
        })
    }),
    (&["SPLIT_PART"], |call| {
        call.takes(&[Text, Text, Integer])?
            .build(Type::String, split_part)
    }),
    (&["STRING_SPLIT", "STR_SPLIT"], |call| {
        fallback::call(Call {
            name: "SPLIT",
            ..call.takes(&[Text, Text])?
        })
    }),
    (&["STRING_TO_ARRAY"], string_to_array),
    (&["STARTS_WITH"], |call| {
        string_predicate(call, |text, part| text.starts_with(part))
    }),
    (&["ENDS_WITH"], |call| {
        string_predicate(call, |text, part| text.ends_with(part))
    }),
    (&["CONTAINS"], |call| {
        if call.ty(0).is_text() {
            string_predicate(call, |text, part| text.contains(part))
        } else {
            collections::contains(call)
        }
    }),
];

fn takes_text_or_bytes(call: Call) -> SqlResult<Call> {
    let first = if *call.ty(0) == Type::Bytes {
        Any
    } else {
        Text
    };
    call.takes(&[first])
}

/// Coerces all arguments to BYTES if any is BYTES, otherwise to STRING.
fn coerce_for_concat(arguments: Vec<Expr>) -> SqlResult<(Type, Vec<Expr>)> {
    let ty = if arguments.iter().any(|argument| argument.ty == Type::Bytes) {
        Type::Bytes
    } else {
        Type::String
    };
    let convert = |argument| {
        if ty == Type::Bytes {
            coerce(argument, &ty)
        } else {
            cast_to(argument, &ty)
        }
    };
    let converted = arguments
        .into_iter()
        .map(convert)
        .collect::<SqlResult<_>>()?;
    Ok((ty, converted))
}

fn concatenation(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Any, Any])?;
    match (call.ty(0), call.ty(1)) {
        (Type::Array(_), _) | (_, Type::Array(_)) => return collections::concatenation(call),
        (Type::Null, Type::Null) => return Ok(null_result(call.arguments)),
        _ => {}
    }
    let (ty, parts) = coerce_for_concat(call.arguments)?;
    let is_binary = ty == Type::Bytes;
    Ok(Expr::strict_call("||", ty, parts, move |parts| {
        join_non_null(parts, &Value::Null, is_binary)
    }))
}

fn concat(call: Call, has_separator: bool) -> SqlResult<Expr> {
    let (ty, parts) = coerce_for_concat(call.arguments)?;
    let is_binary = ty == Type::Bytes;
    let function = Function::new(call.identity, move |values| match values {
        [Value::Null, ..] if has_separator => Ok(Value::Null),
        [separator, parts @ ..] if has_separator => join_non_null(parts, separator, is_binary),
        parts => join_non_null(parts, &Value::Null, is_binary),
    });
    Ok(Expr::call(function.accepting_null(), ty, parts))
}

fn length(call: Call) -> SqlResult<Expr> {
    if matches!(call.ty(0), Type::Array(_)) {
        return collections::cardinality(call);
    }
    takes_text_or_bytes(call)?.build(Type::Integer, |values| {
        Ok(int_from_usize(length_of(&values[0])))
    })
}

fn length_of(value: &Value) -> usize {
    value
        .as_str()
        .map_or_else(|| raw_bytes(value).len(), |text| text.chars().count())
}

/// Splits a string at a character index, clamped to its length.
fn split_after(text: &str, characters: i64) -> (&str, &str) {
    let characters = usize::try_from(characters.max(0)).unwrap_or(usize::MAX);
    text.split_at(
        text.char_indices()
            .nth(characters)
            .map_or(text.len(), |(at, _)| at),
    )
}

/// Positions before 1 consume length. With `counts_back` (ksqlDB, MySQL), negative positions count
/// from the end.
fn substring(call: Call, counts_back: bool) -> SqlResult<Expr> {
    // Like in PostgreSQL, only SUBSTR treats a numeric string as a position.
    let is_pattern = |start: &Expr| {
        start.ty.is_text() && (counts_back || parse_if_numeric(start.clone()).ty.is_text())
    };
    let has_pattern = match &call.arguments[..] {
        [_, start] => start.as_constant().is_some() && is_pattern(start),
        _ => false,
    };
    if has_pattern {
        return patterns::substring(call);
    }

    let (ty, first) = if *call.ty(0) == Type::Bytes {
        (Type::Bytes, Any)
    } else {
        (Type::String, Text)
    };

    call.takes_at_least(2, &[first, Integer, Integer])?
        .build(ty, move |values| {
            let start = match integer(&values[1]) {
                position @ ..0 if counts_back => (length_of(&values[0]) as i64 + position).max(0),
                position => position.saturating_sub(1),
            };
            let end = match values.get(2).map(integer) {
                Some(..0) => return no_value("The length of a substring must not be negative"),
                Some(length) => start.saturating_add(length),
                None => i64::MAX,
            };
            Ok(match &values[0] {
                Value::Bytes(bytes) => {
                    let index = |position: i64| position.clamp(0, bytes.len() as i64) as usize;
                    bytes.slice(index(start)..index(end)).into()
                }
                whole => split_after(split_after(text(whole), end).0, start).1.into(),
            })
        })
}

/// Implements LEFT and RIGHT. A negative count drops characters from the other end.
fn left_or_right(text: &str, characters: i64, is_left: bool) -> Value {
    let all = text.chars().count() as i64;
    let kept = if characters < 0 {
        all + characters
    } else {
        characters
    }
    .clamp(0, all);
    if is_left {
        split_after(text, kept).0
    } else {
        split_after(text, all - kept).1
    }
    .into()
}

fn position(call: Call) -> SqlResult<Expr> {
    call.takes(&[Text, Text])?.build(Type::Integer, |values| {
        let whole = text(&values[0]);
        Ok(int_from_usize(
            whole
                .find(text(&values[1]))
                .map_or(0, |at| whole[..at].chars().count() + 1),
        ))
    })
}

/// Wraps ksqlDB's INSTR, which by itself would return 0 for a NULL argument.
fn nth_position(call: Call) -> SqlResult<Expr> {
    let has_null = call
        .arguments
        .iter()
        .any(|argument| argument.as_constant().is_some_and(Value::is_null));
    let mut found = fallback::call(call)?;
    match &mut found.kind {
        Kind::Call(function) => function.accepts_null = false,
        Kind::Constant(position) if has_null => *position = Value::Null,
        _ => {}
    }
    Ok(found)
}

fn trim(call: Call, at_start: bool, at_end: bool) -> SqlResult<Expr> {
    call.takes_at_least(1, &[Text, Text])?
        .build(Type::String, move |values| {
            let mut unwanted: Vec<char> = values.get(1).map_or(" ", text).chars().collect();
            unwanted.sort_unstable();
            let is_unwanted = |character: char| unwanted.binary_search(&character).is_ok();
            let rest = if at_start {
                text(&values[0]).trim_start_matches(is_unwanted)
            } else {
                text(&values[0])
            };
            Ok(if at_end {
                rest.trim_end_matches(is_unwanted)
            } else {
                rest
            }
            .into())
        })
}

fn pad(call: Call, on_left: bool) -> SqlResult<Expr> {
    if *call.ty(0) == Type::Bytes || *call.ty(2) == Type::Bytes {
        return fallback::call(call);
    }

    call.takes_at_least(2, &[Text, Integer, Text])?
        .build(Type::String, move |values| {
            let target = integer(&values[1]).max(0);
            let padding = values.get(2).map_or(" ", text);
            let kept = split_after(text(&values[0]), target).0;
            let missing = if padding.is_empty() {
                0
            } else {
                usize::try_from(target).unwrap_or(usize::MAX) - kept.chars().count()
            };
            check_bytes(missing)?;

            let fill: String = padding.chars().cycle().take(missing).collect();
            check_value_size(
                if on_left {
                    [fill.as_str(), kept]
                } else {
                    [kept, fill.as_str()]
                }
                .concat()
                .into(),
            )
        })
}

fn replace(values: &[Value]) -> Outcome {
    let whole = text(&values[0]);
    let old = text(&values[1]);
    let new = text(&values[2]);
    if old.is_empty() {
        return Ok(values[0].clone());
    }
    // Check the size of the result before building it.
    if new.len() > old.len() {
        check_bytes(
            whole
                .matches(old)
                .count()
                .saturating_mul(new.len() - old.len())
                .saturating_add(whole.len()),
        )?;
    }
    Ok(whole.replace(old, new).into())
}

/// `TRANSLATE`. Characters without a replacement are removed.
fn translate(values: &[Value]) -> Outcome {
    let mut counterparts = HashMap::new();
    let mut replacements = text(&values[2]).chars();
    for character in text(&values[1]).chars() {
        counterparts.entry(character).or_insert(replacements.next());
    }
    let translated = text(&values[0]).chars().filter_map(|character| {
        counterparts
            .get(&character)
            .copied()
            .unwrap_or(Some(character))
    });
    check_value_size(translated.collect::<String>().into())
}

fn repeat(values: &[Value]) -> Outcome {
    let part = text(&values[0]);
    let times = usize::try_from(integer(&values[1]).max(0)).unwrap_or(usize::MAX);
    check_bytes(part.len().saturating_mul(times))?;
    Ok(part.repeat(if part.is_empty() { 0 } else { times }).into())
}

fn split_part(values: &[Value]) -> Outcome {
    let whole = text(&values[0]);
    let delimiter = text(&values[1]);
    let position = integer(&values[2]);
    let index = match position {
        0 => return no_value("The position of SPLIT_PART must not be 0"),
        _ if delimiter.is_empty() => {
            return Ok(if position.unsigned_abs() == 1 {
                whole
            } else {
                ""
            }
            .into());
        }
        ..0 => whole.split(delimiter).count() as i64 + position,
        _ => position - 1,
    };

    Ok(usize::try_from(index)
        .ok()
        .and_then(|index| whole.split(delimiter).nth(index))
        .unwrap_or("")
        .into())
}

/// As in PostgreSQL, a NULL delimiter gives single characters, and an empty one does not split.
fn string_to_array(call: Call) -> SqlResult<Expr> {
    let function = Function::new("STRING_TO_ARRAY", |values| {
        match (values[0].as_str(), values[1].as_str()) {
            (None, _) => Ok(Value::Null),
            (Some(""), _) => Ok(Value::array([])),
            (Some(whole), Some("")) => Ok(Value::array([whole.into()])),
            (Some(whole), Some(delimiter)) => {
                collect_array(&mut whole.split(delimiter).map(|part| Ok(part.into())))
            }
            (Some(whole), None) => collect_array(
                &mut whole
                    .chars()
                    .map(|character| Ok(character.to_string().into())),
            ),
        }
    });

    Ok(Expr::call(
        function.accepting_null(),
        Type::array(Type::String),
        call.takes(&[Text, Text])?.arguments,
    ))
}

fn string_predicate(call: Call, holds: fn(&str, &str) -> bool) -> SqlResult<Expr> {
    call.takes(&[Text, Text])?
        .build(Type::Boolean, move |values| {
            Ok(holds(text(&values[0]), text(&values[1])).into())
        })
}
