//! Parses types and literals.

use ottla_java::decimal::parse_with_limits;

use super::cursor::{MAX_DEPTH, Parser, too_deep};
use crate::error::{Span, SqlError, SqlResult};
use crate::lexer::TokenKind;
use crate::standard::parser::named_type;
use crate::types::{Field, MAX_PRECISION, SqlType};
use crate::value::Value;

/// The limit on a statement's type nodes. Nested custom types can grow exponentially.
const MAX_TYPE_PARTS: usize = 100_000;

type TypeWithDepth = (SqlType, usize);

pub(crate) fn sql_type(parser: &mut Parser<'_>) -> SqlResult<SqlType> {
    Ok(nested_type(parser)?.0)
}

fn nested_type(parser: &mut Parser<'_>) -> SqlResult<TypeWithDepth> {
    parser.enter()?;
    let start = parser.peek().place;
    let (mut result, mut depth) = if parser.eat_all(&["ARRAY", "<"]) {
        let (item, depth) = nested_type(parser)?;
        parser.expect(">")?;
        (SqlType::array(item), depth + 1)
    } else if parser.eat_all(&["MAP", "<"]) {
        map(parser)?
    } else if parser.eat_all(&["STRUCT", "<"]) {
        structure(parser, start)?
    } else if parser.eat_all(&["STRUCT", "<>"]) {
        (SqlType::Struct([].into()), 1)
    } else {
        let simple = simple_type(parser, start)?;
        count_type_nodes(parser, &simple, start)?;
        let depth = simple.depth();
        (simple, depth)
    };

    // `INT ARRAY` is another way to write `ARRAY<INT>`, and so is `INT[]` in an ad-hoc query.
    while depth <= MAX_DEPTH
        && (parser.eat("ARRAY") || (parser.is_standard && parser.eat_all(&["[", "]"])))
    {
        result = SqlType::array(result);
        depth += 1;
    }

    parser.leave();
    if depth > MAX_DEPTH {
        Err(too_deep(start))
    } else {
        Ok((result, depth))
    }
}

/// Adds the parts of `named` to the statement's total, and fails above `MAX_TYPE_PARTS`.
fn count_type_nodes(parser: &mut Parser<'_>, named: &SqlType, start: Span) -> SqlResult<()> {
    let mut pending = vec![named];
    while let Some(part) = pending.pop() {
        parser.type_parts += 1;
        if parser.type_parts > MAX_TYPE_PARTS {
            return Err(SqlError::new(format!(
                "Statement is too large to parse: its types have more than {MAX_TYPE_PARTS} parts."
            ))
            .at(start));
        }
        match part {
            SqlType::Array(item) => pending.push(item),
            SqlType::Map(key, value) => pending.extend([&**key, &**value]),
            SqlType::Struct(fields) => pending.extend(fields.iter().map(|field| &field.sql_type)),
            _ => {}
        }
    }
    Ok(())
}

fn map(parser: &mut Parser<'_>) -> SqlResult<TypeWithDepth> {
    let (key, key_depth) = nested_type(parser)?;
    parser.expect(",")?;
    let (value, value_depth) = nested_type(parser)?;
    parser.expect(">")?;
    Ok((SqlType::map(key, value), key_depth.max(value_depth) + 1))
}

fn structure(parser: &mut Parser<'_>, start: Span) -> SqlResult<TypeWithDepth> {
    let mut deepest = 0;
    let fields = parser.list_until(">", |parser| {
        let name = parser.identifier()?.name;
        let (sql_type, depth) = nested_type(parser)?;
        deepest = deepest.max(depth);
        Ok(Field::new(name, sql_type))
    })?;
    Ok((
        type_or_placeholder(parser, start, SqlType::structure(fields)),
        deepest + 1,
    ))
}

fn simple_type(parser: &mut Parser<'_>, start: Span) -> SqlResult<SqlType> {
    if parser.is_standard {
        return named_type(parser);
    }

    if parser.eat("DECIMAL") {
        parser.expect("(")?;
        let precision = integer(parser, "DECIMAL(PRECISION)")?;
        parser.expect(",")?;
        let scale = integer(parser, "DECIMAL(SCALE)")?;
        parser.expect(")")?;
        return Ok(type_or_placeholder(
            parser,
            start,
            SqlType::decimal(precision, scale),
        ));
    }

    if !parser.is_identifier(0) {
        return Err(parser.expected("a type"));
    }

    let name = parser.identifier()?.name;
    if parser.peek().is("(") {
        // Ignore a length, as in VARCHAR(20).
        parser.parenthesized(|parser| {
            if parser.peek().kind != TokenKind::Integer && !parser.peek().is("STRING") {
                return Err(parser.syntax_error("Expecting {'STRING', INTEGER_VALUE}"));
            }
            Ok(parser.advance())
        })?;
    }

    let known = SqlType::primitive(&name).or_else(|| parser.types.resolve(&name));
    Ok(type_or_placeholder(
        parser,
        start,
        known.ok_or_else(|| SqlError::new(format!("Cannot resolve unknown type: {name}"))),
    ))
}

fn type_or_placeholder(
    parser: &mut Parser<'_>,
    start: Span,
    sql_type: SqlResult<SqlType>,
) -> SqlType {
    sql_type.unwrap_or_else(|error| {
        parser.refuse(parser.since(start), error);
        SqlType::String
    })
}

pub(crate) fn is_at_number(parser: &Parser<'_>) -> bool {
    let distance = usize::from(parser.peek().is("-"));
    matches!(
        parser.ahead(distance).kind,
        TokenKind::Integer | TokenKind::Decimal | TokenKind::Float
    )
}

fn number(parser: &mut Parser<'_>) -> SqlResult<Value> {
    if !is_at_number(parser) {
        return Err(parser.expected("a number"));
    }

    let start = parser.peek().place;
    let sign = if parser.eat("-") { "-" } else { "" };
    let token = parser.advance();
    let text = format!("{sign}{}", token.text);
    let (value, problem) = match token.kind {
        TokenKind::Integer => {
            let narrowest =
                |value: i64| i32::try_from(value).map_or(Value::BigInt(value), Value::Integer);
            let wide = || decimal(&format!("{text}.")).filter(|_| parser.is_standard);
            (
                text.parse().ok().map(narrowest).or_else(wide),
                "Invalid numeric literal",
            )
        }
        TokenKind::Float => (
            text.parse()
                .ok()
                .filter(|value: &f64| value.is_finite())
                .map(Value::Double),
            "Number overflows DOUBLE",
        ),
        _ => (decimal(&text), "Number has more digits than a DECIMAL"),
    };

    Ok(value.unwrap_or_else(|| {
        // Reproduce ksqlDB's off-by-one column number in this message.
        parser.refuse(
            parser.since(start),
            format!(
                "line {}:{}: {problem}: {text:.100}",
                start.line,
                start.column + 1
            ),
        );
        Value::Integer(1)
    }))
}

fn decimal(text: &str) -> Option<Value> {
    let (whole, fraction) = text.split_once('.')?;
    if whole.trim_start_matches(['-', '0']).len() + fraction.len() > MAX_PRECISION as usize {
        return None;
    }
    parse_with_limits(text, text.len(), MAX_PRECISION.into()).map(Value::from)
}

/// Parses an integer. `purpose` names the clause in errors.
pub(crate) fn integer(parser: &mut Parser<'_>, purpose: &str) -> SqlResult<i64> {
    let start = parser.peek().place;
    Ok(number(parser)?.as_i64().unwrap_or_else(|| {
        parser.refuse(
            parser.since(start),
            format!("Value must be integer for command: {purpose}"),
        );
        1
    }))
}

pub(crate) fn optional_literal(parser: &mut Parser<'_>) -> SqlResult<Option<Value>> {
    if is_at_number(parser) {
        return number(parser).map(Some);
    }
    let token = *parser.peek();
    let value = match token.kind {
        TokenKind::String => token.unquoted().into(),
        _ if token.is("NULL") => Value::Null,
        _ if token.is("TRUE") || token.is("FALSE") => token.is("TRUE").into(),
        _ => return Ok(None),
    };
    parser.advance();
    Ok(Some(value))
}

pub(super) fn literal(parser: &mut Parser<'_>) -> SqlResult<Value> {
    if parser.peek().kind == TokenKind::Variable {
        let token = parser.advance();
        parser.refuse_variable(token);
        return Ok(Value::Null);
    }
    optional_literal(parser)?
        .ok_or_else(|| parser.expected("a string in single quotes, a number, TRUE, FALSE or NULL"))
}
