//! The functions on strings that hold JSON.

use ottla_java::json::{Json, Members, is_integer};
use ottla_sql_language::{SqlType, Value};

use super::json_text::{parse, quoted, to_compact_string, unquoted};
use crate::arguments::{Arguments, int_from_usize};
use crate::cache::Cache;
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, ScalarClosure, functions};
use crate::java;
use crate::limits::{add_element_size, check_bytes, push_bounded, push_list};
use crate::time::{format_date, format_timestamp, time_text};

pub(crate) const FUNCTIONS: &[Function] = functions! { "JSON":
    "EXTRACTJSONFIELD" ["VARCHAR input, VARCHAR path -> VARCHAR"]
        "Returns what stands at a path such as '$.lines[0].price' or '$[\"unit price\"]': a string \
         without its quotes, anything else as JSON."
        Prepared(|_| extract());
    "IS_JSON_STRING" ["VARCHAR input -> BOOLEAN"] "Returns whether a string begins with a valid JSON value."
        Plain(|a| Ok(matches!(parse(a.text_or(0, "")), Ok(Some(_))).into())).accepting_null().in_upper_case();
    "JSON_ARRAY_CONTAINS" ["VARCHAR! jsonArray, T val -> BOOLEAN"] "Returns whether a JSON array has a number, string, boolean or null."
        Plain(contains).accepting_null().in_upper_case();
    "JSON_ARRAY_LENGTH" ["VARCHAR jsonArray -> INT"] "Returns the number of elements of a JSON array, and NULL for other JSON."
        Plain(|a| Ok(if let Some(Json::Array(items)) = parse(a.text(0)?)? { int_from_usize(items.len()) } else { Value::Null })).in_upper_case();
    "JSON_CONCAT" ["VARCHAR... jsonStrings -> VARCHAR"]
        "Merges JSON objects into one. If any argument is not an object, joins all into one \
         array." Plain(concat).in_upper_case();
    "JSON_ITEMS" ["VARCHAR jsonItems -> ARRAY<VARCHAR>"] "Returns the elements of a JSON array, each as JSON." Plain(items).in_upper_case();
    "JSON_KEYS" ["VARCHAR jsonObj -> ARRAY<VARCHAR>"] "Returns the names of a JSON object's members, and NULL for other JSON."
        Plain(keys).in_upper_case();
    "JSON_RECORDS" ["VARCHAR jsonObj -> MAP<VARCHAR, VARCHAR>"]
        "Returns the members of a JSON object: strings without their quotes, anything else as \
         JSON." Plain(records).in_upper_case();
    "TO_JSON_STRING" ["T input -> VARCHAR"] "Converts any value to JSON, with the members of \
                                             objects sorted by name."
        Prepared(to_json).accepting_null().in_upper_case();
};

fn extract() -> ScalarClosure {
    let paths = Cache::new(|path| {
        parse_json_path(path).ok_or_else(|| Failure::new(format!("Invalid JSON path: '{path}'")))
    });
    Box::new(move |arguments| {
        paths.with(arguments.text(1)?, |steps| {
            let Some(root) = parse(arguments.text(0)?)? else {
                return Ok(Value::Null);
            };
            let found = steps.iter().try_fold(&root, |json, step| match json {
                Json::Array(items) => items.get(step.parse::<usize>().ok()?),
                Json::Object(members) => members.get(step),
                _ => None,
            });
            found.cloned().map(unquoted).transpose().map(Value::from)
        })
    })
}

/// Parses a JSONPath: `$` followed by `.name`, `[name]` or `["any name"]` segments.
pub fn parse_json_path(path: &str) -> Option<Vec<String>> {
    let mut characters = path.strip_prefix('$')?.chars().peekable();
    let mut steps = Vec::new();
    while let Some(opening) = characters.next() {
        let mut step = String::new();
        if opening == '[' && characters.next_if_eq(&'"').is_some() {
            loop {
                match characters.next()? {
                    '"' => break,
                    '\\' => step.push(characters.next_if(|escaped| matches!(escaped, '"' | '\\'))?),
                    character => step.push(character),
                }
            }
        } else {
            let signs = if opening == '.' { "_:@" } else { "_" };
            step.extend(std::iter::from_fn(|| {
                characters.next_if(|next| next.is_alphanumeric() || signs.contains(*next))
            }));
            if step.is_empty() {
                return None;
            }
        }

        // A segment begins with a dot, or is enclosed in brackets.
        if opening != '.' && (opening, characters.next()) != ('[', Some(']')) {
            return None;
        }
        steps.push(step);
    }

    Some(steps)
}

fn contains(arguments: Arguments) -> Outcome {
    let Ok(Some(Json::Array(items))) = parse(arguments.text(0)?) else {
        return Ok(false.into());
    };
    let is_wanted = |item: &Json| match (item, arguments.get(1)) {
        (Json::Null, Value::Null) => true,
        (Json::Bool(value), Value::Boolean(wanted)) => value == wanted,
        (Json::String(text), Value::String(wanted)) => **text == **wanted,
        (Json::Number(digits), Value::Double(wanted)) => {
            !is_integer(digits) && digits.parse() == Ok(*wanted)
        }
        (Json::Number(digits), wanted) => wanted
            .as_i64()
            .is_some_and(|wanted| digits.parse() == Ok(wanted)),
        _ => false,
    };
    Ok(items.iter().any(is_wanted).into())
}

/// Merges objects if all arguments are objects, and otherwise concatenates them as arrays.
fn concat(arguments: Arguments) -> Outcome {
    check_bytes(
        arguments
            .0
            .iter()
            .filter_map(Value::as_str)
            .map(str::len)
            .sum(),
    )?;

    let parsed = (0..arguments.0.len()).map(|index| parse(arguments.text(index)?));
    let Some(mut all) = parsed
        .collect::<Outcome<Option<Vec<Json>>>>()?
        .filter(|all| !all.is_empty())
    else {
        return Ok(Value::Null);
    };

    let joined = if all.len() == 1 {
        all.remove(0)
    } else if all.iter().all(|json| matches!(json, Json::Object(_))) {
        Json::Object(
            all.into_iter()
                .flat_map(|json| {
                    if let Json::Object(members) = json {
                        members
                    } else {
                        Members::default()
                    }
                })
                .collect(),
        )
    } else {
        Json::Array(
            all.into_iter()
                .flat_map(|json| {
                    if let Json::Array(items) = json {
                        items
                    } else {
                        vec![json]
                    }
                })
                .collect(),
        )
    };

    to_compact_string(joined, true).map(Value::from)
}

fn items(arguments: Arguments) -> Outcome {
    let Some(Json::Array(items)) = parse(arguments.text(0)?)? else {
        fail!("Invalid JSON format: not an array")
    };
    let mut size = 0;
    let texts = items.into_iter().map(|item| {
        let text = Value::from(to_compact_string(item, false)?);
        add_element_size(&text, &mut size).map(|()| text)
    });
    texts.collect::<Outcome<_>>().map(Value::Array)
}

fn keys(arguments: Arguments) -> Outcome {
    let Some(Json::Object(members)) = parse(arguments.text(0)?)? else {
        return Ok(Value::Null);
    };
    Ok(Value::array(members.keys().map(Value::from)))
}

fn records(arguments: Arguments) -> Outcome {
    let Some(Json::Object(members)) = parse(arguments.text(0)?)? else {
        return Ok(Value::Null);
    };
    let entries = members
        .into_iter()
        .map(|(name, value)| Ok((Value::from(&*name), Value::from(unquoted(value)?))));
    entries.collect::<Outcome<Vec<_>>>().map(Value::map)
}

fn to_json(types: &[Option<SqlType>]) -> ScalarClosure {
    let sql_type = types.first().cloned().flatten().unwrap_or(SqlType::String);
    Box::new(move |arguments| {
        let mut out = String::new();
        write(arguments.get(0), &sql_type, &mut out)?;
        Ok(out.into())
    })
}

fn write(value: &Value, sql_type: &SqlType, out: &mut String) -> Outcome<()> {
    let mut members = Vec::new();
    match (value, sql_type) {
        (Value::Array(items), SqlType::Array(item_type)) => {
            return push_list(out, ["[", ",", "]"], items.iter(), |item, out| {
                write(item, item_type, out)
            });
        }
        (Value::Map(entries), SqlType::Map(key_type, value_type)) => {
            for (key, value) in entries.iter() {
                members.push((java::text(key, key_type)?, value, &**value_type));
            }
        }
        (Value::Struct(values), SqlType::Struct(fields)) => {
            members.extend(
                fields
                    .iter()
                    .zip(values.iter())
                    .map(|(field, value)| (field.name.to_string(), value, &field.sql_type)),
            );
        }
        _ => return push_bounded(out, &scalar(value, sql_type)?),
    }

    members.sort_by(|left, right| java::compare_text(&left.0, &right.0));
    push_list(
        out,
        ["{", ",", "}"],
        members,
        |(name, value, sql_type), out| {
            push_bounded(out, &(quoted(&name) + ":"))?;
            write(value, sql_type, out)
        },
    )
}

fn scalar(value: &Value, sql_type: &SqlType) -> Outcome<String> {
    Ok(match value {
        Value::Decimal(number) => number.to_plain_string(),
        Value::Date(days) => quoted(&format_date((*days).into())),
        Value::Time(ms) => quoted(&time_text((*ms).into())),
        Value::Timestamp(ms) => quoted(&format_timestamp(*ms)),
        Value::String(_) | Value::Bytes(_) => quoted(&java::text(value, sql_type)?),
        Value::Double(number) if !number.is_finite() => quoted(&java::text(value, sql_type)?),
        _ => java::text(value, sql_type)?,
    })
}
