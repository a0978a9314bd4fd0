//! Implements `normalize=true`: sorts property keys and converts defaults to their field's type.

use ottla_java::string::compare_text;

use super::logical::Logical;
use super::syntax::{Json, Members};
use super::types::{Id, Kind, Node, Properties, Types};

const INVALID_DEFAULT: &str =
    "the default does not match its type, which for a union is the first branch";

/// Returns the property keys that are printed first, before the remaining keys in sorted order.
pub(super) fn leading_keys(node: &Node) -> &'static [&'static str] {
    match node.logical {
        None => &[],
        Some(Logical::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
        Some(Logical::Decimal { .. }) => &["logicalType", "precision", "scale"],
        Some(_) => &["logicalType"],
    }
}

/// Sorts properties by key, recursively. The `leading` keys come first, in the given order.
pub(super) fn sort_properties(
    properties: &Properties,
    leading: &[&str],
) -> Result<Properties, &'static str> {
    let mut result = Vec::with_capacity(properties.len());
    for (key, value) in properties {
        result.push((key.clone(), sort_keys(value)?));
    }
    let rank = |key: &str| {
        leading
            .iter()
            .position(|leader| *leader == key)
            .unwrap_or(leading.len())
    };
    result.sort_by(|(one, _), (other, _)| {
        rank(one)
            .cmp(&rank(other))
            .then_with(|| compare_text(one, other))
    });
    Ok(result)
}

fn sort_keys(value: &Json<'static>) -> Result<Json<'static>, &'static str> {
    match value {
        Json::Number(_) if value.as_long().is_none() => Err("an integer has more than 64 bits"),
        Json::Array(items) => items
            .iter()
            .map(sort_keys)
            .collect::<Result<_, _>>()
            .map(Json::Array),
        Json::Object(members) => sorted_object(members, &|_, member| sort_keys(member)),
        _ => Ok(value.clone()),
    }
}

type ConvertFn<'a> = dyn Fn(&str, &Json<'static>) -> Result<Json<'static>, &'static str> + 'a;

fn sorted_object(
    members: &Members<'static>,
    convert: &ConvertFn<'_>,
) -> Result<Json<'static>, &'static str> {
    let converted = members
        .iter()
        .map(|(key, member)| Ok((key.clone(), convert(key, member)?)));
    let mut result = converted.collect::<Result<Members<'static>, &'static str>>()?;
    result.sort();
    Ok(Json::Object(result))
}

/// Normalizes a default. Like the registry, drops (`None`) a number or string that does not match
/// the field's type, or the first branch if the type is a union.
pub(super) fn normalize_default(
    types: &Types,
    id: Id,
    value: &Json<'static>,
) -> Result<Option<Json<'static>>, &'static str> {
    let part =
        |id: Id, value: &Json<'static>| normalize_default(types, id, value)?.ok_or(INVALID_DEFAULT);

    // Convert via a string, so that widening the float to a double adds no digits.
    let float = |number: f64| Json::Double((number as f32).to_string().parse().unwrap_or(number));
    Ok(match (&types[id].kind, value) {
        (Kind::Union(branches), _) => {
            normalize_default(types, *branches.first().ok_or(INVALID_DEFAULT)?, value)?
        }
        (_, Json::Null | Json::Bool(_))
        | (Kind::Double, Json::Double(_))
        | (Kind::String | Kind::Enum(_), Json::String(_)) => Some(value.clone()),
        (Kind::Int | Kind::Long, Json::Number(_)) => value.as_long().map(|_| value.clone()),
        (Kind::Double, Json::Number(_)) => {
            value.as_long().map(|number| Json::Double(number as f64))
        }
        (Kind::Float, Json::Number(_)) => value.as_long().map(|number| float(number as f64)),
        (Kind::Float, Json::Double(number)) => Some(float(*number)),
        (Kind::Bytes | Kind::Fixed(_), Json::String(text)) => {
            Some(Json::String(text.replace(|c| c > '\u{ff}', "?").into()))
        }
        (Kind::Array(inner), Json::Array(items)) => Some(Json::Array(
            items
                .iter()
                .map(|item| part(*inner, item))
                .collect::<Result<_, _>>()?,
        )),
        (_, Json::Array(items)) if !items.is_empty() => return Err(INVALID_DEFAULT),
        (Kind::Map(inner), Json::Object(members)) => {
            Some(sorted_object(members, &|_, member| part(*inner, member))?)
        }
        (Kind::Record(record), Json::Object(members)) => {
            Some(sorted_object(members, &|key, member| {
                part(record.fields.get(key).ok_or(INVALID_DEFAULT)?.id, member)
            })?)
        }
        (_, Json::Array(_) | Json::Object(_)) => Some(sort_keys(value)?),
        _ => None,
    })
}
