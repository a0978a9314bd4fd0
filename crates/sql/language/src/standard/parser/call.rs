//! Parses function calls, including keyword forms such as `EXTRACT(… FROM …)`.

use super::errors::{invalid, unsupported};
use super::expression::{
    ExprResult, Precedence, boxed_expression, call_node, expression, implicit_literal, node,
    operand, plain_call,
};
use super::over::parse_over;
use super::query::order_by;
use super::words::unit;
use crate::ast::Identifier;
use crate::error::{Span, SqlResult};
use crate::lexer::TokenKind;
use crate::parser::{Parser, first_repeated, is_at_lambda};
use crate::standard::ast::{Call, Expr, ExprKind};
use crate::value::Value;

/// The name and arity of functions whose first argument may be an unquoted time unit. In other
/// calls, `days` is a column name.
const FUNCTIONS_WITH_UNIT_ARG: [(&str, usize); 13] = [
    ("DATEADD", 3),
    ("DATESUB", 3),
    ("DATEDIFF", 3),
    ("DATE_ADD", 3),
    ("DATE_DIFF", 3),
    ("TIMEADD", 3),
    ("TIMESUB", 3),
    ("TIMESTAMPADD", 3),
    ("TIMESTAMPSUB", 3),
    ("TIMESTAMPDIFF", 3),
    ("DATEPART", 2),
    ("DATE_PART", 2),
    ("DATE_TRUNC", 2),
];

pub(super) fn call(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let name = parser.identifier()?.name.to_ascii_uppercase();
    if name == "ARRAY" && parser.is_at_subquery() {
        return Err(unsupported(
            start,
            "ARRAY before a subquery",
            "Write (SELECT ARRAY_AGG(value) FROM ...).",
        ));
    }
    // Skip the opening parenthesis.
    parser.advance();
    let with_keywords = match name.as_str() {
        "EXTRACT" if parser.ahead(1).is("FROM") => parse_extract,
        "SUBSTRING" | "SUBSTR" if has_keyword(parser, &["FROM", "FOR"]) => parse_substring,
        "POSITION" if has_keyword(parser, &["IN"]) => parse_position,
        "TRIM" if has_keyword(parser, &["FROM"]) => parse_trim,
        _ => return ordinary_call(parser, plain_call(&name, start, Vec::new()), start),
    };
    let (name, arguments) = with_keywords(parser)?;
    parser.expect(")")?;
    call_node(parser, name, start, arguments, start)
}

/// Returns whether the arguments are separated by one of `keywords` rather than commas.
fn has_keyword(parser: &Parser<'_>, keywords: &[&str]) -> bool {
    let is_keyword = |distance: usize| {
        parser.is_any(distance, keywords)
            && (distance == 0 || !parser.is_any(distance - 1, &[".", "->", "DISTINCT"]))
    };
    parser.outside_brackets(0).any(is_keyword)
        && !parser
            .outside_brackets(0)
            .any(|distance| parser.ahead(distance).is(","))
}

type DesugaredCall = SqlResult<(&'static str, Vec<Expr>)>;

fn parse_extract(parser: &mut Parser<'_>) -> DesugaredCall {
    if !matches!(
        parser.peek().kind,
        TokenKind::Word | TokenKind::String | TokenKind::QuotedName
    ) {
        return Err(parser.expected("a date or time field, such as YEAR"));
    }
    let part = parser.advance();
    parser.advance();
    Ok((
        "DATE_PART",
        vec![
            implicit_literal(part.unquoted().to_ascii_uppercase(), part.place),
            expression(parser)?,
        ],
    ))
}

fn parse_substring(parser: &mut Parser<'_>) -> DesugaredCall {
    let mut arguments = vec![expression(parser)?];
    let after = |parser: &mut Parser<'_>, keyword| {
        parser
            .eat(keyword)
            .then(|| boxed_expression(parser))
            .transpose()
    };
    let place = parser.peek().place;
    let mut first = after(parser, "FROM")?;
    let length = after(parser, "FOR")?;
    // FROM and FOR may come in either order.
    if first.is_none() {
        first = after(parser, "FROM")?;
    }

    // SUBSTR would treat an all-digit pattern as a position.
    let is_pattern = length.is_none()
        && first
            .as_ref()
            .is_some_and(|first| matches!(first.kind, ExprKind::Literal(Value::String(_))));
    arguments.push(first.map_or_else(|| implicit_literal(1, place), |first| *first));
    arguments.extend(length.map(|length| *length));
    Ok((if is_pattern { "SUBSTRING" } else { "SUBSTR" }, arguments))
}

fn parse_position(parser: &mut Parser<'_>) -> DesugaredCall {
    let sought = operand(parser, Precedence::Text)?;
    parser.expect("IN")?;
    Ok(("STRPOS", vec![expression(parser)?, *sought]))
}

fn parse_trim(parser: &mut Parser<'_>) -> DesugaredCall {
    let sides = [
        ("LEADING", "LTRIM"),
        ("TRAILING", "RTRIM"),
        ("BOTH", "BTRIM"),
    ];
    let name = sides
        .into_iter()
        .find(|(side, _)| parser.eat(side))
        .map_or("BTRIM", |(_, name)| name);
    let characters = (!parser.peek().is("FROM"))
        .then(|| boxed_expression(parser))
        .transpose()?;
    parser.expect("FROM")?;
    let mut arguments = vec![expression(parser)?];
    arguments.extend(characters.map(|characters| *characters));
    Ok((name, arguments))
}

fn ordinary_call(parser: &mut Parser<'_>, mut call: Box<Call>, start: Span) -> ExprResult {
    if !parser.eat_all(&["*", ")"]) && !parser.eat(")") {
        parse_arguments(parser, &mut call)?;
    }
    parse_clauses(parser, &mut call)?;
    node(parser, ExprKind::Call(call), start)
}

fn parse_arguments(parser: &mut Parser<'_>, call: &mut Call) -> SqlResult<()> {
    call.is_distinct = parser.eat("DISTINCT");
    if !call.is_distinct {
        parser.eat_quantifier_all();
    }
    let bare_unit =
        Some(*parser.peek()).filter(|first| unit(first).is_some() && parser.ahead(1).is(","));
    call.arguments = parser.list(parse_argument)?;
    if let Some(unit) = bare_unit
        .filter(|_| FUNCTIONS_WITH_UNIT_ARG.contains(&(&call.name.name, call.arguments.len())))
    {
        call.arguments[0] = implicit_literal(unit.text.to_ascii_uppercase(), unit.place);
    }
    call.order_by = order_by(parser)?;
    parser.close_list(")")
}

fn parse_argument(parser: &mut Parser<'_>) -> SqlResult<Expr> {
    if is_at_lambda(parser) {
        parse_lambda(parser).map(|boxed| *boxed)
    } else {
        expression(parser)
    }
}

fn parse_lambda(parser: &mut Parser<'_>) -> ExprResult {
    let siblings = parser.begin_subtree();
    let start = parser.peek().place;
    let parameters = lambda_parameters(parser)?;
    parser.descend()?;
    let body = boxed_expression(parser)?;
    parser.leave();
    let lambda = node(parser, ExprKind::Lambda { parameters, body }, start);
    parser.end_subtree(siblings);
    lambda
}

fn lambda_parameters(parser: &mut Parser<'_>) -> SqlResult<Vec<Identifier>> {
    let start = parser.peek().place;
    let parameters = if parser.peek().is("(") {
        parser.parenthesized(Parser::identifier)?
    } else {
        vec![parser.identifier()?]
    };
    if let Some(name) = first_repeated(parameters.iter().map(|parameter| &parameter.name)) {
        return Err(invalid(
            parser.since(start),
            &format!("The lambda has the parameter {name} twice. Give each a name of its own."),
        ));
    }
    parser.expect("=>").map(|()| parameters)
}

/// Parses `WITHIN GROUP`, `FILTER` and `OVER`. The last two words can also be aliases.
fn parse_clauses(parser: &mut Parser<'_>, call: &mut Call) -> SqlResult<()> {
    if parser.eat_all(&["WITHIN", "GROUP", "("]) {
        if !parser.peek().is("ORDER") {
            return Err(parser.expected("ORDER BY"));
        }
        call.within_group = order_by(parser)?;
        parser.close_list(")")?;
    }
    if parser.eat_all(&["FILTER", "("]) {
        // The keyword is optional, as in DuckDB.
        parser.eat("WHERE");
        call.filter = Some(expression(parser)?);
        parser.expect(")")?;
    }
    if (parser.ahead(1).is("(") || parser.is_name(1)) && parser.eat("OVER") {
        call.over = Some(*parse_over(parser)?);
    }
    Ok(())
}
