//! Rewrites a decoded record to the JSON of its columns, with defaults, new names and aliases.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_java::json::{self, Json};
use ottla_sql_language::{SqlType, Value};

use super::node::{Field, Form, Node, Record};
use crate::inferred_type::declared_value;

/// Defaults can make a record's JSON far larger than the record.
pub(super) const MAX_BYTES: usize = 64 << 20;

/// Whether [`write`] can change a record.
pub(super) fn is_needed(node: &Node) -> bool {
    let changes = |(written, field): (&String, &Field)| {
        *written != field.name
            || field.oneof.is_some()
            || field.may_be_absent && field.default.is_some()
            || is_needed(&field.node)
    };
    match node {
        Node::Open | Node::Scalar(_) => false,
        Node::Converted(_) | Node::Entries(_) => true,
        Node::Array(inner) | Node::Map(inner) => is_needed(inner),
        Node::Choice(branches) => branches.iter().any(is_needed),
        Node::Record(record) => {
            matches!(record.form, Form::Untagged | Form::Any)
                || !record.aliases.is_empty()
                || record.fields.iter().any(changes)
        }
    }
}

/// Appends a value. The output is incomplete if it exceeds [`MAX_BYTES`].
pub(super) fn write(node: &Node, value: &Json<'_>, out: &mut Vec<u8>) {
    match (node, value) {
        _ if out.len() > MAX_BYTES => {}
        (_, Json::Null) => json::value(out, value),
        (Node::Converted(sql_type), _) => {
            json::value(out, convert(value, sql_type).as_ref().unwrap_or(value))
        }
        (Node::Array(item), Json::Array(items)) => {
            out.push(b'[');
            for value in items {
                write(item, value, out);
                out.push(b',');
            }
            json::close(out, b']');
        }
        (Node::Map(values), Json::Object(members)) => object(out, |out| {
            members
                .iter()
                .for_each(|(name, value)| member(name, values, value, out))
        }),
        (Node::Entries(values), Json::Array(entries)) => object(out, |out| {
            for entry in entries {
                member(
                    &entry["key"]
                        .as_str()
                        .map_or_else(|| entry["key"].to_string(), str::to_owned),
                    values,
                    &entry["value"],
                    out,
                );
            }
        }),
        (Node::Choice(branches), _) => {
            write(&branches[best_branch(branches.iter(), value)], value, out)
        }
        (Node::Record(record), _) if record.form == Form::Untagged => {
            let branch = best_branch(record.fields.values().map(|field| &field.node), value);
            object(out, |out| {
                fields(record, &|index| (index == branch).then_some(value), out)
            });
        }
        (Node::Record(record), Json::Object(_)) => object(out, |out| {
            let is_any = record.form == Form::Any;
            let others = if is_any { &value["@content"] } else { value }
                .members()
                .into_iter()
                .flatten();
            let undeclared = others.filter(|(name, _)| {
                !(record.fields.contains_key(&**name) || is_any && name.starts_with('@'))
            });
            for (name, value) in undeclared {
                member(name, &Node::Open, value, out);
            }
            fields(record, &|index| value_of(record, index, value), out);
        }),
        _ => json::value(out, value),
    }
}

fn value_of<'a>(record: &'a Record, index: usize, object: &'a Json<'a>) -> Option<&'a Json<'a>> {
    let (written, field) = record.fields.get_index(index)?;
    object.get(written).or(field.default.as_ref())
}

/// Writes a record's fields and aliases as JSON members. `value_at` looks a field up by its index.
fn fields<'a>(
    record: &'a Record,
    value_at: &dyn Fn(usize) -> Option<&'a Json<'a>>,
    out: &mut Vec<u8>,
) {
    for (field, value) in record
        .fields
        .values()
        .enumerate()
        .filter_map(|(index, field)| Some((field, value_at(index)?)))
    {
        match &field.oneof {
            // A zero from before the field joined the oneof is not on the wire, so it selects
            // nothing.
            Some(_) if field.default.as_ref() == Some(value) => {}
            Some(oneof) => {
                json::string(out, oneof);
                out.push(b':');
                object(out, |out| member(&field.name, &field.node, value, out));
                out.push(b',');
            }
            None => member(&field.name, &field.node, value, out),
        }
    }

    for (alias, value) in record
        .aliases
        .iter()
        .filter_map(|alias| Some((alias, value_at(alias.field)?)))
    {
        let node = &record.fields[alias.field].node;
        match alias.inner.zip(node.as_record()) {
            Some((inner, branch)) => member(
                &alias.name,
                &branch.fields[inner].node,
                value_of(branch, inner, value).unwrap_or(&Json::Null),
                out,
            ),
            None => member(&alias.name, node, value, out),
        }
    }
}

fn object(out: &mut Vec<u8>, write_members: impl FnOnce(&mut Vec<u8>)) {
    out.push(b'{');
    write_members(out);
    json::close(out, b'}');
}

fn member(name: &str, node: &Node, value: &Json<'_>, out: &mut Vec<u8>) {
    json::string(out, name);
    out.push(b':');
    write(node, value, out);
    out.push(b',');
}

/// Returns the index of the first branch that holds the most of a value.
fn best_branch<'a>(branches: impl Iterator<Item = &'a Node>, value: &Json<'_>) -> usize {
    branches
        .enumerate()
        .min_by_key(|(_, branch)| std::cmp::Reverse(coverage(branch, value)))
        .map_or(0, |(index, _)| index)
}

/// Scores how well `value` fits `node`. Zero means not at all, and each known member adds to it.
fn coverage(node: &Node, value: &Json<'_>) -> usize {
    match (node, value) {
        (Node::Record(record), Json::Object(members)) => {
            1 + members
                .iter()
                .filter_map(|(name, value)| {
                    Some(1 + coverage(&record.fields.get(&**name)?.node, value))
                })
                .sum::<usize>()
        }
        (Node::Map(_), Json::Object(_)) | (Node::Array(_) | Node::Entries(_), Json::Array(_)) => 1,
        (Node::Scalar(kind), _) => {
            let sql_type = kind.sql_type();
            usize::from(
                matches!(sql_type, SqlType::String | SqlType::Bytes) == value.as_str().is_some()
                    && declared_value(value, &sql_type).is_some(),
            )
        }
        _ => 0,
    }
}

fn convert(value: &Json<'_>, sql_type: &SqlType) -> Option<Json<'static>> {
    let part = |name: &str| value[name].as_long().unwrap_or(0);
    let text = match sql_type {
        SqlType::Date => format!(
            "{:04}-{:02}-{:02}",
            part("year"),
            part("month"),
            part("day")
        ),
        SqlType::Time => format!(
            "{:02}:{:02}:{:02}.{:09}",
            part("hours"),
            part("minutes"),
            part("seconds"),
            part("nanos")
        ),
        SqlType::Bytes => STANDARD.encode(value.as_str()?),
        SqlType::String => {
            ottla_java::text::exact_text(&STANDARD.decode(value.as_str()?).ok()?).into_owned()
        }
        _ => {
            // A `confluent.type.Decimal`, whose `value` holds the bytes of the unscaled integer.
            let Value::Decimal(unscaled) = declared_value(
                &value["value"],
                &SqlType::Decimal {
                    precision: 1,
                    scale: 0,
                },
            )?
            else {
                return None;
            };

            return Some(Json::Number(
                format!(
                    "{}e{}",
                    ottla_java::decimal::to_plain_string(&unscaled),
                    part("scale").checked_neg()?
                )
                .into(),
            ));
        }
    };

    Some(Json::String(text.into()))
}
