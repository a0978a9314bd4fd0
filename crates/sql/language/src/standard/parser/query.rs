//! A whole query: `WITH`, set operations, `VALUES`, `ORDER BY` and the limits.

use super::errors::{CLAUSE_OR_BRACKET, invalid, unexpected_because, unsupported};
use super::expression::expression;
use super::relation::{column_names, dots_to_underscores};
use super::select::select;
use crate::ast::Emit;
use crate::error::{Span, SqlResult};
use crate::lexer::TokenKind;
use crate::parser::{Parser, first_repeated};
use crate::standard::ast::{Body, CommonTable, OrderItem, Query, SetOperator};

/// A query needs more stack than an expression, in the parser and in each later pass.
const DEPTH_PER_QUERY: usize = 2;

pub(super) fn query(parser: &mut Parser<'_>, is_outermost: bool) -> SqlResult<Box<Query>> {
    let outer_windows = std::mem::take(&mut parser.standard.windows);
    let (with, is_recursive) = parse_with_clause(parser)?;
    let body = parse_unions(parser)?;
    let mut query = Box::new(Query {
        with,
        is_recursive,
        body,
        order_by: Vec::new(),
        limit: None,
        offset: 0,
        emit: None,
    });
    parse_trailing_clauses(parser, &mut query, is_outermost)?;
    parser.standard.windows = outer_windows;
    Ok(query)
}

pub(super) fn subquery(parser: &mut Parser<'_>) -> SqlResult<Box<Query>> {
    let start = parser.peek().place;
    parser.expect("(")?;
    let siblings = parser.begin_subtree();
    for _ in 0..DEPTH_PER_QUERY {
        parser.descend()?;
    }
    let query = query(parser, false)?;
    if !parser.eat(")") {
        return Err(parser.expected(CLAUSE_OR_BRACKET));
    }
    for _ in 0..DEPTH_PER_QUERY {
        parser.leave();
        parser.grow(start)?;
    }
    parser.end_subtree(siblings);
    Ok(query)
}

/// Returns the tables of an optional `WITH` clause, and whether it is `RECURSIVE`.
fn parse_with_clause(parser: &mut Parser<'_>) -> SqlResult<(Vec<CommonTable>, bool)> {
    if !parser.eat("WITH") {
        return Ok((Vec::new(), false));
    }
    let is_recursive = !parser.is_any(1, &["AS", "("]) && parser.eat("RECURSIVE");
    let tables = parser.list(common_table)?;
    if let Some(name) = first_repeated(tables.iter().map(|table| &table.name.name))
        && let Some(last) = tables.iter().rfind(|table| table.name.name == *name)
    {
        return Err(invalid(
            last.name.place,
            &format!("WITH defines {name} twice. Give each query a name of its own."),
        ));
    }
    Ok((tables, is_recursive))
}

fn common_table(parser: &mut Parser<'_>) -> SqlResult<CommonTable> {
    if !parser.is_name(0) {
        return Err(parser.expected("a name for the query after WITH"));
    }
    let name = dots_to_underscores(parser.identifier()?);
    if parser.is_at_subquery() {
        return Err(parser.expected("'AS'"));
    }
    let columns = column_names(parser)?;
    parser.expect("AS")?;
    // Ignore `[NOT] MATERIALIZED`, which is only an optimizer hint.
    if !parser.eat("MATERIALIZED") {
        parser.eat_all(&["NOT", "MATERIALIZED"]);
    }
    subquery(parser).map(|query| CommonTable {
        name,
        columns,
        query: *query,
    })
}

fn parse_unions(parser: &mut Parser<'_>) -> SqlResult<Body> {
    set_operations(
        parser,
        &[
            ("UNION", SetOperator::Union),
            ("EXCEPT", SetOperator::Except),
        ],
        parse_intersections,
    )
}

fn parse_intersections(parser: &mut Parser<'_>) -> SqlResult<Body> {
    set_operations(parser, &[("INTERSECT", SetOperator::Intersect)], parse_term)
}

/// Parses a left-associative chain of `operand`s joined by any of `operators`.
fn set_operations(
    parser: &mut Parser<'_>,
    operators: &[(&str, SetOperator)],
    operand: fn(&mut Parser<'_>) -> SqlResult<Body>,
) -> SqlResult<Body> {
    let siblings = parser.begin_subtree();
    let mut left = operand(parser)?;
    while let Some(&(_, operator)) = operators.iter().find(|(word, _)| parser.peek().is(word)) {
        let place = parser.advance().place;
        let is_all = !parser.eat("DISTINCT") && parser.eat("ALL");
        let right = Box::new(operand(parser)?);
        parser.grow(place)?;
        // A set operation's ORDER BY cannot reference its operands' named windows.
        parser.standard.windows.clear();
        left = Body::Set {
            operator,
            is_all,
            left: Box::new(left),
            right,
            place,
        };
    }
    parser.end_subtree(siblings);
    Ok(left)
}

fn parse_term(parser: &mut Parser<'_>) -> SqlResult<Body> {
    match () {
        () if parser.peek().is("SELECT") => select(parser).map(Body::Select),
        () if parser.peek().is("(") => subquery(parser).map(Body::Nested),
        () if parser.eat("VALUES") => parse_values(parser),
        () => Err(parser.expected("SELECT, VALUES or a query in parentheses")),
    }
}

fn parse_values(parser: &mut Parser<'_>) -> SqlResult<Body> {
    let mut first_width = None;
    let rows = parser.list(|parser| {
        let start = parser.peek().place;
        let row = parser.parenthesized(expression)?;
        match *first_width.get_or_insert(row.len()) {
            width if width == row.len() => Ok(row),
            width => Err(invalid(
                parser.since(start),
                &format!(
                    "Each row of VALUES needs as many values as the first, which has {width}."
                ),
            )),
        }
    });
    rows.map(Body::Values)
}

fn parse_trailing_clauses(
    parser: &mut Parser<'_>,
    query: &mut Query,
    is_outermost: bool,
) -> SqlResult<()> {
    if parser.is_at(0, &["ORDER", "BY", "ALL"]) {
        let place = parser.peek().place.through(parser.ahead(2).place);
        return Err(unsupported(
            place,
            "ORDER BY ALL",
            "List the columns or their numbers. For a column of that name, write `ALL`.",
        ));
    }

    query.order_by = order_by(parser)?;
    if is_outermost && parser.eat("EMIT") {
        query.emit = Some(match () {
            () if parser.eat("CHANGES") => Emit::Changes,
            () if parser.eat("FINAL") => Emit::Final,
            () => return Err(parser.expected("CHANGES or FINAL")),
        });
    }

    // OFFSET may come before or after the limit.
    let offset_before = offset(parser)?;
    query.limit = limit(parser)?;
    query.offset = match offset_before {
        Some(offset) => offset,
        None => offset(parser)?.unwrap_or(0),
    };
    Ok(())
}

pub(super) fn order_by(parser: &mut Parser<'_>) -> SqlResult<Vec<OrderItem>> {
    if !parser.eat("ORDER") {
        return Ok(Vec::new());
    }
    parser.expect("BY")?;
    parser.list(order_item)
}

fn order_item(parser: &mut Parser<'_>) -> SqlResult<OrderItem> {
    let expression = expression(parser)?;
    let is_descending = !parser.eat("ASC") && parser.eat("DESC");
    let nulls_first = match () {
        () if !parser.eat("NULLS") => None,
        () if parser.eat("FIRST") => Some(true),
        () if parser.eat("LAST") => Some(false),
        () => return Err(parser.expected("FIRST or LAST")),
    };
    Ok(OrderItem {
        expression,
        is_descending,
        nulls_first,
    })
}

fn offset(parser: &mut Parser<'_>) -> SqlResult<Option<u64>> {
    if !parser.eat("OFFSET") {
        return Ok(None);
    }
    let count = row_count(parser)?;
    eat_rows(parser);
    Ok(Some(count))
}

fn limit(parser: &mut Parser<'_>) -> SqlResult<Option<u64>> {
    let start = parser.peek().place;
    if parser.eat("FETCH") {
        return parse_fetch(parser, start).map(Some);
    }
    if !parser.eat("LIMIT") || parser.eat("ALL") || parser.eat("NULL") {
        return Ok(None);
    }
    let count = row_count(parser)?;
    if parser.eat(",") {
        return Err(unsupported(
            parser.since(start),
            "LIMIT with two numbers",
            "Write LIMIT count OFFSET skipped.",
        ));
    }
    refuse_percent(parser, start).map(|()| Some(count))
}

fn parse_fetch(parser: &mut Parser<'_>, start: Span) -> SqlResult<u64> {
    if !parser.eat("FIRST") && !parser.eat("NEXT") {
        return Err(parser.expected("FIRST or NEXT"));
    }
    let count = if parser.is_any(0, &["ROW", "ROWS"]) {
        1
    } else {
        row_count(parser)?
    };
    refuse_percent(parser, start)?;
    if !eat_rows(parser) {
        return Err(parser.expected("ROWS ONLY"));
    }
    parser.expect("ONLY").map(|()| count)
}

fn refuse_percent(parser: &mut Parser<'_>, start: Span) -> SqlResult<()> {
    if parser.eat("PERCENT") || parser.eat("%") {
        return Err(unsupported(
            parser.since(start),
            "A limit in percent",
            "Give a number of rows.",
        ));
    }
    Ok(())
}

fn eat_rows(parser: &mut Parser<'_>) -> bool {
    parser.eat("ROW") || parser.eat("ROWS")
}

fn row_count(parser: &mut Parser<'_>) -> SqlResult<u64> {
    const EXPECTED: &str = "a number of rows";

    let token = *parser.peek();
    match token.text.parse::<i64>() {
        _ if token.kind == TokenKind::Variable => parser.identifier().map(|_| 0),
        Ok(count) => {
            parser.advance();
            Ok(count.unsigned_abs())
        }
        Err(_) if token.is("-") => Err(unexpected_because(
            parser,
            EXPECTED,
            "The row count must not be negative.",
        )),
        Err(_) if token.kind == TokenKind::Integer => Err(unexpected_because(
            parser,
            EXPECTED,
            "The row count must fit into a BIGINT.",
        )),
        Err(_) => Err(parser.expected(EXPECTED)),
    }
}
