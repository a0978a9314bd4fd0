//! Expression parsing. Functions are kept small to limit stack use in debug builds.

use std::collections::HashSet;

use super::cursor::{MAX_DEPTH, MAX_NESTING, Parser, too_deep};
use super::sql_type::{is_at_number, optional_literal, sql_type};
use crate::ast::{
    ArithmeticOperator, ComparisonOperator, Expr, ExprKind, Identifier, LogicalOperator, TimeUnit,
};
use crate::error::{Span, SqlResult};
use crate::lexer::{Token, TokenKind};
use crate::name::Name;

type ExprResult = SqlResult<Box<Expr>>;

/// The longest AND or OR chain that stays a left-deep tree, as in ksqlDB.
const MAX_LEFT_DEEP_OPERANDS: usize = 32;

pub(super) fn expression(parser: &mut Parser<'_>) -> SqlResult<Expr> {
    boolean(parser).map(|boxed| *boxed)
}

/// Parses an expression with no top-level comparison or logical operator.
pub(super) fn value_expression(parser: &mut Parser<'_>) -> SqlResult<Expr> {
    value(parser).map(|boxed| *boxed)
}

/// Creates a node whose children are the most recently parsed expressions.
fn node(parser: &mut Parser<'_>, kind: ExprKind, place: Span) -> ExprResult {
    let expr = Box::new(Expr::new(kind, place));
    let first_child = parser.depths.len().saturating_sub(expr.children().len());
    let depth = 1 + parser.depths.drain(first_child..).max().unwrap_or(0);
    parser.depths.push(depth);
    if depth > MAX_DEPTH {
        Err(too_deep(place))
    } else {
        Ok(expr)
    }
}

/// Like `node`, with a span from `start` to the current position.
fn node_since(parser: &mut Parser<'_>, kind: ExprKind, start: Span) -> ExprResult {
    node(parser, kind, parser.since(start))
}

/// An AND or OR operand, with its depth and the span of the preceding operator.
struct Operand {
    expr: Box<Expr>,
    depth: usize,
    operator: Span,
}

fn boolean(parser: &mut Parser<'_>) -> ExprResult {
    parser.enter()?;
    let result = parse_logical(parser);
    parser.leave();
    result
}

fn parse_logical(parser: &mut Parser<'_>) -> ExprResult {
    let first = parse_negation(parser)?;
    if parser.peek().is("AND") || parser.peek().is("OR") {
        parse_and_or_chains(parser, first)
    } else {
        Ok(first)
    }
}

/// Parses the ANDs and ORs after `first`, with AND binding more tightly.
fn parse_and_or_chains(parser: &mut Parser<'_>, first: Box<Expr>) -> ExprResult {
    let operand = |parser: &mut Parser<'_>, expr, operator| Operand {
        expr,
        depth: parser.depths.pop().unwrap_or(1),
        operator,
    };
    let mut alternatives = Vec::new();
    let mut conditions = vec![operand(parser, first, Span::default())];

    loop {
        if !parser.peek().is("AND") {
            let operator = conditions[0].operator;
            let all = build_logical_chain(
                parser,
                LogicalOperator::And,
                std::mem::take(&mut conditions),
            )?;
            alternatives.push(operand(parser, all, operator));
            if !parser.peek().is("OR") {
                return build_logical_chain(parser, LogicalOperator::Or, alternatives);
            }
        }

        let operator = parser.advance().place;
        let next = parse_negation(parser)?;
        conditions.push(operand(parser, next, operator));
    }
}

/// Builds an AND or OR tree. Balancing preserves operand order, so results are unchanged.
fn build_logical_chain(
    parser: &mut Parser<'_>,
    operator: LogicalOperator,
    operands: Vec<Operand>,
) -> ExprResult {
    let is_balanced = operands.len() > MAX_LEFT_DEEP_OPERANDS;
    combine_operands(parser, operator, operands, is_balanced)
}

/// Joins the operands with `operator` into a balanced tree, or else a left-associative one.
fn combine_operands(
    parser: &mut Parser<'_>,
    operator: LogicalOperator,
    mut operands: Vec<Operand>,
    is_balanced: bool,
) -> ExprResult {
    if operands.len() == 1 {
        let only = operands.remove(0);
        parser.depths.push(only.depth);
        return Ok(only.expr);
    }

    let later = operands.split_off(if is_balanced {
        operands.len() / 2
    } else {
        operands.len() - 1
    });
    let place = later[0].operator;
    let left = combine_operands(parser, operator, operands, is_balanced)?;
    let right = combine_operands(parser, operator, later, is_balanced)?;

    node(
        parser,
        ExprKind::Logical {
            operator,
            left,
            right,
        },
        place,
    )
}

fn parse_negation(parser: &mut Parser<'_>) -> ExprResult {
    let mut nots = Vec::new();
    while parser.peek().is("NOT") {
        nots.push(parser.advance().place);
    }
    let operand = value(parser)?;
    let result = parse_predicate(parser, operand)?;
    nots.into_iter().rev().try_fold(result, |inner, start| {
        node_since(parser, ExprKind::Not(inner), start)
    })
}

fn comparison_operator(token: &Token<'_>) -> Option<ComparisonOperator> {
    match token.text {
        "=" => Some(ComparisonOperator::Equal),
        "<>" | "!=" => Some(ComparisonOperator::NotEqual),
        "<" => Some(ComparisonOperator::LessThan),
        "<=" => Some(ComparisonOperator::LessThanOrEqual),
        ">" => Some(ComparisonOperator::GreaterThan),
        ">=" => Some(ComparisonOperator::GreaterThanOrEqual),
        _ => None,
    }
}

fn parse_predicate(parser: &mut Parser<'_>, left: Box<Expr>) -> ExprResult {
    let start = parser.peek().place;
    if let Some(operator) = comparison_operator(parser.peek()) {
        parser.advance();
        return parse_comparison(parser, operator, left, start);
    }
    if parser.eat("IS") {
        return parse_is_predicate(parser, left, start);
    }
    let is_negated = parser.eat("NOT");
    let test = match () {
        () if parser.eat("BETWEEN") => parse_between,
        () if parser.eat("IN") => parse_in_list,
        () if parser.eat("LIKE") => parse_like,
        () if is_negated => return Err(parser.expected("BETWEEN, IN or LIKE")),
        () => return Ok(left),
    };
    let result = test(parser, left, start)?;
    negated_if(parser, is_negated, result, start)
}

fn negated_if(
    parser: &mut Parser<'_>,
    is_negated: bool,
    inner: Box<Expr>,
    start: Span,
) -> ExprResult {
    if is_negated {
        node_since(parser, ExprKind::Not(inner), start)
    } else {
        Ok(inner)
    }
}

fn parse_comparison(
    parser: &mut Parser<'_>,
    operator: ComparisonOperator,
    left: Box<Expr>,
    place: Span,
) -> ExprResult {
    let right = value(parser)?;
    node(
        parser,
        ExprKind::Comparison {
            operator,
            left,
            right,
        },
        place,
    )
}

fn parse_is_predicate(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let is_negated = parser.eat("NOT");
    if parser.eat("NULL") {
        return node_since(
            parser,
            if is_negated {
                ExprKind::IsNotNull(left)
            } else {
                ExprKind::IsNull(left)
            },
            start,
        );
    }
    if !parser.eat_all(&["DISTINCT", "FROM"]) {
        return Err(parser.expected("NULL or DISTINCT FROM"));
    }
    let distinct = parse_comparison(parser, ComparisonOperator::IsDistinctFrom, left, start)?;
    negated_if(parser, is_negated, distinct, start)
}

fn parse_between(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let min = value(parser)?;
    parser.expect("AND")?;
    let max = value(parser)?;
    node_since(
        parser,
        ExprKind::Between {
            value: left,
            min,
            max,
        },
        start,
    )
}

fn parse_in_list(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let list = parser.parenthesized(expression)?;
    node_since(parser, ExprKind::In { value: left, list }, start)
}

fn parse_like(parser: &mut Parser<'_>, left: Box<Expr>, start: Span) -> ExprResult {
    let pattern = value(parser)?;
    let mut escape = None;
    if parser.ahead(1).kind == TokenKind::String && parser.eat("ESCAPE") {
        let place = parser.peek().place;
        let text = parser.string()?;
        escape = text.chars().next();
        if text.encode_utf16().count() != 1 {
            parser.refuse(
                place,
                format!("{place}: Expected single character escape but got: {text}"),
            );
        }
    }

    node_since(
        parser,
        ExprKind::Like {
            value: left,
            pattern,
            escape,
        },
        start,
    )
}

/// How tightly an operator binds; 0 for any other token.
fn precedence(token: &Token<'_>) -> u8 {
    match token.text {
        "*" | "/" | "%" => 3,
        "+" | "-" => 2,
        "||" => 1,
        _ => 0,
    }
}

/// Parses arithmetic and `||` by operator precedence.
fn value(parser: &mut Parser<'_>) -> ExprResult {
    // A stack of left operands and their operators, in increasing precedence.
    let mut waiting: Vec<(Box<Expr>, Token<'_>)> = Vec::new();
    loop {
        let mut operand = parse_signed(parser)?;
        let next_precedence = precedence(parser.peek());
        while let Some((left, operator)) =
            waiting.pop_if(|(_, operator)| precedence(operator) >= next_precedence)
        {
            operand = binary(parser, &operator, left, operand)?;
        }
        if next_precedence == 0 {
            return Ok(operand);
        }
        waiting.push((operand, parser.advance()));
    }
}

fn binary(
    parser: &mut Parser<'_>,
    token: &Token<'_>,
    left: Box<Expr>,
    right: Box<Expr>,
) -> ExprResult {
    let operator = match token.text {
        "+" => ArithmeticOperator::Add,
        "-" => ArithmeticOperator::Subtract,
        "*" => ArithmeticOperator::Multiply,
        "/" => ArithmeticOperator::Divide,
        "%" => ArithmeticOperator::Modulus,
        // The only other binary operator is `||`.
        _ => {
            return node(
                parser,
                ExprKind::Call {
                    name: "CONCAT".into(),
                    arguments: vec![*left, *right],
                },
                token.place,
            );
        }
    };

    node(
        parser,
        ExprKind::Arithmetic {
            operator,
            left,
            right,
        },
        token.place,
    )
}

fn parse_signed(parser: &mut Parser<'_>) -> ExprResult {
    let mut signs = Vec::new();
    // Precedence 2 is `+` or `-`.
    while precedence(parser.peek()) == 2 && !is_at_number(parser) {
        signs.push(parser.advance());
    }
    let start = parser.peek().place;
    let base = parse_primary(parser)?;
    let operand = parse_suffixes(parser, base, start)?;
    signs.iter().rev().try_fold(operand, |value, sign| {
        node_since(
            parser,
            ExprKind::Sign {
                negative: sign.is("-"),
                value,
            },
            sign.place,
        )
    })
}

fn parse_suffixes(parser: &mut Parser<'_>, mut base: Box<Expr>, start: Span) -> ExprResult {
    loop {
        if parser.eat("[") {
            parser.enter()?;
            let index = value(parser)?;
            parser.leave();
            parser.expect("]")?;
            base = node_since(parser, ExprKind::Subscript { base, index }, start)?;
        } else if !parser.ahead(1).is("*") && parser.eat("->") {
            base = parse_dereference(parser, base, start)?;
        } else {
            return parse_time_zone(parser).map(|()| base);
        }
    }
}

fn parse_dereference(parser: &mut Parser<'_>, base: Box<Expr>, start: Span) -> ExprResult {
    let field = parser.identifier()?.name;
    node_since(parser, ExprKind::Dereference { base, field }, start)
}

/// Parses AT TIME ZONE only to reject it, like ksqlDB.
fn parse_time_zone(parser: &mut Parser<'_>) -> SqlResult<()> {
    let start = parser.peek().place;
    if parser.eat_all(&["AT", "TIME", "ZONE"]) {
        parser.string()?;
        parser.refuse(
            parser.since(start),
            "AT TIME ZONE is not yet implemented. Use CONVERT_TZ.",
        );
    }
    Ok(())
}

fn parse_primary(parser: &mut Parser<'_>) -> ExprResult {
    let start = parser.peek().place;
    let rest = match () {
        () if parser.eat("(") => parse_parenthesized,
        () if parser.eat("CASE") => parse_case,
        () if parser.eat("CAST") => parse_cast,
        () if parser.eat_all(&["ARRAY", "["]) => parse_array,
        () if parser.eat_all(&["MAP", "("]) => parse_map,
        () if parser.eat_all(&["STRUCT", "("]) => parse_structure,
        () if parser.ahead(1).is("(") && parser.is_identifier(0) => parse_call,
        () => parse_leaf,
    };
    rest(parser, start)
}

fn parse_parenthesized(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    parser.parentheses += 1;
    let inner = if parser.parentheses > MAX_NESTING {
        Err(too_deep(start))
    } else {
        parse_logical(parser)
    }?;
    parser.parentheses -= 1;
    if parser.eat(")") {
        Ok(inner)
    } else {
        Err(parser.syntax_error(format!("missing ')' at {}", parser.shown_token())))
    }
}

fn parse_leaf(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    if let Some(literal) = optional_literal(parser)? {
        return node_since(parser, ExprKind::Literal(literal), start);
    }
    if !parser.is_identifier(0) {
        return Err(parser.expected_name("an expression"));
    }

    let first = parser.identifier()?;
    let kind = if parser.eat(".") {
        let name = parser.identifier()?.name;
        parser.qualifiers.push(first.clone());
        ExprKind::Column {
            source: Some(first.name),
            name,
        }
    } else if parser
        .lambda_parameters
        .get(&first.name)
        .is_some_and(|lambdas| *lambdas > 0)
    {
        ExprKind::LambdaVariable(first.name)
    } else {
        if parser.peek().kind == TokenKind::String {
            parser.advance();
            parser.refuse(
                parser.since(start),
                format!(
                    "Unknown type: {}. To convert a string, write CAST('...' AS type).",
                    first.name
                ),
            );
        }

        ExprKind::Column {
            source: None,
            name: first.name,
        }
    };

    node_since(parser, kind, start)
}

fn parse_case(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    parser.enter()?;
    let operand = if parser.peek().is("WHEN") {
        None
    } else {
        Some(value(parser)?)
    };
    parser.leave();

    let mut whens = Vec::new();
    while whens.is_empty() || parser.peek().is("WHEN") {
        parser.expect("WHEN")?;
        whens.push(parse_pair(parser, "THEN")?);
    }

    let default = if parser.eat("ELSE") {
        Some(boolean(parser)?)
    } else {
        None
    };
    parser.expect("END")?;

    node_since(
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
    let first = boolean(parser)?;
    parser.expect(separator)?;
    boolean(parser).map(|second| (*first, *second))
}

fn parse_cast(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    parser.expect("(")?;
    let value = boolean(parser)?;
    parser.expect("AS")?;
    let to = sql_type(parser)?;
    parser.expect(")")?;
    node_since(parser, ExprKind::Cast { value, to }, start)
}

fn parse_array(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let items = parser.list_until("]", expression)?;
    node_since(parser, ExprKind::Array(items), start)
}

fn parse_map(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let entries = parser.list_until(")", |parser| parse_pair(parser, ":="))?;
    if let Some(key) = first_repeated(entries.iter().map(|(key, _)| key)) {
        parser.refuse(key.place, format!("Multiple entries with same key: {key}"));
    }
    node_since(parser, ExprKind::Map(entries), start)
}

fn parse_structure(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let fields = parser.list_until(")", |parser| {
        let name = parser.identifier()?.name;
        parser.expect(":=")?;
        boolean(parser).map(|value| (name, *value))
    })?;
    node_since(parser, ExprKind::Struct(fields), start)
}

pub(crate) fn first_repeated<'a, T: Eq + std::hash::Hash + ?Sized>(
    mut items: impl Iterator<Item = &'a T>,
) -> Option<&'a T> {
    let mut seen = HashSet::new();
    items.find(|item| !seen.insert(*item))
}

pub(super) fn time_unit(token: &Token<'_>) -> Option<TimeUnit> {
    let units = [
        TimeUnit::Milliseconds,
        TimeUnit::Seconds,
        TimeUnit::Minutes,
        TimeUnit::Hours,
        TimeUnit::Days,
    ];
    units
        .into_iter()
        .find(|unit| token.is(unit.name()) || token.is(unit.name().trim_end_matches('S')))
}

fn parse_call(parser: &mut Parser<'_>, start: Span) -> ExprResult {
    let name = parser.identifier()?.name;
    // Skip the opening parenthesis.
    parser.advance();

    let mut is_first = true;
    let mut saw_lambda = false;
    let arguments = if parser.eat_all(&["*", ")"]) {
        Vec::new()
    } else {
        parser.list_until(")", |parser| {
            let is_lambda = is_at_lambda(parser);
            if (is_lambda && is_first) || (saw_lambda && !is_lambda) {
                return Err(parser.expected("the lambdas after all other arguments"));
            }
            is_first = false;
            saw_lambda = is_lambda;
            if is_lambda {
                parse_lambda(parser)
            } else {
                parse_argument(parser)
            }
            .map(|boxed| *boxed)
        })?
    };

    node_since(parser, ExprKind::Call { name, arguments }, start)
}

fn parse_argument(parser: &mut Parser<'_>) -> ExprResult {
    // DAY, HOUR, MINUTE and SECOND are not reserved, so here they name columns.
    match time_unit(parser.peek()).filter(|_| !parser.is_identifier(0)) {
        Some(unit) => {
            let place = parser.advance().place;
            node(parser, ExprKind::IntervalUnit(unit), place)
        }
        None => boolean(parser),
    }
}

pub(crate) fn is_at_lambda(parser: &Parser<'_>) -> bool {
    if !parser.peek().is("(") {
        return parser.ahead(1).is("=>");
    }
    let mut last = 1;
    while parser.is_identifier(last) && parser.ahead(last + 1).is(",") {
        last += 2;
    }
    parser.ahead(last + 1).is(")") && parser.ahead(last + 2).is("=>")
}

fn parse_lambda(parser: &mut Parser<'_>) -> ExprResult {
    let start = parser.peek().place;
    let parameters = lambda_parameters(parser)?;
    for parameter in &parameters {
        *parser
            .lambda_parameters
            .entry(parameter.clone())
            .or_default() += 1;
    }
    let body = boolean(parser)?;
    for parameter in &parameters {
        parser
            .lambda_parameters
            .entry(parameter.clone())
            .and_modify(|lambdas| *lambdas -= 1);
    }
    node_since(parser, ExprKind::Lambda { parameters, body }, start)
}

fn lambda_parameters(parser: &mut Parser<'_>) -> SqlResult<Vec<Name>> {
    let start = parser.peek().place;
    let identifiers = if parser.peek().is("(") {
        parser.parenthesized(Parser::identifier)?
    } else {
        vec![parser.identifier()?]
    };
    let names: Vec<_> = identifiers
        .into_iter()
        .map(|Identifier { name, .. }| name)
        .collect();
    if first_repeated(names.iter()).is_some() {
        parser.refuse(
            parser.since(start),
            format!("Lambda arguments have duplicates: [{}]", names.join(", ")),
        );
    }
    parser.expect("=>")?;
    Ok(names)
}
