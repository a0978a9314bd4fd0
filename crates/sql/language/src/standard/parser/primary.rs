//! Parses primary expressions: literals, paths, parentheses, `CASE`, `CAST` and constructors.

use bytes::Bytes;

use super::call::call;
use super::errors::{EXPRESSION, SINGLE_QUOTES_HINT, invalid, unexpected_because, unsupported};
use super::expression::{
    ExprResult, Precedence, boxed_expression, call_node, expression, implicit_literal, node,
    operand,
};
use super::query::subquery;
use super::types::{cast_to, cast_type, is_at_typed_literal};
use super::words::unit;
use crate::error::{Span, SqlResult};
use crate::lexer::TokenKind;
use crate::parser::{Parser, optional_literal};
use crate::standard::ast::{Expr, ExprKind};

type Rule = fn(&mut Parser<'_>, Span) -> ExprResult;

pub(super) fn primary(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    choose_rule(parser)(parser, start)
}

/// Chooses the next grammar rule, and consumes the leading tokens that it does not need.
fn choose_rule(parser: &mut Parser<'_>) -> Rule {
    let has_parentheses = parser.ahead(1).is("(");
    let has_adjacent_string = parser.ahead(1).kind == TokenKind::String
        && parser.ahead(1).place.start == parser.peek().place.end;
    match () {
        () if parser.is_at_subquery() => scalar_subquery,
        () if parser.eat("(") => parenthesized,
        () if parser.eat("[") || parser.eat_all(&["ARRAY", "["]) => parse_array,
        () if !parser.is_end_of_item(1) && parser.eat("CASE") => parse_case,
        () if !parser.is_name(0) => literal,
        () if has_parentheses && parser.is_any(0, &["CAST", "TRY_CAST"]) => parse_cast,
        () if has_parentheses && parser.eat("EXISTS") => parse_exists,
        () if parser.eat_all(&["MAP", "("]) => parse_map,
        () if parser.eat_all(&["STRUCT", "("]) => parse_structure,
        () if is_at_interval(parser) => interval,
        () if has_parentheses => call,
        () if has_adjacent_string && parser.is_any(0, &["X", "E"]) => parse_prefixed_string,
        () if is_at_typed_literal(parser) => parse_typed_literal,
        () if parser.is_any(0, &["CURRENT_DATE", "CURRENT_TIMESTAMP"])
            && !parser.is_any(1, &[".", "->"]) =>
        {
            parse_current_time
        }
        () => path,
    }
}

fn literal(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    match optional_literal(parser)? {
        Some(value) => node(parser, ExprKind::Literal(value), start),
        None => Err(parser.expected(EXPRESSION)),
    }
}

fn path(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    // An empty or space-padded "…" cannot be an identifier.
    if let Some(inner) = parser
        .peek()
        .text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
        && (inner.is_empty() || inner.trim_matches(' ') != inner)
    {
        return Err(unexpected_because(parser, EXPRESSION, SINGLE_QUOTES_HINT));
    }

    let mut parts = vec![parser.identifier()?];
    while !parser.ahead(1).is("*") && parser.eat(".") {
        parts.push(parser.identifier()?);
        // Count each field towards the depth limit, since it later becomes a node.
        if parts.len() > 2 {
            parser.grow(parser.since(start))?;
        }
    }

    node(parser, ExprKind::Path(parts), start)
}

fn parse_current_time(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let name = parser.identifier()?.name;
    call_node(parser, &name, start, Vec::new(), start)
}

fn parse_typed_literal(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let to = cast_type(parser)?;
    let value = literal(parser, parser.peek().place)?;
    node(
        parser,
        ExprKind::Cast {
            value,
            to,
            is_try: false,
        },
        start,
    )
}

/// Parses `X'CAFE'`, and rejects `E'\n'`.
fn parse_prefixed_string(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let prefix = parser.advance();
    let text = parser.advance().unquoted();
    if prefix.is("E") {
        return Err(unsupported(
            parser.since(start),
            "A text with escapes",
            "Write the character itself, or || CHR(10) || for a line break.",
        ));
    }
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair[0])? * 16 + digit(*pair.get(1)?)?).ok();
    let bytes: Option<Vec<u8>> = text.as_bytes().chunks(2).map(byte).collect();
    let bytes = bytes.ok_or_else(|| {
        invalid(
            parser.since(start),
            "X'...' needs two hexadecimal digits for each byte.",
        )
    })?;
    node(parser, ExprKind::Literal(Bytes::from(bytes).into()), start)
}

/// Returns whether `INTERVAL` comes next, and is not the name of a column.
fn is_at_interval(parser: &Parser<'_>) -> bool {
    if !parser.peek().is("INTERVAL") {
        return false;
    }
    let amount = parser.ahead(1);
    let has_unit = |distance| unit(parser.ahead(distance)).is_some();
    match amount.kind {
        TokenKind::String | TokenKind::Integer | TokenKind::Decimal | TokenKind::Float => true,
        // Distinguish `INTERVAL -1 DAY` from `interval - 1 day`, a subtraction with an alias.
        _ if amount.is("-") => {
            amount.place.start != parser.peek().place.end
                && amount.place.end == parser.ahead(2).place.start
                && has_unit(3)
        }
        _ => {
            (amount.is("(") || (parser.is_name(1) && !amount.is("ILIKE")))
                && has_unit(parser.after(1))
        }
    }
}

fn interval(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    parser.advance();
    let is_text = parser.peek().kind == TokenKind::String;
    let amount = if is_text {
        literal(parser, parser.peek().place)
    } else {
        operand(parser, Precedence::Suffix)
    }?;
    let mut arguments = vec![*amount];
    match unit(parser.peek()) {
        Some(unit) => {
            arguments.push(implicit_literal(unit, parser.advance().place));
            interval_qualifier(parser, start)?;
        }
        None if is_text => {}
        None => return Err(parser.expected("a unit such as DAY")),
    }
    call_node(parser, "INTERVAL", start, arguments, start)
}

/// Parses the optional SQL-standard qualifier after an interval's unit.
fn interval_qualifier(parser: &mut Parser<'_>, start: Span) -> SqlResult<()> {
    // The precision, as in `DAY (3)`, does not change the value.
    if parser.peek().is("(")
        && parser.ahead(1).kind == TokenKind::Integer
        && parser.ahead(2).is(")")
    {
        parser.position += 3;
    }
    if unit(parser.ahead(1)).is_some() && parser.eat("TO") {
        return Err(unsupported(
            parser.since(start),
            "An interval with a range of units",
            "Write INTERVAL '1 year 2 months'.",
        ));
    }
    Ok(())
}

fn scalar_subquery(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let query = subquery(parser)?;
    node(parser, ExprKind::Subquery(query), start)
}

fn parse_exists(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let query = subquery(parser)?;
    node(parser, ExprKind::Exists(query), start)
}

fn parenthesized(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let first = parser.grouped(boxed_expression)?;
    if parser.eat(",") {
        parse_row(parser, *first, start)
    } else {
        parser.expect(")").map(|()| first)
    }
}

fn parse_row(parser: &mut Parser<'_>, first: Expr, start: Span) -> ExprResult {
    let mut values = parser.list(expression)?;
    values.insert(0, first);
    parser.close_list(")")?;
    node(parser, ExprKind::Row(values), start)
}

fn parse_case(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let operand = (!parser.peek().is("WHEN"))
        .then(|| boxed_expression(parser))
        .transpose()?;

    let mut whens = Vec::new();
    while whens.is_empty() || parser.peek().is("WHEN") {
        parser.expect("WHEN")?;
        whens.push(parse_pair(parser, "THEN")?);
    }

    let default = parser
        .eat("ELSE")
        .then(|| boxed_expression(parser))
        .transpose()?;
    if !parser.eat("END") {
        return Err(parser.expected(if default.is_some() {
            "the END of CASE"
        } else {
            "WHEN, ELSE or the END of CASE"
        }));
    }

    node(
        parser,
        ExprKind::Case {
            operand,
            whens,
            default,
        },
        start,
    )
}

fn parse_pair(parser: &mut Parser<'_>, separator: &str) -> SqlResult<(Expr, Expr)> {
    let first = boxed_expression(parser)?;
    parser.expect(separator)?;
    boxed_expression(parser).map(|second| (*first, *second))
}

fn parse_cast(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let is_try = parser.advance().is("TRY_CAST");
    parser.advance();
    let value = boxed_expression(parser)?;
    parser.expect("AS")?;
    let mut cast = cast_to(parser, value, is_try, start)?;
    parser.expect(")")?;
    cast.place = parser.since(start);
    Ok(cast)
}

fn parse_array(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let items = parser.list_until("]", expression)?;
    node(parser, ExprKind::Array(items), start)
}

fn parse_map(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let entries = parser.list_until(")", |parser| parse_pair(parser, ":="))?;
    node(parser, ExprKind::Map(entries), start)
}

fn parse_structure(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let fields = parser.list_until(")", |parser| {
        let name = parser.identifier()?;
        parser.expect(":=")?;
        boxed_expression(parser).map(|value| (name, *value))
    })?;
    node(parser, ExprKind::Struct(fields), start)
}
