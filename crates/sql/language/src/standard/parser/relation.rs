//! `FROM`: topics, subqueries, functions and joins.

use super::errors::{RELATION, invalid, unsupported};
use super::expression::expression;
use super::query::subquery;
use super::words::{DUCKDB_JOIN_WORDS, JOIN_WORDS};
use crate::ast::Identifier;
use crate::error::{Span, SqlResult};
use crate::lexer::TokenKind;
use crate::parser::{Parser, parse_within};
use crate::standard::ast::{Alias, Join, JoinCondition, JoinKind, Relation};

pub(super) fn from_clause(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    let siblings = parser.begin_subtree();
    let mut left = joined_tables(parser)?;
    while parser.peek().is(",") {
        let start = parser.advance().place;
        let is_lateral = parser.peek().is("LATERAL");
        let right = joined_tables(parser)?;
        left = comma_join(parser, left, right, is_lateral, start)?;
    }
    parser.end_subtree(siblings);
    Ok(left)
}

/// Reads `a, b JOIN LATERAL c` as `(a, b) JOIN LATERAL c`, so that `c` can use `a`.
fn comma_join(
    parser: &mut Parser<'_>,
    left: Relation,
    right: Relation,
    is_lateral: bool,
    start: Span,
) -> SqlResult<Relation> {
    match (is_lateral || has_lateral(&right), right) {
        (true, Relation::Join(mut join))
            if matches!(join.kind, JoinKind::Inner | JoinKind::Left)
                && !matches!(join.condition, JoinCondition::Natural) =>
        {
            join.left = comma_join(parser, left, join.left, is_lateral, start)?;
            finish_join(parser, join)
        }
        (_, right) => finish_join(
            parser,
            unconditional_join(JoinKind::Inner, left, right, start),
        ),
    }
}

fn has_lateral(relation: &Relation) -> bool {
    match relation {
        Relation::Join(join) => has_lateral(&join.left) || has_lateral(&join.right),
        other => matches!(
            other,
            Relation::Derived {
                is_lateral: true,
                ..
            }
        ),
    }
}

fn unconditional_join(kind: JoinKind, left: Relation, right: Relation, start: Span) -> Box<Join> {
    Box::new(Join {
        kind,
        left,
        right,
        within: None,
        condition: JoinCondition::None,
        place: start,
    })
}

fn joined_tables(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    joins(parser, false)
}

/// Like `joined_tables`. `awaits_condition` is true if an enclosing join still needs its ON.
fn joins(parser: &mut Parser<'_>, awaits_condition: bool) -> SqlResult<Relation> {
    parser.descend()?;
    let siblings = parser.begin_subtree();
    let mut left = table(parser)?;
    while is_at_join(parser) {
        left = join(parser, left, awaits_condition)?;
    }
    parser.end_subtree(siblings);
    parser.leave();
    Ok(left)
}

fn is_at_join(parser: &Parser<'_>) -> bool {
    parser.is_any(0, &JOIN_WORDS)
        || parser.is_any(0, &["CROSS", "NATURAL"])
        || parser.is_any(0, &DUCKDB_JOIN_WORDS)
}

/// Parses one join onto `left`. `awaits_condition` says that an enclosing join still needs its
/// `ON`.
fn join(parser: &mut Parser<'_>, left: Relation, awaits_condition: bool) -> SqlResult<Relation> {
    let start = parser.peek().place;
    let is_natural = parser.peek().is("NATURAL");
    let is_cross = parser.peek().is("CROSS");
    let kind = join_kind(parser)?;
    // Joins nest until their ON clause: `a JOIN b JOIN c ON x ON y` joins b and c first.
    let right = if is_natural || is_cross {
        single_table(parser)
    } else {
        joins(parser, true)
    }?;
    let mut join = unconditional_join(kind, left, right, start);
    // ksqlDB and MySQL treat a CROSS JOIN with a condition as an inner join.
    let has_condition = !is_cross || (!awaits_condition && parser.is_any(0, &["ON", "WITHIN"]));
    if is_natural {
        join.condition = JoinCondition::Natural;
    } else if has_condition {
        condition(parser, &mut join)?;
    }
    finish_join(parser, join)
}

fn finish_join(parser: &mut Parser<'_>, mut join: Box<Join>) -> SqlResult<Relation> {
    join.place = parser.since(join.place);
    parser.grow(join.place).map(|()| Relation::Join(join))
}

fn single_table(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    parser.descend()?;
    let table = table(parser);
    parser.leave();
    table
}

fn join_kind(parser: &mut Parser<'_>) -> SqlResult<JoinKind> {
    if parser.eat("CROSS") {
        return parser.expect("JOIN").map(|()| JoinKind::Inner);
    }

    parser.eat("NATURAL");
    let kind = match () {
        () if parser.eat("LEFT") => JoinKind::Left,
        () if parser.eat("RIGHT") => JoinKind::Right,
        () if parser.eat("FULL") || parser.peek().is("OUTER") => JoinKind::Full,
        () => JoinKind::Inner,
    };
    parser.eat(if kind == JoinKind::Inner {
        "INNER"
    } else {
        "OUTER"
    });

    if let Some(name) = DUCKDB_JOIN_WORDS
        .into_iter()
        .find(|name| parser.peek().is(name))
    {
        let suggested_fix = match name {
            "SEMI" => "Write WHERE EXISTS (SELECT ...).",
            "ANTI" => "Write WHERE NOT EXISTS (SELECT ...).",
            _ => "Write an ordinary join, and choose the rows with ROW_NUMBER() OVER (...).",
        };
        return Err(unsupported(
            parser.peek().place,
            &format!("{name} JOIN"),
            suggested_fix,
        ));
    }

    parser.expect("JOIN").map(|()| kind)
}

fn condition(parser: &mut Parser<'_>, join: &mut Join) -> SqlResult<()> {
    if parser.eat("WITHIN") {
        join.within = Some(parse_within(parser)?);
    }
    join.condition = match () {
        () if parser.eat("ON") => JoinCondition::On(expression(parser)?),
        () if parser.eat("USING") => {
            JoinCondition::Using(parser.parenthesized(Parser::identifier)?)
        }
        () => {
            return Err(parser
                .expected("ON or USING, which every join but CROSS JOIN and NATURAL JOIN needs"));
        }
    };
    Ok(())
}

fn table(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    let rest = match () {
        () if parser.is_at_subquery() || parser.is_at(0, &["LATERAL", "("]) => parse_derived_table,
        () if parser.peek().is("(") => parenthesized,
        () if parser.is_name(0) && parser.ahead(1).is("(") => function,
        () if parser.is_name(1) && parser.ahead(2).is("(") && parser.eat("LATERAL") => function,
        () => parse_named_table,
    };
    rest(parser)
}

fn parse_derived_table(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    let start = parser.peek().place;
    let is_lateral = parser.eat("LATERAL");
    let query = subquery(parser)?;
    let place = parser.since(start);
    Ok(Relation::Derived {
        is_lateral,
        query,
        alias: alias(parser)?,
        place,
    })
}

fn parenthesized(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    parser.advance();
    let inner = parser.grouped(joined_tables)?;
    if !parser.eat(")") {
        return Err(parser.expected("a join or ')'"));
    }
    match parser.alias()? {
        Some(alias) => Err(unsupported(
            alias.place,
            "An alias of tables in parentheses",
            "Write (SELECT ... FROM ...) AS name.",
        )),
        None => Ok(inner),
    }
}

fn function(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    let Identifier { name, place } = parser.identifier()?;
    parser.advance();
    let arguments = parser.list_until(")", expression)?;
    let has_ordinality = parser.eat_all(&["WITH", "ORDINALITY"]);
    let name = Identifier {
        name: name.to_ascii_uppercase().into(),
        place,
    };
    Ok(Relation::Function {
        name,
        arguments,
        has_ordinality,
        alias: alias(parser)?,
    })
}

fn parse_named_table(parser: &mut Parser<'_>) -> SqlResult<Relation> {
    let name = topic(parser)?;
    let dotted = name.name.contains('.').then(|| name.name.clone());
    Ok(Relation::Named {
        name: dots_to_underscores(name),
        dotted,
        alias: alias(parser)?,
    })
}

/// Parses a topic name, which the lexer may have split into several tokens.
fn topic(parser: &mut Parser<'_>) -> SqlResult<Identifier> {
    let first = *parser.peek();
    match first.kind {
        TokenKind::QuotedName | TokenKind::Variable => return parser.identifier(),
        TokenKind::String if first.text.len() > 2 => {
            return Ok(Identifier {
                name: first.unquoted().into(),
                place: parser.advance().place,
            });
        }
        _ => {}
    }

    let text = parser.text;
    let rest = &text[first.place.start as usize..];
    let is_in_name = |(index, byte): &(usize, u8)| {
        (byte.is_ascii_alphanumeric() || b"._-".contains(byte)) && !rest[*index..].starts_with("--")
    };
    let typed = &rest[..rest.bytes().enumerate().take_while(is_in_name).count()];
    let end = first.place.start as usize + typed.len();
    let token_count = parser.tokens[parser.position..]
        .iter()
        .take_while(|token| token.place.end as usize <= end)
        .count();
    let keeps_case = typed.contains(['.', '-']);
    let is_keyword = first.kind == TokenKind::Word && !keeps_case && !parser.is_name(0);
    // The name must end exactly where a token ends.
    if token_count == 0 || is_keyword || parser.ahead(token_count - 1).place.end as usize != end {
        return Err(parser.expected(RELATION));
    }

    parser.position += token_count;
    let place = parser.since(first.place);
    if typed.ends_with('.')
        && parser.peek().kind == TokenKind::QuotedName
        && parser.peek().place.start == place.end
    {
        return Err(invalid(
            place.through(parser.peek().place),
            "Put the quotes around the whole name of the topic.",
        ));
    }

    Ok(Identifier {
        name: if keeps_case {
            typed.into()
        } else {
            typed.to_ascii_uppercase().into()
        },
        place,
    })
}

/// Source names cannot contain dots. Underscores are safe: Kafka treats the two as colliding.
pub(super) fn dots_to_underscores(Identifier { name, place }: Identifier) -> Identifier {
    Identifier {
        name: name.replace('.', "_").into(),
        place,
    }
}

fn alias(parser: &mut Parser<'_>) -> SqlResult<Option<Alias>> {
    if parser.is_any(0, &["PIVOT", "UNPIVOT"]) && parser.ahead(1).is("(") {
        return Ok(None);
    }
    parser
        .alias()?
        .map(|name| {
            Ok(Alias {
                name,
                columns: column_names(parser)?,
            })
        })
        .transpose()
}

/// Parses the optional column alias list after a table name.
pub(super) fn column_names(parser: &mut Parser<'_>) -> SqlResult<Vec<Identifier>> {
    if parser.peek().is("(") {
        parser.parenthesized(Parser::identifier)
    } else {
        Ok(Vec::new())
    }
}
