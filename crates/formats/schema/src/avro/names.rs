//! Validates Avro names and duplicate type definitions.

use std::collections::HashMap;

use super::syntax::Json;
use super::text::quote_excerpt;
use super::types::{Field, Id, Kind, Properties, Types};
use crate::limits::AVRO_NAME_BYTES;
use crate::model::SchemaError;

pub(super) fn check_length(name: &str) -> Result<(), SchemaError> {
    if name.len() > AVRO_NAME_BYTES {
        return Err(SchemaError::TooLarge(format!(
            "the name {} has {} bytes, and the limit is {AVRO_NAME_BYTES}",
            quote_excerpt(name),
            name.len()
        )));
    }
    Ok(())
}

/// Validates a name in a new schema, which must be ASCII.
pub(super) fn check_new_name(what: &str, name: &str) -> Result<(), SchemaError> {
    check(what, name, '\x7f')
}

/// Validates a stored schema leniently: allows Unicode names, and any namespace or alias.
pub(super) fn check_stored_names(types: &Types) -> Result<(), SchemaError> {
    let check = |what, name: &str| check(what, name, '\u{ffff}');
    let mut waiting = vec![types.root];
    let mut seen = vec![false; types.nodes.len()];
    while let Some(id) = waiting.pop() {
        if std::mem::replace(&mut seen[id], true) {
            continue;
        }

        check("name", types[id].simple_name())?;
        match &types[id].kind {
            Kind::Array(inner) | Kind::Map(inner) => waiting.push(*inner),
            Kind::Union(branches) => waiting.extend(branches),
            Kind::Enum(enumeration) => enumeration
                .symbols
                .iter()
                .try_for_each(|symbol| check("symbol", symbol))?,
            Kind::Record(record) => {
                record
                    .fields
                    .keys()
                    .try_for_each(|name| check("field name", name))?;
                waiting.extend(record.fields.values().map(|field| field.id));
            }
            _ => {}
        }
    }

    Ok(())
}

/// Checks that `name` is an identifier with no character above `max_char`. `what` names it in
/// errors.
fn check(what: &str, name: &str, max_char: char) -> Result<(), SchemaError> {
    let wrong = name.char_indices().find(|&(at, c)| {
        c > max_char || !(c == '_' || c.is_alphabetic() || (at > 0 && c.is_numeric()))
    });
    Err(SchemaError::Invalid(match wrong {
        None if name.is_empty() => format!("the {what} is empty"),
        None => return Ok(()),
        Some((0, c)) => format!(
            "the {what} {} starts with {c:?}; use a letter from A to Z or '_'",
            quote_excerpt(name)
        ),
        Some((_, c)) => format!(
            "the {what} {} contains {c:?}; use letters from A to Z, digits and '_'",
            quote_excerpt(name)
        ),
    }))
}

/// Returns whether two definitions of a name are equal, ignoring docs, aliases and enum defaults.
pub(super) fn may_redefine(types: &Types, first: Id, second: Id) -> bool {
    let one = &types[first];
    let other = &types[second];
    if first == second {
        return true;
    } else if one.full_name() != other.full_name()
        || !have_same_members(&one.properties, &other.properties)
    {
        return false;
    }

    // Nested named types were already checked against their first definition, so compare names.
    let same = |one: Id, other: Id| match (&types[one].named, &types[other].named) {
        (Some(one), Some(other)) => one.name == other.name,
        _ => may_redefine(types, one, other),
    };

    match (&one.kind, &other.kind) {
        (Kind::Pending(_), _) | (_, Kind::Pending(_)) => false,
        (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same(*a, *b),
        (Kind::Union(a), Kind::Union(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(*a, *b))
        }
        (Kind::Enum(a), Kind::Enum(b)) => a.symbols.iter().eq(&b.symbols),
        (Kind::Fixed(a), Kind::Fixed(b)) => a == b,
        (Kind::Record(a), Kind::Record(b)) => {
            let is_nan = |field: &Field| match field.default {
                Some(Json::Double(number)) => number.is_nan(),
                _ => false,
            };
            a.fields.keys().eq(b.fields.keys())
                && a.fields.values().zip(b.fields.values()).all(|(a, b)| {
                    let same_default = a.default == b.default || (is_nan(a) && is_nan(b));
                    same_default
                        && a.order == b.order
                        && have_same_members(&a.properties, &b.properties)
                        && same(a.id, b.id)
                })
        }
        (a, b) => a.name() == b.name(),
    }
}

fn have_same_members(one: &Properties, other: &Properties) -> bool {
    one.len() == other.len() && {
        let other: HashMap<_, _> = other.iter().map(|(key, value)| (key, value)).collect();
        one.iter()
            .all(|(key, value)| other.get(key) == Some(&value))
    }
}
