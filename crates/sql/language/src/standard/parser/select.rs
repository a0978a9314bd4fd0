//! One `SELECT`, from its columns to `QUALIFY`.

use super::errors::unsupported;
use super::expression::expression;
use super::grouping::{group_by, values_of};
use super::over::{find_windows, window_clause};
use super::relation::from_clause;
use crate::ast::Identifier;
use crate::error::SqlResult;
use crate::lexer::TokenKind;
use crate::parser::{Parser, parse_window};
use crate::standard::ast::{Distinct, Expr, GroupBy, Select, SelectItem};

pub(super) fn select(parser: &mut Parser<'_>) -> SqlResult<Box<Select>> {
    let mut select = parse_head(parser)?;
    select.items = parse_items(parser)?;
    if parser.eat("FROM") {
        select.from = Some(from_clause(parser)?);
    }
    parse_clauses(parser, &mut select)?;
    select.place = parser.since(select.place);
    Ok(select)
}

fn parse_head(parser: &mut Parser<'_>) -> SqlResult<Box<Select>> {
    let place = parser.advance().place;
    find_windows(parser);

    let distinct = match () {
        () if parser.eat_all(&["DISTINCT", "ON"]) => {
            Distinct::On(parser.parenthesized(expression)?)
        }
        () if parser.eat("DISTINCT") => Distinct::Rows,
        () => {
            parser.eat_quantifier_all();
            Distinct::No
        }
    };

    if parser.peek().is("TOP") && parser.ahead(1).kind == TokenKind::Integer {
        return Err(unsupported(
            parser.peek().place.through(parser.ahead(1).place),
            "TOP",
            "Write LIMIT at the end of the query.",
        ));
    }

    Ok(Box::new(Select {
        distinct,
        items: Vec::new(),
        from: None,
        window: None,
        filter: None,
        group_by: GroupBy::None,
        partition_by: Vec::new(),
        having: None,
        qualify: None,
        place,
    }))
}

fn parse_items(parser: &mut Parser<'_>) -> SqlResult<Vec<SelectItem>> {
    let mut items = vec![parse_item(parser)?];
    while parser.eat(",") && !is_after_last_item(parser) {
        items.push(parse_item(parser)?);
    }
    #[rustfmt::skip]
    let clauses = [
        "WHERE", "GROUP", "HAVING", "WINDOW", "QUALIFY", "ORDER", "LIMIT", "OFFSET", "FETCH", "UNION", "INTERSECT", "EXCEPT", "EMIT",
    ];
    if parser.is_end_of_item(0) || parser.is_any(0, &clauses) {
        Ok(items)
    } else {
        Err(parser.expected("',' or FROM"))
    }
}

fn is_after_last_item(parser: &Parser<'_>) -> bool {
    // Treat a column named `from` as an item, so that the error suggests quoting it.
    let is_from = parser.peek().is("FROM") && !parser.is_any(1, &[",", "FROM", "AS"]);
    is_from || parser.is_at_end() || parser.is_any(0, &[")", ";"]) || parser.is_clause(0)
}

fn parse_item(parser: &mut Parser<'_>) -> SqlResult<SelectItem> {
    if parser.peek().is("*") || (parser.is_name(0) && parser.is_at(1, &[".", "*"])) {
        return all_columns(parser);
    }
    let expression = expression(parser)?;
    if parser.eat_all(&["->", "*"]) || parser.eat_all(&[".", "*"]) {
        return Ok(SelectItem::Fields(expression));
    }
    Ok(SelectItem::Single {
        expression,
        alias: parser.column_alias()?,
    })
}

fn all_columns(parser: &mut Parser<'_>) -> SqlResult<SelectItem> {
    let start = parser.peek().place;
    let source = (!parser.eat("*"))
        .then(|| parser.identifier())
        .transpose()?;
    if source.is_some() {
        parser.eat_all(&[".", "*"]);
    }
    let except = parse_excluded(parser)?;
    Ok(SelectItem::All {
        source,
        except,
        place: parser.since(start),
    })
}

/// Parses DuckDB's `EXCLUDE`, which BigQuery calls `EXCEPT`.
fn parse_excluded(parser: &mut Parser<'_>) -> SqlResult<Vec<Identifier>> {
    let is_except = parser.is_at(0, &["EXCEPT", "("]) && parser.is_any(3, &[",", ")"]);
    if !is_except && !parser.peek().is("EXCLUDE") {
        return Ok(Vec::new());
    }
    parser.advance();
    match () {
        () if parser.peek().is("(") => parser.parenthesized(Parser::identifier),
        () if parser.is_name(0) => Ok(vec![parser.identifier()?]),
        () => Err(parser.expected("the names of columns in parentheses")),
    }
}

fn parse_clauses(parser: &mut Parser<'_>, select: &mut Select) -> SqlResult<()> {
    // This is ksqlDB's time window. `WINDOW name AS` defines a named window instead.
    if select.from.is_some() && !parser.ahead(2).is("AS") && parser.eat("WINDOW") {
        select.window = Some(parse_window(parser)?);
    }

    select.filter = condition(parser, "WHERE")?;
    select.group_by = group_by(parser)?;

    if parser.eat("PARTITION") {
        parser.expect("BY")?;
        select.partition_by = parser
            .list(expression)?
            .into_iter()
            .flat_map(values_of)
            .collect();
    }

    select.having = condition(parser, "HAVING")?;

    // Accept WINDOW and QUALIFY in either order, since databases differ.
    let has_windows = window_clause(parser)?;
    select.qualify = condition(parser, "QUALIFY")?;
    if !has_windows {
        window_clause(parser)?;
    }

    Ok(())
}

fn condition(parser: &mut Parser<'_>, keyword: &str) -> SqlResult<Option<Expr>> {
    parser.eat(keyword).then(|| expression(parser)).transpose()
}
