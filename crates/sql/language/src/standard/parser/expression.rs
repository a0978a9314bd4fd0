//! Operators, with PostgreSQL's precedence.
#![expect(
    clippy::boxed_local,
    reason = "all rules have one signature, and most keep their operand in its box"
)]

use super::errors::{SINGLE_QUOTES_HINT, unexpected_because, unsupported};
use super::primary::primary;
use super::query::subquery;
use super::types::cast_to;
use crate::ast::{ArithmeticOperator, ComparisonOperator, Identifier, LogicalOperator};
use crate::error::{Span, SqlResult};
use crate::lexer::{Token, TokenKind};
use crate::parser::{Parser, is_at_number};
use crate::standard::ast::{Call, Expr, ExprKind};
use crate::value::Value;

pub(super) type ExprResult = SqlResult<Box<Expr>>;

/// Parses an operator and its right side, given the left operand and its start span.
type OperatorParser = fn(&mut Parser<'_>, Box<Expr>, Span) -> ExprResult;

/// Operator precedence, from lowest to highest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precedence {
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// `BETWEEN`, `IN` and `LIKE`.
    Predicate,
    /// `||` and `~`.
    Text,
    Sum,
    Product,
    Power,
    TimeZone,
    Sign,
    /// `::` casts, subscripts and field access.
    Suffix,
}

pub(super) fn expression(parser: &mut Parser<'_>) -> SqlResult<Expr> {
    operand(parser, Precedence::Or).map(|boxed| *boxed)
}

pub(super) fn boxed_expression(parser: &mut Parser<'_>) -> ExprResult {
    operand(parser, Precedence::Or)
}

/// Parses an expression up to the first operator that binds more loosely than `lowest`.
pub(super) fn operand(parser: &mut Parser<'_>, lowest: Precedence) -> ExprResult {
    parser.descend()?;
    let siblings = parser.begin_subtree();
    let start = parser.peek().place;
    let has_prefix = parser.is_any(0, &["NOT", "+", "-"]) && !is_at_number(parser);
    let mut left = if has_prefix {
        parse_prefix_expr(parser, start)
    } else {
        primary(parser, start)
    }?;
    while let Some((_, rule)) = next_operator(parser).filter(|(level, _)| *level >= lowest) {
        left = rule(parser, left, start)?;
    }
    parser.end_subtree(siblings);
    parser.leave();
    Ok(left)
}

/// Creates a node that spans from `start`, and adds a level to the current subtree.
pub(super) fn node(parser: &mut Parser<'_>, kind: ExprKind, start: Span) -> ExprResult {
    let place = parser.since(start);
    parser.grow(place).map(|()| Box::new(Expr { kind, place }))
}

pub(super) fn implicit_literal(value: impl Into<Value>, place: Span) -> Expr {
    Expr {
        kind: ExprKind::Literal(value.into()),
        place,
    }
}

pub(super) fn plain_call(name: &str, place: Span, arguments: Vec<Expr>) -> Box<Call> {
    let name = Identifier {
        name: name.into(),
        place,
    };
    Box::new(Call {
        name,
        arguments,
        is_distinct: false,
        order_by: Vec::new(),
        within_group: Vec::new(),
        filter: None,
        over: None,
    })
}

/// Desugars the keyword or operator at `place` into a function call.
pub(super) fn call_node(
    parser: &mut Parser<'_>,
    name: &str,
    place: Span,
    arguments: Vec<Expr>,
    start: Span,
) -> ExprResult {
    node(
        parser,
        ExprKind::Call(plain_call(name, place, arguments)),
        start,
    )
}

fn negated_if(
    parser: &mut Parser<'_>,
    is_negated: bool,
    inner: Box<Expr>,
    start: Span,
) -> ExprResult {
    if is_negated {
        node(parser, ExprKind::Not(inner), start)
    } else {
        Ok(inner)
    }
}

fn parse_prefix_expr(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let operator = parser.advance();
    let value = operand(
        parser,
        if operator.is("NOT") {
            Precedence::Not
        } else {
            Precedence::Sign
        },
    )?;
    let kind = if operator.is("NOT") {
        ExprKind::Not(value)
    } else {
        ExprKind::Sign {
            is_negative: operator.is("-"),
            value,
        }
    };
    node(parser, kind, start)
}

/// Returns the precedence and parser of the infix or suffix operator that comes next, if any.
fn next_operator(parser: &Parser<'_>) -> Option<(Precedence, OperatorParser)> {
    let token = parser.peek();
    let after_not = usize::from(token.is("NOT"));

    // ILIKE can also be an alias.
    let is_ilike = parser.ahead(after_not).is("ILIKE") && !parser.is_end_of_item(after_not + 1);
    Some(match token.text {
        "+" | "-" => (Precedence::Sum, parse_arithmetic),
        "*" | "/" | "%" => (Precedence::Product, parse_arithmetic),
        "^" => (Precedence::Power, parse_power),
        "||" => (Precedence::Text, parse_concatenation),
        "~" | "~*" | "!~" | "!~*" => (Precedence::Text, regular_expression),
        "::" => (Precedence::Suffix, parse_cast),
        "[" => (Precedence::Suffix, parse_subscript),
        "->>" => (Precedence::Suffix, parse_json_step),
        "->" if matches!(parser.ahead(1).kind, TokenKind::String | TokenKind::Integer)
            || parser.is_any(1, &["-", "("]) =>
        {
            (Precedence::Suffix, parse_json_step)
        }
        "." | "->" if !parser.ahead(1).is("*") => (Precedence::Suffix, field),
        _ if comparison_operator(token).is_some() => (Precedence::Comparison, comparison),
        _ if token.is("OR") => (Precedence::Or, parse_logical),
        _ if token.is("AND") => (Precedence::And, parse_logical),
        _ if token.is("IS") => (Precedence::Is, parse_is_test),
        _ if is_ilike || parser.is_any(after_not, &["BETWEEN", "IN", "LIKE"]) => {
            (Precedence::Predicate, predicate)
        }
        _ if parser.is_at(0, &["AT", "TIME", "ZONE"]) => (Precedence::TimeZone, parse_time_zone),
        _ => return None,
    })
}

fn parse_logical(parser: &mut Parser<'_>, first: Box<Expr>, start: Span) -> ExprResult {
    let (word, operator, tighter) = if parser.peek().is("OR") {
        ("OR", LogicalOperator::Or, Precedence::And)
    } else {
        ("AND", LogicalOperator::And, Precedence::Not)
    };
    let mut operands = vec![*first];
    while parser.eat(word) {
        operands.push(*operand(parser, tighter)?);
    }
    node(parser, ExprKind::Logical { operator, operands }, start)
}

fn parse_arithmetic(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let (operator, tighter) = match parser.advance().text {
        "+" => (ArithmeticOperator::Add, Precedence::Product),
        "-" => (ArithmeticOperator::Subtract, Precedence::Product),
        "*" => (ArithmeticOperator::Multiply, Precedence::Power),
        "/" => (ArithmeticOperator::Divide, Precedence::Power),
        _ => (ArithmeticOperator::Modulus, Precedence::Power),
    };
    let right = operand(parser, tighter)?;
    node(
        parser,
        ExprKind::Arithmetic {
            operator,
            left,
            right,
        },
        start,
    )
}

fn parse_power(parser: &mut Parser<'_>, base: Box<Expr>, start: Span) -> ExprResult {
    let place = parser.advance().place;
    let exponent = operand(parser, Precedence::TimeZone)?;
    call_node(parser, "POWER", place, vec![*base, *exponent], start)
}

fn parse_concatenation(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let place = parser.advance().place;
    let right = operand(parser, Precedence::Sum)?;
    call_node(parser, "||", place, vec![*left, *right], start)
}

fn regular_expression(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    let Token { text, place, .. } = parser.advance();
    let mut arguments = vec![*value, *operand(parser, Precedence::Sum)?];
    arguments.extend(text.ends_with('*').then(|| implicit_literal("i", place)));
    let test = call_node(parser, "REGEXP_LIKE", place, arguments, start)?;
    negated_if(parser, text.starts_with('!'), test, start)
}

fn parse_time_zone(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    let place = parser.peek().place.through(parser.ahead(2).place);
    parser.eat_all(&["AT", "TIME", "ZONE"]);
    let zone = operand(parser, Precedence::Sign)?;
    call_node(parser, "TIMEZONE", place, vec![*zone, *value], start)
}

fn parse_cast(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    parser.advance();
    cast_to(parser, value, false, start)
}

fn parse_subscript(parser: &mut Parser<'_>, base: Box<Expr>, start: Span) -> ExprResult {
    parser.advance();
    let index = (parser.peek().text != ":")
        .then(|| boxed_expression(parser))
        .transpose()?;
    let Some(index) = index.filter(|_| parser.peek().text != ":") else {
        return Err(unsupported(
            parser.peek().place,
            "A slice in brackets",
            "Write SLICE(array, from, to) or SUBSTR(text, from, length).",
        ));
    };
    parser.expect("]")?;
    node(parser, ExprKind::Subscript { base, index }, start)
}

fn field(parser: &mut Parser<'_>, base: Box<Expr>, start: Span) -> ExprResult {
    parser.advance();
    let field = parser.identifier()?;
    node(parser, ExprKind::Field { base, field }, start)
}

fn parse_json_step(parser: &mut Parser<'_>, base: Box<Expr>, start: Span) -> ExprResult {
    let Token { text, place, .. } = parser.advance();
    parser.descend()?;
    let key = primary(parser, parser.peek().place)?;
    parser.leave();
    call_node(parser, text, place, vec![*base, *key], start)
}

fn comparison_operator(token: &Token<'_>) -> Option<ComparisonOperator> {
    Some(match token.text {
        "=" | "==" => ComparisonOperator::Equal,
        "<>" | "!=" => ComparisonOperator::NotEqual,
        "<" => ComparisonOperator::LessThan,
        "<=" => ComparisonOperator::LessThanOrEqual,
        ">" => ComparisonOperator::GreaterThan,
        ">=" => ComparisonOperator::GreaterThanOrEqual,
        _ => return None,
    })
}

fn is_at_quantifier(parser: &Parser<'_>) -> bool {
    parser.is_any(0, &["ANY", "SOME", "ALL"]) && parser.ahead(1).is("(")
}

fn comparison(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let operator =
        comparison_operator(&parser.advance()).expect("the rule is chosen for such a token");
    if is_at_quantifier(parser) {
        return parse_quantified(parser, operator, left, start);
    }

    let right = operand(parser, Precedence::Predicate)?;
    if comparison_operator(parser.peek()).is_some() {
        return Err(unexpected_because(
            parser,
            "the end of the comparison",
            "Put AND between two comparisons, or the first in parentheses.",
        ));
    }

    node(
        parser,
        ExprKind::Comparison {
            operator,
            left,
            right,
        },
        start,
    )
}

/// Parses a quantifier such as ANY or ALL, and its subquery or array, after `value operator`.
fn parse_quantified(
    parser: &mut Parser<'_>,
    operator: ComparisonOperator,
    value: Box<Expr>,
    start: Span,
) -> ExprResult {
    let quantifier = parser.advance();
    let is_all = quantifier.is("ALL");
    if parser.is_at_subquery() {
        let query = subquery(parser)?;
        return node(
            parser,
            ExprKind::Quantified {
                operator,
                is_all,
                value,
                query,
            },
            start,
        );
    }

    // An array supports only `= ANY`, and `<> ALL` as its negation.
    let supported = if is_all {
        ComparisonOperator::NotEqual
    } else {
        ComparisonOperator::Equal
    };
    if operator != supported {
        let name = "ANY or ALL of an array with this operator";
        return Err(unsupported(
            quantifier.place,
            name,
            "Write = ANY or <> ALL, or a subquery: (SELECT * FROM UNNEST(array)).",
        ));
    }

    parser.advance();
    let array = boxed_expression(parser)?;
    parser.expect(")")?;
    let test = call_node(
        parser,
        "= ANY",
        quantifier.place,
        vec![*value, *array],
        start,
    )?;
    negated_if(parser, is_all, test, start)
}

fn parse_is_test(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    parser.advance();
    let is_negated = parser.eat("NOT");
    if parser.eat("NULL") || parser.eat("UNKNOWN") {
        let test = node(parser, ExprKind::IsNull(left), start)?;
        return negated_if(parser, is_negated, test, start);
    }

    // `x IS TRUE` becomes `x IS NOT DISTINCT FROM TRUE`.
    let (right, is_distinct) = if parser.is_any(0, &["TRUE", "FALSE"]) {
        let truth = parser.advance();
        (
            Box::new(implicit_literal(truth.is("TRUE"), truth.place)),
            is_negated,
        )
    } else if parser.eat_all(&["DISTINCT", "FROM"]) {
        (operand(parser, Precedence::Comparison)?, !is_negated)
    } else {
        return Err(parser.expected("NULL, TRUE, FALSE or DISTINCT FROM"));
    };

    let operator = if is_distinct {
        ComparisonOperator::IsDistinctFrom
    } else {
        ComparisonOperator::IsNotDistinctFrom
    };

    node(
        parser,
        ExprKind::Comparison {
            operator,
            left,
            right,
        },
        start,
    )
}

fn predicate(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    let is_negated = parser.eat("NOT");
    let rule = match () {
        () if parser.eat("BETWEEN") => parse_between,
        () if parser.eat("IN") => parse_in,
        () => parse_like,
    };
    let test = rule(parser, value, start)?;
    negated_if(parser, is_negated, test, start)
}

fn parse_between(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    let min = operand(parser, Precedence::Text)?;
    parser.expect("AND")?;
    let max = operand(parser, Precedence::Text)?;
    node(parser, ExprKind::Between { value, min, max }, start)
}

fn parse_in(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    let kind = if parser.is_at_subquery() {
        ExprKind::Quantified {
            operator: ComparisonOperator::Equal,
            is_all: false,
            value,
            query: subquery(parser)?,
        }
    } else {
        ExprKind::In {
            value,
            list: parser.parenthesized(expression)?,
        }
    };
    node(parser, kind, start)
}

fn parse_like(parser: &mut Parser<'_>, value: Box<Expr>, start: Span) -> ExprResult {
    let keyword = parser.advance();
    check_pattern(parser)?;
    let mut arguments = vec![*value, *operand(parser, Precedence::Text)?];
    if !parser.is_end_of_item(1) && parser.eat("ESCAPE") {
        arguments.push(*operand(parser, Precedence::Text)?);
    }
    call_node(
        parser,
        if keyword.is("LIKE") { "LIKE" } else { "ILIKE" },
        keyword.place,
        arguments,
        start,
    )
}

/// Rejects a double-quoted pattern, or `ANY` or `ALL`, after `LIKE`.
fn check_pattern(parser: &Parser<'_>) -> SqlResult<()> {
    let token = parser.peek();
    if token.kind == TokenKind::QuotedName
        && token.text.starts_with('"')
        && token.text.contains('%')
    {
        return Err(unexpected_because(parser, "a pattern", SINGLE_QUOTES_HINT));
    }
    if is_at_quantifier(parser) {
        return Err(unsupported(
            token.place,
            "LIKE with ANY or ALL",
            "Write a LIKE for each pattern, with OR or AND between them.",
        ));
    }
    Ok(())
}
