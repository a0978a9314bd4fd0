//! Parses other databases' type names. ARRAY, MAP and STRUCT use the ksqlDB parser.

use super::errors::{invalid, unsupported};
use super::expression::{call_node, implicit_literal, node};
use crate::error::{Span, SqlError, SqlResult};
use crate::lexer::TokenKind;
use crate::parser::{Parser, integer, sql_type};
use crate::standard::ast::{CastType, Expr, ExprKind};
use crate::types::SqlType;

const DECIMAL_TYPE_NAMES: [&str; 3] = ["DECIMAL", "NUMERIC", "DEC"];

/// The number of decimal digits in `i128::MAX`.
const HUGEINT_DIGITS: u32 = 39;

/// The lowest precision of a time.
const FRACTION_DIGITS: i64 = 3;

fn built_in(name: &str) -> Option<SqlType> {
    SqlType::primitive(name).or(match name {
        "BOOL" => Some(SqlType::Boolean),
        "TINYINT" | "SMALLINT" | "INT2" | "INT4" => Some(SqlType::Integer),
        "INT8" | "LONG" | "SIGNED" => Some(SqlType::BigInt),
        "HUGEINT" => Some(SqlType::Decimal {
            precision: HUGEINT_DIGITS,
            scale: 0,
        }),
        "REAL" | "FLOAT" | "FLOAT4" | "FLOAT8" => Some(SqlType::Double),
        "TEXT" => Some(SqlType::String),
        "BYTEA" | "BLOB" | "VARBINARY" => Some(SqlType::Bytes),
        "DATETIME" | "TIMESTAMPTZ" => Some(SqlType::Timestamp),
        _ => None,
    })
}

/// Looks up a `CREATE TYPE` type. It shadows built-in type names that ksqlDB lacks.
fn find_custom_type(parser: &Parser<'_>, name: &str) -> Option<SqlType> {
    parser
        .types
        .resolve(name)
        .filter(|_| name != "DECIMAL" && SqlType::primitive(name).is_none())
}

/// Returns whether the next tokens are a typed literal, such as `DATE '2024-01-31'`.
pub(super) fn is_at_typed_literal(parser: &Parser<'_>) -> bool {
    let words = match () {
        () if parser.is_any(1, &["WITH", "WITHOUT"]) && parser.is_at(2, &["TIME", "ZONE"]) => 4,
        () if parser.is_at(0, &["DOUBLE", "PRECISION"]) => 2,
        () => 1,
    };
    parser.ahead(words).kind == TokenKind::String
        && (parser.is_any(0, &DECIMAL_TYPE_NAMES)
            || built_in(&parser.peek().text.to_ascii_uppercase()).is_some())
}

/// Parses the type of a cast. As in PostgreSQL, `VARCHAR(n)` and `CHAR(n)` truncate. So does
/// `TIMESTAMP(3)`.
pub(super) fn cast_to(
    parser: &mut Parser<'_>,
    value: Box<Expr>,
    is_try: bool,
    start: Span,
) -> SqlResult<Box<Expr>> {
    // The JSON operators take strings and nested values as they are.
    if find_custom_type(parser, &parser.peek().text.to_ascii_uppercase()).is_none()
        && (parser.eat("JSON") || parser.eat("JSONB"))
    {
        return Ok(value);
    }

    let words = 1 + usize::from(parser.ahead(1).is("VARYING"));
    let has_length = parser.is_any(0, &["VARCHAR", "CHAR", "CHARACTER"])
        && parser.ahead(words).is("(")
        && parser.ahead(words + 2).is(")");
    let length = parser
        .ahead(words + 1)
        .text
        .parse::<i32>()
        .ok()
        .filter(|_| has_length);

    let Some(length) = length else {
        let has_milliseconds = parser.is_any(0, &["TIMESTAMP", "TIMESTAMPTZ", "DATETIME"])
            && parser.ahead(1).is("(")
            && parser.ahead(2).text == "3";
        let to = cast_type(parser)?;
        let cast = node(parser, ExprKind::Cast { value, to, is_try }, start)?;
        if !has_milliseconds {
            return Ok(cast);
        }
        let unit = implicit_literal("millisecond", start);
        return call_node(parser, "DATE_TRUNC", start, vec![unit, *cast], start);
    };

    let place = parser.advance().place;
    // Skip the rest of the type name, and `(n)`.
    parser.position += words + 2;

    let text = node(
        parser,
        ExprKind::Cast {
            value,
            to: CastType::Sql(SqlType::String),
            is_try,
        },
        start,
    )?;

    call_node(
        parser,
        "LEFT",
        place,
        vec![
            *text,
            Expr {
                kind: ExprKind::Literal(length.into()),
                place,
            },
        ],
        start,
    )
}

pub(super) fn cast_type(parser: &mut Parser<'_>) -> SqlResult<CastType> {
    let to = match () {
        () if parser.is_any(1, &["(", "ARRAY"]) || parser.is_at(1, &["[", "]"]) => None,
        () if parser.is_any(0, &DECIMAL_TYPE_NAMES) => Some(CastType::AnyDecimal),
        () if parser.peek().is("INTERVAL") => Some(CastType::Interval),
        () => None,
    };

    match to
        .filter(|_| find_custom_type(parser, &parser.peek().text.to_ascii_uppercase()).is_none())
    {
        Some(to) => {
            parser.advance();
            Ok(to)
        }
        None => {
            // Skip the name and any precision, as in `TIMESTAMP(3) WITH TIME ZONE`.
            let suffix_distance = if parser.ahead(1).is("(") { 4 } else { 1 };
            let has_zone =
                parser.peek().is("TIMESTAMPTZ") || parser.ahead(suffix_distance).is("WITH");
            sql_type(parser).map(|to| {
                if has_zone && to == SqlType::Timestamp {
                    CastType::Instant
                } else {
                    CastType::Sql(to)
                }
            })
        }
    }
}

/// Parses a non-nested type.
pub(crate) fn named_type(parser: &mut Parser<'_>) -> SqlResult<SqlType> {
    let start = parser.peek().place;
    if !parser.is_name(0) {
        return Err(parser.expected("a type"));
    }

    let name = if parser.eat_all(&["CHARACTER", "VARYING"]) {
        "VARCHAR".into()
    } else {
        parser.identifier()?.name
    };
    if &*name == "DOUBLE" {
        parser.eat("PRECISION");
    }

    let parameters = parameters(parser)?;
    if let Some(registered) = find_custom_type(parser, &name) {
        return Ok(registered);
    }

    let place = parser.since(start);
    if DECIMAL_TYPE_NAMES.contains(&&*name) {
        return decimal(&parameters, place);
    }

    match (built_in(&name), parameters.first()) {
        (None, None) if matches!(&*name, "CHAR" | "CHARACTER") => {
            Err(unsupported(place, &name, "Write TEXT."))
        }
        (Some(SqlType::String), Some(length)) => Err(varchar_length_error(place, *length)),
        (None, Some(length)) if matches!(&*name, "CHAR" | "CHARACTER") => {
            Err(varchar_length_error(place, *length))
        }
        (None, _) => {
            let types = "TEXT, BOOLEAN, INTEGER, BIGINT, DOUBLE, DECIMAL, DATE, TIME, TIMESTAMP, \
                         BYTES, ARRAY<...>, MAP<...> and STRUCT<...>";
            Err(invalid(
                place,
                &format!("Cannot resolve unknown type: {name}. The types are {types}."),
            ))
        }
        (Some(SqlType::Time | SqlType::Timestamp), Some(..FRACTION_DIGITS)) => Err(unsupported(
            place,
            "A time precision of fewer than 3 fractional digits",
            "Leave out the number, and use DATE_TRUNC('second', time).",
        )),
        (Some(time @ (SqlType::Time | SqlType::Timestamp)), _) => {
            parse_time_zone_suffix(parser, time, start)
        }
        (Some(other), _) => Ok(other),
    }
}

fn varchar_length_error(place: Span, length: i64) -> SqlError {
    unsupported(
        place,
        "A text type with a length",
        &format!("Use TEXT, and LEFT(text, {length}) to truncate."),
    )
}

fn parameters(parser: &mut Parser<'_>) -> SqlResult<Vec<i64>> {
    // ksqlDB describes its text type as VARCHAR(STRING).
    if parser.eat_all(&["(", "STRING", ")"]) || !parser.peek().is("(") {
        return Ok(Vec::new());
    }
    parser.parenthesized(|parser| integer(parser, "the size of a type"))
}

fn decimal(parameters: &[i64], place: Span) -> SqlResult<SqlType> {
    let decimal = match *parameters {
        [precision] => SqlType::decimal(precision, 0),
        [precision, scale] => SqlType::decimal(precision, scale),
        _ => {
            return Err(invalid(
                place,
                "DECIMAL needs a precision and a scale here, as in DECIMAL(18, 2).",
            ));
        }
    };
    decimal.map_err(|error| invalid(place, &error.message))
}

fn parse_time_zone_suffix(
    parser: &mut Parser<'_>,
    time: SqlType,
    start: Span,
) -> SqlResult<SqlType> {
    let has_zone =
        !parser.eat_all(&["WITHOUT", "TIME", "ZONE"]) && parser.eat_all(&["WITH", "TIME", "ZONE"]);
    if has_zone && time == SqlType::Time {
        return Err(unsupported(
            parser.since(start),
            "TIME WITH TIME ZONE",
            "Write TIME or TIMESTAMP.",
        ));
    }
    Ok(time)
}
