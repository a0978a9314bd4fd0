//! `OVER`, its frames, and the `WINDOW` clause that names them.
//!
//! Windows are defined after their uses, so each `SELECT` first locates the definitions, and
//! reparses one at every reference.

use super::errors::{invalid, unexpected_because};
use super::expression::{Precedence, expression, operand};
use super::query::order_by;
use crate::error::SqlResult;
use crate::lexer::{Token, TokenKind};
use crate::name::Name;
use crate::parser::{MAX_STATEMENT_BYTES, Parser};
use crate::standard::ast::{Expr, Frame, FrameBound, FrameUnit, Over};

const FRAME_UNITS: [(&str, FrameUnit); 3] = [
    ("ROWS", FrameUnit::Rows),
    ("RANGE", FrameUnit::Range),
    ("GROUPS", FrameUnit::Groups),
];

fn name_of(token: &Token<'_>) -> Name {
    if token.kind == TokenKind::Word {
        token.text.to_ascii_uppercase().into()
    } else {
        token.unquoted().into()
    }
}

/// Scans ahead to record the positions of the current `SELECT`'s named windows.
pub(super) fn find_windows(parser: &mut Parser<'_>) {
    let is_next_select = |distance: usize| {
        distance > 0
            && parser.ahead(distance).is("SELECT")
            && !parser.is_any(distance - 1, &[".", "->", "AS"])
    };
    let own = parser
        .outside_brackets(0)
        .take_while(|distance| !is_next_select(*distance));
    // A definition is `WINDOW name AS (` or `, name AS (`. Record the position of its `(`.
    let definitions = own.filter(|distance| {
        parser.is_any(*distance, &["WINDOW", ","]) && parser.is_at(distance + 2, &["AS", "("])
    });
    parser.standard.windows = definitions
        .map(|distance| {
            (
                name_of(parser.ahead(distance + 1)),
                parser.position + distance + 3,
            )
        })
        .collect();
}

/// Checks the `WINDOW` clause, and returns whether there is one.
pub(super) fn window_clause(parser: &mut Parser<'_>) -> SqlResult<bool> {
    if !parser.ahead(2).is("AS") || !parser.eat("WINDOW") {
        return Ok(false);
    }

    parser.list(|parser| {
        let name = parser.identifier()?;
        parser.expect("AS")?;

        let is_redefined_later = parser
            .standard
            .windows
            .get(&name.name)
            .is_some_and(|last| *last > parser.position);
        if is_redefined_later {
            return Err(invalid(
                name.place,
                &format!(
                    "WINDOW defines {} twice. Give each window a name of its own.",
                    name.name
                ),
            ));
        }

        parse_definition(parser).map(drop)
    })?;

    Ok(true)
}

pub(super) fn parse_over(parser: &mut Parser<'_>) -> SqlResult<Box<Over>> {
    if parser.peek().is("(") {
        parse_definition(parser)
    } else {
        named_window(parser)
    }
}

/// Consumes a window's name, and returns a copy of that window by parsing its definition again.
fn named_window(parser: &mut Parser<'_>) -> SqlResult<Box<Over>> {
    let Some(&opening) = parser.standard.windows.get(&name_of(parser.peek())) else {
        return Err(unexpected_because(
            parser,
            "a window",
            "Write its definition in parentheses, or name it with WINDOW name AS (...).",
        ));
    };

    let place = parser.advance().place;
    let next = parser.position;
    if parser.standard.partners[opening].is_some_and(|closing| (opening..=closing).contains(&next))
    {
        return Err(invalid(
            place,
            "A window definition cannot reference itself.",
        ));
    }

    parser.position = opening;
    let over = parse_definition(parser)?;
    let copied = parser.since(parser.tokens[opening].place);
    parser.position = next;
    parser.standard.copied_bytes += (copied.end - copied.start) as usize;

    if parser.standard.copied_bytes > MAX_STATEMENT_BYTES {
        let size =
            format!("With its windows written out, it has more than {MAX_STATEMENT_BYTES} bytes.");
        return Err(invalid(
            place,
            &format!("Statement is too large to parse. {size}"),
        ));
    }

    Ok(over)
}

fn parse_definition(parser: &mut Parser<'_>) -> SqlResult<Box<Over>> {
    parser.descend()?;
    parser.expect("(")?;

    let is_known = parser.is_name(0)
        && parser
            .standard
            .windows
            .contains_key(&name_of(parser.peek()));
    let has_base = is_known || (parser.is_name(0) && parser.ahead(1).is(")"));
    let mut over = if has_base {
        named_window(parser)?
    } else {
        Box::new(Over {
            partition_by: Vec::new(),
            order_by: Vec::new(),
            frame: None,
        })
    };

    if has_base {
        check_window_inheritance(parser, &over)?;
    }

    if parser.eat("PARTITION") {
        parser.expect("BY")?;
        over.partition_by = parser.list(expression)?;
    }

    over.order_by.extend(order_by(parser)?);
    if let Some((_, unit)) = FRAME_UNITS.into_iter().find(|(word, _)| parser.eat(word)) {
        parse_frame(parser, unit, &mut over)?;
    }

    if !parser.eat(")") {
        return Err(parser.expected("PARTITION BY, ORDER BY, a frame or ')', in this order"));
    }

    parser.leave();
    Ok(over)
}

/// Checks that a window definition extends its base window without overriding it.
fn check_window_inheritance(parser: &Parser<'_>, base: &Over) -> SqlResult<()> {
    let cause = match () {
        () if parser.peek().is("PARTITION") => {
            "A window takes its PARTITION BY from the window that it extends."
        }
        () if parser.peek().is("ORDER") && !base.order_by.is_empty() => {
            "The window that this one extends has an ORDER BY already."
        }
        () if !parser.peek().is(")") && base.frame.is_some() => {
            "A window that has a frame cannot be extended."
        }
        () => return Ok(()),
    };
    Err(unexpected_because(parser, "')'", cause))
}

fn parse_frame(parser: &mut Parser<'_>, unit: FrameUnit, over: &mut Over) -> SqlResult<()> {
    let first = parser.peek().place;
    let has_end = parser.eat("BETWEEN");
    let start = parse_bound(parser)?;
    let end = if has_end {
        parser.expect("AND").and_then(|()| parse_bound(parser))?
    } else {
        FrameBound::CurrentRow
    };

    if matches!(start, FrameBound::UnboundedFollowing)
        || matches!(end, FrameBound::UnboundedPreceding)
        || bound_order(&start) > bound_order(&end)
    {
        return Err(invalid(
            parser.since(first),
            "The frame ends before it starts. Write BETWEEN, the earlier bound, AND and the later \
             one.",
        ));
    }

    over.frame = Some(Frame { unit, start, end });
    Ok(())
}

fn bound_order(bound: &FrameBound<Expr>) -> u8 {
    match bound {
        FrameBound::UnboundedPreceding | FrameBound::Preceding(_) => 0,
        FrameBound::CurrentRow => 1,
        FrameBound::Following(_) | FrameBound::UnboundedFollowing => 2,
    }
}

fn parse_bound(parser: &mut Parser<'_>) -> SqlResult<FrameBound<Expr>> {
    if parser.eat_all(&["CURRENT", "ROW"]) {
        return Ok(FrameBound::CurrentRow);
    }
    let distance = (!parser.eat("UNBOUNDED"))
        .then(|| operand(parser, Precedence::Text))
        .transpose()?;
    match () {
        () if parser.eat("PRECEDING") => Ok(distance
            .map_or(FrameBound::UnboundedPreceding, |distance| {
                FrameBound::Preceding(*distance)
            })),
        () if parser.eat("FOLLOWING") => Ok(distance
            .map_or(FrameBound::UnboundedFollowing, |distance| {
                FrameBound::Following(*distance)
            })),
        () => Err(parser.expected("PRECEDING or FOLLOWING")),
    }
}
