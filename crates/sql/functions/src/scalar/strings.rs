//! String functions, some of which also accept BYTES. Positions are 1-based UTF-16 offsets.

use std::sync::LazyLock;

use bytes::Bytes;
use ottla_sql_language::{SqlType, Value};
use ottla_wire::common::java::trim;
use regex::Regex;

use crate::arguments::{Arguments, int_from_usize};
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, ScalarClosure, functions};
use crate::java::{self, from_utf16, utf16_len};
use crate::limits::{self, check_bytes};

pub(crate) const FUNCTIONS: &[Function] = functions! { "STRING":
    "CHR" ["INT decimalCode -> VARCHAR", "VARCHAR utf16Code -> VARCHAR"]
        "Returns the character with a code point, or with an escape such as '\\u00e9'." Plain(character).with_spelling("Chr");
    "CONCAT" ["VARCHAR|BYTES: #... inputs -> #"] "Joins its arguments, and leaves out NULLs."
        Prepared(|types| build_concat(types, false)).accepting_null();
    "CONCAT_WS" ["VARCHAR|BYTES: #... inputs -> #"] "Joins the other arguments with the first between them, and leaves out NULLs."
        Prepared(|types| build_concat(types, true)).accepting_null();
    "ELT" ["INT! n, VARCHAR... args -> VARCHAR"] "Returns the nth of the strings, or NULL if there are not so many."
        Plain(|a| Ok(usize::try_from(a.integer(0)?).ok().filter(|n| *n > 0).map(|n| a.get(n).clone()).into())).accepting_null();
    "FIELD" ["VARCHAR str, VARCHAR... args -> INT"] "Returns the position of the first string among the others, or 0."
        Plain(|a| Ok(int_from_usize((1..a.0.len()).find(|n| !a.get(0).is_null() && a.get(*n) == a.get(0)).unwrap_or(0)))).accepting_null();
    "INITCAP" ["VARCHAR str -> VARCHAR"] "Puts the first letter of each word in upper case and the \
                                          others in lower case." Plain(initial_capitals);
    "INSTR" [
        "VARCHAR str, VARCHAR substring -> INT",
        "VARCHAR str, VARCHAR substring, INT! position -> INT",
        "VARCHAR str, VARCHAR substring, INT! position, INT! occurrence -> INT"
    ] "Returns the position of a substring, or 0. A negative position searches backwards from the \
       end." Plain(position).accepting_null();
    "LCASE" ["VARCHAR input -> VARCHAR"] "Converts to lower case." Plain(|a| Ok(a.text(0)?.to_lowercase().into()));
    "LEN" ["VARCHAR|BYTES: # input -> INT"] "Returns the number of bytes, or of characters, where \
                                             those beyond U+FFFF count twice."
        Plain(|a| Ok(int_from_usize(length_of(a.get(0)))));
    "LPAD" ["VARCHAR|BYTES: # input, INT targetLen, # padding -> #"] "Fills up to a length from the left, or cuts off the end."
        Plain(|a| pad(a, true)).with_spelling("LPad");
    "MASK" ["VARCHAR input -> VARCHAR", "VARCHAR input, VARCHAR upper, VARCHAR lower, VARCHAR \
                                         digit, VARCHAR other -> VARCHAR"]
        "Replaces capitals by X, small letters by x, digits by n and the rest by -, or by the \
         given masks. A NULL mask keeps the character."
        Plain(|a| mask(a, 1, |_, all| (0, all))).accepting_null();
    "MASK_KEEP_LEFT" ["VARCHAR input, INT! numChars -> VARCHAR", PARTIAL_MASK_SIGNATURE] "Masks all but the first characters, as MASK does."
        Plain(|a| mask(a, 2, |some, all| (some, all))).accepting_null();
    "MASK_KEEP_RIGHT" ["VARCHAR input, INT! numChars -> VARCHAR", PARTIAL_MASK_SIGNATURE] "Masks all but the last characters, as MASK does."
        Plain(|a| mask(a, 2, |some, all| (0, all - some))).accepting_null();
    "MASK_LEFT" ["VARCHAR input, INT! numChars -> VARCHAR", PARTIAL_MASK_SIGNATURE] "Masks the first characters, as MASK does."
        Plain(|a| mask(a, 2, |some, _| (0, some))).accepting_null();
    "MASK_RIGHT" ["VARCHAR input, INT! numChars -> VARCHAR", PARTIAL_MASK_SIGNATURE] "Masks the last characters, as MASK does."
        Plain(|a| mask(a, 2, |some, all| (all - some, all))).accepting_null();
    "REPLACE" ["VARCHAR str, VARCHAR oldStr, VARCHAR newStr -> VARCHAR"] "Replaces every occurrence of a substring." Plain(replace);
    "RPAD" ["VARCHAR|BYTES: # input, INT targetLen, # padding -> #"] "Fills up to a length on the right, or cuts off the end."
        Plain(|a| pad(a, false)).with_spelling("RPad");
    "SPLIT" ["VARCHAR|BYTES: # input, # delimiter -> ARRAY<#>"] "Splits at a delimiter, or into single characters if the delimiter is empty."
        Plain(split);
    "SPLIT_TO_MAP" ["VARCHAR input, VARCHAR entryDelimiter, VARCHAR kvDelimiter -> MAP<VARCHAR, \
                     VARCHAR>"]
        "Splits into entries, and each entry into key and value. Of two entries with one key the \
         last counts." Plain(split_to_map);
    "SUBSTRING" ["VARCHAR|BYTES: # str, INT pos -> #", "VARCHAR|BYTES: # str, INT pos, INT length -> #"]
        "Returns the part from a position on. A negative position counts from the end." Plain(substring);
    "TRIM" ["VARCHAR input -> VARCHAR"] "Removes spaces and control characters from both ends." Plain(|a| Ok(trim(a.text(0)?).into()));
    "UCASE" ["VARCHAR input -> VARCHAR"] "Converts to upper case." Plain(|a| Ok(a.text(0)?.to_uppercase().into()));
};

const PARTIAL_MASK_SIGNATURE: &str = "VARCHAR input, INT! numChars, VARCHAR upper, VARCHAR lower, \
                                      VARCHAR digit, VARCHAR other -> VARCHAR";

fn length_of(value: &Value) -> usize {
    value
        .as_str()
        .map_or_else(|| raw_bytes(value).len(), utf16_len)
}

fn raw_bytes(value: &Value) -> &[u8] {
    if let Value::Bytes(bytes) = value {
        bytes
    } else {
        value.as_str().unwrap_or("").as_bytes()
    }
}

/// Converts a code point, or a text that begins with a `\uXXXX` escape, to a string.
fn character(arguments: Arguments) -> Outcome {
    let Some(mut rest) = arguments.get(0).as_str() else {
        let code = u32::try_from(arguments.integer(0)?)
            .ok()
            .filter(|code| *code <= char::MAX.into());
        return Ok(code
            .map(|code| char::from_u32(code).unwrap_or('?').to_string())
            .into());
    };

    if rest.len() < 6 || !rest.starts_with("\\u") {
        return Ok(Value::Null);
    }

    let mut units = Vec::new();
    while let Some((before, escape)) = rest.split_once("\\u") {
        let unit = escape
            .split_at_checked(4)
            .and_then(|(digits, after)| Some((u16::from_str_radix(digits, 16).ok()?, after)));
        let Some((unit, after)) = unit else {
            fail!("\\u needs four hexadecimal digits")
        };
        units.extend(before.encode_utf16().chain([unit]));
        rest = after;
    }

    Ok((from_utf16(units) + rest).into())
}

fn build_concat(types: &[Option<SqlType>], has_separator: bool) -> ScalarClosure {
    let is_binary = types.contains(&Some(SqlType::Bytes));
    Box::new(move |arguments| {
        let (separator, parts) = match (has_separator, arguments.0) {
            (false, parts) => (&[][..], parts),
            (true, [] | [_]) => fail!("At least two arguments are needed"),
            (true, [Value::Null, ..]) => return Ok(Value::Null),
            (true, [separator, parts @ ..]) => (raw_bytes(separator), parts),
        };
        let parts: Vec<&[u8]> = parts
            .iter()
            .filter(|part| !part.is_null())
            .map(raw_bytes)
            .collect();
        check_bytes(
            parts
                .iter()
                .map(|part| part.len() + separator.len())
                .sum::<usize>()
                .saturating_sub(separator.len()),
        )?;

        let joined = parts.join(separator);
        if is_binary {
            Ok(Bytes::from(joined).into())
        } else {
            String::from_utf8(joined)
                .map(Value::from)
                .map_err(|_| Failure::wrong_type())
        }
    })
}

/// As in ksqlDB, white space before the first word is dropped.
fn initial_capitals(arguments: Arguments) -> Outcome {
    let is_space = |character: char| character.is_ascii_whitespace() || character == '\x0b';
    let mut out = String::new();
    for word in arguments
        .text(0)?
        .to_lowercase()
        .trim_start_matches(is_space)
        .split_inclusive(is_space)
    {
        let mut characters = word.chars();
        out.extend(
            characters
                .next()
                .into_iter()
                .flat_map(char::to_uppercase)
                .chain(characters),
        );
    }
    Ok(out.into())
}

/// `INSTR(text, part, from, occurrence)`: a 1-based position, or 0. A negative `from` searches
/// backwards from the end.
fn position(arguments: Arguments) -> Outcome {
    let (Some(text), Some(part)) = (arguments.get(0).as_str(), arguments.get(1).as_str()) else {
        return Ok(0.into());
    };

    let from = arguments.integer_or(2, 1);
    let occurrence = arguments.integer_or(3, 1);
    let text_len = utf16_len(text) as i64;
    if from.abs() > text_len || occurrence < 1 {
        return Ok(0.into());
    }

    let (reversed_text, reversed_part): (String, String);
    let (text, part) = if from < 0 {
        reversed_text = text.chars().rev().collect();
        reversed_part = part.chars().rev().collect();
        (reversed_text.as_str(), reversed_part.as_str())
    } else {
        (text, part)
    };

    // As in ksqlDB, position 0 searches only the last character.
    let skipped = if from == 0 {
        (text_len - 1).max(0)
    } else {
        from.abs() - 1
    };
    let rest = java::substring(text, skipped as usize, usize::MAX);
    let Some(index) = nth_occurrence(&rest, part, occurrence) else {
        return Ok(0.into());
    };

    let index = utf16_len(&rest[..index]) as i64 + from.abs();
    Ok(Value::Integer(if from < 0 {
        text_len - index - utf16_len(part) as i64 + 2
    } else {
        index
    } as i32))
}

/// Finds the nth, possibly overlapping, occurrence in linear time (Knuth-Morris-Pratt).
fn nth_occurrence(text: &str, part: &str, mut occurrence: i64) -> Option<usize> {
    if occurrence == 1 || part.is_empty() {
        return text.find(part);
    }

    let part = part.as_bytes();
    let mut borders = vec![0];
    let mut matched = 0;
    let advance = |borders: &[usize], mut matched: usize, byte: u8| {
        while matched > 0 && part.get(matched) != Some(&byte) {
            matched = borders[matched - 1];
        }
        matched + usize::from(part[matched] == byte)
    };
    for (index, byte) in part[1..].iter().enumerate() {
        borders.push(advance(&borders, borders[index], *byte));
    }

    let end = text.bytes().position(|byte| {
        matched = advance(&borders, matched, byte);
        occurrence -= i64::from(matched == part.len());
        occurrence == 0
    })?;
    Some(end + 1 - part.len())
}

fn pad(arguments: Arguments, on_left: bool) -> Outcome {
    fn padded<T: Copy>(input: &[T], target: usize, padding: &[T], on_left: bool) -> Vec<T> {
        let fill = padding
            .iter()
            .cycle()
            .take(target.saturating_sub(input.len()));
        let kept = input.iter().take(target);
        if on_left {
            fill.chain(kept).copied().collect()
        } else {
            kept.chain(fill).copied().collect()
        }
    }

    let Some(target) = usize::try_from(arguments.integer(1)?)
        .ok()
        .filter(|_| !raw_bytes(arguments.get(2)).is_empty())
    else {
        return Ok(Value::Null);
    };

    check_bytes(target)?;
    let units = |index| {
        arguments
            .text(index)
            .map(|text| text.encode_utf16().collect::<Vec<_>>())
    };
    Ok(match arguments.get(0) {
        Value::Bytes(input) => {
            Bytes::from(padded(input, target, arguments.bytes(2)?, on_left)).into()
        }
        _ => from_utf16(padded(&units(0)?, target, &units(2)?, on_left)).into(),
    })
}

/// `part` maps the count argument and the string length to the range to mask. The arguments from
/// index `first_mask` on replace the default masks.
///
/// Unlike in ksqlDB, a surrogate pair is masked as a single character.
fn mask(
    arguments: Arguments,
    first_mask: usize,
    part: fn(usize, usize) -> (usize, usize),
) -> Outcome {
    static CLASSES: LazyLock<Vec<Regex>> = LazyLock::new(|| {
        [r"\p{Lu}", r"\p{Ll}", r"\p{Nd}"]
            .into_iter()
            .filter_map(|class| Regex::new(class).ok())
            .collect()
    });

    // For upper case, lower case, digits and all others. `None` leaves the class unmasked.
    let mut masks = [Some('X'), Some('x'), Some('n'), Some('-')];
    for (mask, given) in masks.iter_mut().zip(arguments.0.iter().skip(first_mask)) {
        let invalid = |given| {
            Failure::new(format!(
                "Invalid mask character. Must be only single character, but was '{given}'"
            ))
        };
        *mask = given
            .as_str()
            .map(|given| given.parse().map_err(|_| invalid(given)))
            .transpose()?;
    }

    let Ok(count) = usize::try_from(arguments.integer_or(1, 0)) else {
        fail!("The number of characters must not be negative")
    };

    let Some(text) = arguments.get(0).as_str() else {
        return Ok(Value::Null);
    };
    let length = text.chars().count();
    let (start, end) = part(count.min(length), length);

    let class = |character: char| match character {
        'A'..='Z' => 0,
        'a'..='z' => 1,
        '0'..='9' => 2,
        '\0'..='\x7f' => 3,
        _ => CLASSES
            .iter()
            .position(|class| class.is_match(character.encode_utf8(&mut [0; 4])))
            .unwrap_or(3),
    };

    let masked = |(index, character)| {
        masks[class(character)]
            .filter(|_| (start..end).contains(&index))
            .unwrap_or(character)
    };
    Ok(text
        .chars()
        .enumerate()
        .map(masked)
        .collect::<String>()
        .into())
}

fn replace(arguments: Arguments) -> Outcome {
    let text = arguments.text(0)?;
    let old = arguments.text(1)?;
    let new = arguments.text(2)?;
    if new.len() > old.len() {
        check_bytes(
            text.matches(old)
                .count()
                .saturating_mul(new.len() - old.len())
                .saturating_add(text.len()),
        )?;
    }
    Ok(text.replace(old, new).into())
}

fn split(arguments: Arguments) -> Outcome {
    match (arguments.get(0), arguments.get(1)) {
        (input, _) if raw_bytes(input).is_empty() => Ok(Value::array([input.clone()])),
        (Value::Bytes(input), Value::Bytes(delimiter)) if delimiter.is_empty() => {
            limits::collect_array((0..input.len()).map(|index| input.slice(index..=index).into()))
        }
        (Value::Bytes(input), Value::Bytes(delimiter)) => {
            let mut start = 0;
            let ends = memchr::memmem::find_iter(input, delimiter).chain([input.len()]);
            limits::collect_array(ends.map(|end| {
                input
                    .slice(std::mem::replace(&mut start, end + delimiter.len())..end)
                    .into()
            }))
        }
        _ => match (arguments.text(0)?, arguments.text(1)?) {
            (text, "") => limits::collect_array(text.split_inclusive(|_| true).map(Value::from)),
            (text, delimiter) => limits::collect_array(text.split(delimiter).map(Value::from)),
        },
    }
}

fn split_to_map(arguments: Arguments) -> Outcome {
    let text = arguments.text(0)?;
    let between_entries = arguments.text(1)?;
    let within_entry = arguments.text(2)?;
    if between_entries.is_empty() || within_entry.is_empty() || between_entries == within_entry {
        return Ok(Value::Null);
    }
    limits::check_elements(text.matches(between_entries).count())?;
    Ok(Value::map(text.split(between_entries).filter_map(
        |entry| {
            let mut parts = entry.split(within_entry).map(Value::from);
            parts.next().zip(parts.next())
        },
    )))
}

fn substring(arguments: Arguments) -> Outcome {
    let input_len = length_of(arguments.get(0)) as i64;
    let position = arguments.integer(1)?;
    let start = if position < 0 {
        input_len + position
    } else {
        position - 1
    }
    .clamp(0, input_len);
    let (start, end) = (
        start as usize,
        (start + arguments.integer_or(2, input_len)).clamp(start, input_len) as usize,
    );
    Ok(match arguments.get(0) {
        Value::Bytes(bytes) => bytes.slice(start..end).into(),
        _ => java::substring(arguments.text(0)?, start, end)
            .as_ref()
            .into(),
    })
}
