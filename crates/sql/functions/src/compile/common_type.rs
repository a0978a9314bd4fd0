//! Infers the common element type of an `ARRAY`, `MAP` or `IN` list, from left to right.

use ottla_sql_language::ast::ExprKind;
use ottla_sql_language::{Field, SqlError, SqlResult, SqlType, Value};
use ottla_wire::common::java::trim;

use super::node::Node;
use crate::cast::{self, Mode};
use crate::decimal;

enum Mismatch {
    /// Incompatible types. An enclosing constructor rewords the error.
    Types(SqlError),
    Other(SqlError),
}

/// Returns the common type and the converted items, or `None` if all items are NULL.
pub(super) fn unify<'e>(
    items: &[Node<'e>],
    mode: Mode,
) -> SqlResult<Option<(SqlType, Vec<Node<'e>>)>> {
    let common = fold_common_type(items, None)
        .map_err(|(Mismatch::Types(error) | Mismatch::Other(error))| error)?;
    let Some(common) = common else {
        return Ok(None);
    };

    let convert = |item: &Node<'e>| match (&item.expr.kind, &item.sql_type) {
        (ExprKind::Literal(value), Some(from)) => {
            match cast::convert(value, from, &common, Mode::Exact) {
                Ok(value) => Ok(Node::constant(item.expr, Some(common.clone()), value)),
                Err(_) => Err(invalid_syntax(
                    value.as_str().unwrap_or(&item.expr.to_string()),
                    &common,
                )
                .at(item.expr.place)),
            }
        }
        _ => item.cast(&common, mode),
    };
    let converted = items.iter().map(convert).collect::<SqlResult<_>>()?;
    Ok(Some((common, converted)))
}

fn fold_common_type(items: &[Node], start: Option<SqlType>) -> Result<Option<SqlType>, Mismatch> {
    items
        .iter()
        .try_fold(start, |common, item| match (common, &item.sql_type) {
            (Some(common), Some(own)) => widen_to_include(item, own, &common).map(Some),
            (common, own) => Ok(common.or_else(|| own.clone())),
        })
}

/// Widens `common`, the type of the items so far, to also hold `item`, whose type is `own`.
fn widen_to_include(item: &Node, own: &SqlType, common: &SqlType) -> Result<SqlType, Mismatch> {
    let mismatch = || {
        let message = format!(
            "operator does not exist: {common} = {own} ({})\nHint: You might need to add explicit \
             type casts.",
            item.expr
        );
        Mismatch::Types(SqlError::new(message).at(item.expr.place))
    };

    let within =
        |parts: &[Node], common: &SqlType| match fold_common_type(parts, Some(common.clone())) {
            Err(Mismatch::Types(_)) => Err(mismatch()),
            other => other.map(|wider| wider.unwrap_or_else(|| common.clone())),
        };

    match (&item.expr.kind, common) {
        (ExprKind::Array(_), SqlType::Array(element)) => {
            within(&item.parts, element).map(SqlType::array)
        }
        (ExprKind::Map(entries), SqlType::Map(key, value)) => {
            let (keys, values) = item.parts.split_at(entries.len());
            Ok(SqlType::map(within(keys, key)?, within(values, value)?))
        }
        (ExprKind::Struct(fields), SqlType::Struct(known)) => {
            let mut all = Vec::new();
            for ((name, _), part) in fields.iter().zip(&item.parts) {
                let wider = common
                    .field(name)
                    .map(|(_, known)| within(std::slice::from_ref(part), known))
                    .transpose()?;
                all.extend(
                    wider
                        .or_else(|| part.sql_type.clone())
                        .map(|sql_type| Field::new(name.clone(), sql_type)),
                );
            }

            all.extend(
                known
                    .iter()
                    .filter(|field| own.field(&field.name).is_none())
                    .cloned(),
            );
            Ok(SqlType::Struct(all.into()))
        }
        (ExprKind::Literal(value @ Value::String(text)), _)
            if common.is_number() || *common == SqlType::Boolean =>
        {
            let wider = match common {
                SqlType::Boolean => cast::convert(value, own, common, Mode::Exact)
                    .ok()
                    .map(|_| SqlType::Boolean),
                _ => number_type(trim(text))
                    .and_then(|own| coerce_either_direction(&own, common, false)),
            };
            wider.ok_or_else(|| Mismatch::Other(invalid_syntax(text, common).at(item.expr.place)))
        }
        (kind, _) => coerce_either_direction(own, common, matches!(kind, ExprKind::Literal(_)))
            .ok_or_else(mismatch),
    }
}

fn coerce_either_direction(own: &SqlType, common: &SqlType, is_literal: bool) -> Option<SqlType> {
    cast::implicit_common_type(own, common, is_literal)
        .or_else(|| cast::implicit_common_type(common, own, is_literal))
}

fn number_type(text: &str) -> Option<SqlType> {
    match text.parse::<i64>() {
        Ok(number) if i32::try_from(number).is_ok() => Some(SqlType::Integer),
        Ok(_) => Some(SqlType::BigInt),
        Err(_) => decimal::type_of(&decimal::parse(text).ok()?).ok(),
    }
}

fn invalid_syntax(text: &str, wanted: &SqlType) -> SqlError {
    SqlError::new(format!(
        "invalid input syntax for type {}: \"{text}\".",
        wanted.base_name()
    ))
}
