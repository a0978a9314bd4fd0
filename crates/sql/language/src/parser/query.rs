//! SELECT and its clauses.

use super::cursor::Parser;
use super::expression::{expression, first_repeated, time_unit, value_expression};
use super::sql_type::integer;
use crate::ast::{
    Emit, Expr, Interval, Join, JoinKind, NodeSpan, Query, Relation, SelectItem, Window,
    WindowKind, Within,
};
use crate::error::SqlResult;

/// Limited because later passes recurse once per join.
const MAX_JOINS: usize = 64;

pub(super) fn query(parser: &mut Parser<'_>, is_persistent: bool) -> SqlResult<Box<Query>> {
    let start = parser.peek().place;
    parser.expect("SELECT")?;
    let select = parser.list(parse_select_item)?;
    if !parser.eat("FROM") {
        return Err(parser.expected("',' or FROM"));
    }

    let from = parse_relation(parser)?;
    let mut joins = Vec::new();
    while let Some(join) = parse_join(parser)? {
        if joins.len() == MAX_JOINS {
            parser.refuse(
                join.at.0,
                format!(
                    "A query may have at most {MAX_JOINS} joins. Split it into several queries."
                ),
            );
        }
        joins.push(join);
    }

    let window = parser
        .eat("WINDOW")
        .then(|| parse_window(parser))
        .transpose()?;
    let filter = parser
        .eat("WHERE")
        .then(|| expression(parser))
        .transpose()?;
    let group_by = parse_by_clause(parser, "GROUP")?;
    let partition_by = parse_by_clause(parser, "PARTITION")?;
    let having = parser
        .eat("HAVING")
        .then(|| expression(parser))
        .transpose()?;

    let emit = match () {
        () if !parser.eat("EMIT") => is_persistent.then_some(Emit::Changes),
        () if parser.eat("CHANGES") => Some(Emit::Changes),
        () if parser.eat("FINAL") => Some(Emit::Final),
        () => return Err(parser.syntax_error("Expecting {'CHANGES', 'FINAL'}")),
    };
    let limit = parse_limit(
        parser,
        if emit.is_none() {
            "Pull queries"
        } else {
            "Queries"
        },
    )?;

    if !parser.is_at_end() && !parser.peek().is(";") {
        // ksqlDB leaves the error's detail line empty here, and its test cases expect that.
        let mut error = parser.syntax_error("");
        let clauses = "JOIN, WINDOW, WHERE, GROUP BY, PARTITION BY, HAVING, EMIT and LIMIT";
        error.message += &format!(
            "\nThe query cannot go on with {}. Its clauses are {clauses}, in this order.",
            parser.shown_token()
        );
        return Err(error);
    }

    let relations: Vec<_> = std::iter::once(&from)
        .chain(joins.iter().take(MAX_JOINS).map(|join| &join.relation))
        .collect();
    // Keep only the qualifiers that name no source or alias of this query.
    parser.qualifiers.retain(|qualifier| {
        !relations
            .iter()
            .any(|relation| relation.source == *qualifier || relation.alias == *qualifier)
    });

    Ok(Box::new(Query {
        select,
        from,
        joins,
        window,
        filter,
        group_by,
        partition_by,
        having,
        emit,
        limit,
        at: NodeSpan(parser.since(start)),
    }))
}

/// Parses an optional LIMIT. `statements` names the kind of statement, in the plural, for an error.
pub(super) fn parse_limit(parser: &mut Parser<'_>, statements: &str) -> SqlResult<Option<u32>> {
    if !parser.eat("LIMIT") {
        return Ok(None);
    }
    let start = parser.peek().place;
    let limit = integer(parser, "LIMIT")?;
    if limit < 0 {
        parser.refuse(
            parser.since(start),
            format!("{statements} don't support negative integers in the LIMIT clause."),
        );
    } else if limit > i64::from(i32::MAX) {
        parser.refuse(
            parser.since(start),
            format!("LIMIT must be at most {}.", i32::MAX),
        );
    }
    Ok(u32::try_from(limit).ok())
}

fn parse_select_item(parser: &mut Parser<'_>) -> SqlResult<SelectItem> {
    let start = parser.peek().place;
    if parser.eat("*") {
        return Ok(SelectItem::All {
            source: None,
            at: NodeSpan(start),
        });
    }

    if parser.ahead(1).is(".") && parser.ahead(2).is("*") {
        let source = parser.identifier()?;
        parser.eat_all(&[".", "*"]);
        parser.qualifiers.push(source.clone());
        return Ok(SelectItem::All {
            source: Some(source),
            at: NodeSpan(parser.since(start)),
        });
    }

    let expression = expression(parser)?;
    if parser.eat_all(&["->", "*"]) {
        return Ok(SelectItem::StructAll { base: expression });
    }

    let alias = (parser.eat("AS") || parser.is_identifier(0))
        .then(|| parser.identifier())
        .transpose()?;
    Ok(SelectItem::Single { expression, alias })
}

fn parse_relation(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    let source = parser.source_name()?;
    // EMIT and PARTITION are not reserved, so disambiguate with the following token.
    let next = parser.peek();
    let after = parser.ahead(1);
    let is_clause =
        (next.is("EMIT") && parser.is_identifier(1) && !after.is("EMIT") && !after.is("PARTITION"))
            || (next.is("PARTITION") && after.is("BY"));
    let has_alias = parser.eat("AS") || (parser.is_identifier(0) && !is_clause);
    let alias = if has_alias {
        parser.source_name()?
    } else {
        source.clone()
    };
    Ok(Relation { source, alias })
}

fn parse_join(parser: &mut Parser<'_>) -> SqlResult<Option<Join>> {
    let start = parser.peek().place;
    let kind = match () {
        () if parser.eat("INNER") || parser.peek().is("JOIN") => JoinKind::Inner,
        () if parser.eat("LEFT") => JoinKind::Left,
        () if parser.eat("RIGHT") => JoinKind::Right,
        () if parser.eat("FULL") => JoinKind::Outer,
        () => return Ok(None),
    };

    if kind != JoinKind::Inner {
        parser.eat("OUTER");
    }

    parser.expect("JOIN")?;
    let relation = parse_relation(parser)?;
    let within = parser
        .eat("WITHIN")
        .then(|| parse_within(parser))
        .transpose()?;
    parser.expect("ON")?;

    let on = expression(parser)?;
    Ok(Some(Join {
        kind,
        relation,
        within,
        on,
        at: NodeSpan(parser.since(start)),
    }))
}

pub(crate) fn parse_within(parser: &mut Parser<'_>) -> SqlResult<Within> {
    let is_pair = parser.eat("(");
    let before = parse_interval(parser)?;
    let mut after = before;
    if is_pair {
        parser.expect(",")?;
        after = parse_interval(parser)?;
        parser.expect(")")?;
    }
    let grace = parser
        .eat_all(&["GRACE", "PERIOD"])
        .then(|| parse_interval(parser))
        .transpose()?;
    Ok(Within {
        before,
        after,
        grace,
    })
}

pub(super) fn parse_interval(parser: &mut Parser<'_>) -> SqlResult<Interval> {
    let start = parser.peek().place;
    let amount = integer(parser, "a length of time")?;
    let unit = time_unit(parser.peek())
        .ok_or_else(|| parser.expected("MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS"))?;
    parser.advance();
    if amount < 0 {
        parser.refuse(parser.since(start), "A duration must not be negative.");
    } else if amount.checked_mul(unit.millis()).is_none() {
        parser.refuse(
            parser.since(start),
            "A duration in milliseconds must fit into a BIGINT.",
        );
    }
    Ok(Interval { amount, unit })
}

pub(crate) fn parse_window(parser: &mut Parser<'_>) -> SqlResult<Window> {
    // The window may have a name, as in `WINDOW w TUMBLING (...)`.
    let name = (parser.is_identifier(0) && parser.ahead(2).is("("))
        .then(|| parser.identifier())
        .transpose()?;
    let start = parser.peek().place;

    let interval_after = |parser: &mut Parser<'_>, words: &[&str]| {
        words
            .iter()
            .try_for_each(|word| parser.expect(word))
            .and_then(|()| parse_interval(parser))
    };
    let kind = match () {
        () if parser.eat("TUMBLING") => WindowKind::Tumbling {
            size: interval_after(parser, &["(", "SIZE"])?,
        },
        () if parser.eat("HOPPING") => WindowKind::Hopping {
            size: interval_after(parser, &["(", "SIZE"])?,
            advance: interval_after(parser, &[",", "ADVANCE", "BY"])?,
        },
        () if parser.eat("SESSION") => WindowKind::Session {
            gap: interval_after(parser, &["("])?,
        },
        () => return Err(parser.expected("TUMBLING, HOPPING or SESSION")),
    };

    let retention = parser
        .eat_all(&[",", "RETENTION"])
        .then(|| parse_interval(parser))
        .transpose()?;
    let grace = parser
        .eat_all(&[",", "GRACE", "PERIOD"])
        .then(|| parse_interval(parser))
        .transpose()?;
    if parser.eat(",") {
        return Err(parser.expected("RETENTION and then GRACE PERIOD, each at most once"));
    }

    parser.expect(")")?;
    Ok(Window {
        name,
        kind,
        retention,
        grace,
        at: NodeSpan(parser.since(start)),
    })
}

/// Parses `GROUP BY` or `PARTITION BY`. The expression list may be parenthesized.
fn parse_by_clause(parser: &mut Parser<'_>, word: &str) -> SqlResult<Vec<Expr>> {
    let start = parser.peek().place;
    if !parser.eat(word) {
        return Ok(Vec::new());
    }

    parser.expect("BY")?;
    let expressions = if is_at_tuple(parser) && parser.eat("(") {
        parser.list_until(")", value_expression)?
    } else {
        parser.list(value_expression)?
    };

    if expressions.is_empty() {
        parser.refuse(
            parser.since(start),
            format!("{word} BY requires at least one expression"),
        );
    }

    if let Some(repeated) = first_repeated(expressions.iter()) {
        parser.refuse(
            repeated.place,
            format!("Duplicate {word} BY expression: {repeated}"),
        );
    }

    Ok(expressions)
}

/// Whether the next tokens are `()` or a parenthesized list with a top-level comma.
fn is_at_tuple(parser: &Parser<'_>) -> bool {
    if !parser.peek().is("(") {
        return false;
    }
    let mut open = 0;
    for distance in 0.. {
        match parser.ahead(distance).text {
            "(" | "[" => open += 1,
            ")" | "]" if open == 1 => return distance == 1,
            ")" | "]" => open -= 1,
            "," if open == 1 => return true,
            "<EOF>" => break,
            _ => {}
        }
    }
    false
}
