//! Parses `GROUP BY`, expanding `ROLLUP`, `CUBE` and `GROUPING SETS` into key sets.

use super::errors::invalid;
use super::expression::expression;
use crate::error::SqlResult;
use crate::parser::Parser;
use crate::standard::ast::{Expr, ExprKind, GroupBy};

/// The limit on grouping sets, since every row is aggregated once per set.
const MAX_SETS: usize = 256;

/// A grouping set, as indexes into the keys.
type Set = Vec<usize>;

pub(super) fn group_by(parser: &mut Parser<'_>) -> SqlResult<GroupBy> {
    if !parser.eat("GROUP") {
        return Ok(GroupBy::None);
    }

    parser.expect("BY")?;
    let starts_with_all = parser.peek().is("ALL");
    let first = parser.position;
    let mut keys = Vec::new();
    let elements = parser.list(|parser| element(parser, &mut keys))?;
    let is_only_all = starts_with_all && parser.position == first + 1;
    if is_only_all {
        return Ok(GroupBy::All);
    }

    let is_plain = elements.iter().all(|sets| sets.len() == 1);
    let sets = match () {
        () if is_plain && parser.eat_all(&["WITH", "ROLLUP"]) => {
            rollup(parser, &elements.concat())?
        }
        () if is_plain && parser.eat_all(&["WITH", "CUBE"]) => cube(parser, elements.concat())?,
        () if is_plain => return Ok(GroupBy::Keys(keys)),
        () => cross_product(parser, elements)?,
    };
    Ok(GroupBy::Sets { keys, sets })
}

fn element(parser: &mut Parser<'_>, keys: &mut Vec<Expr>) -> SqlResult<Vec<Set>> {
    if !parser.eat_all(&["GROUPING", "SETS"]) {
        return simple_element(parser, keys);
    }
    Ok(parser
        .parenthesized(|parser| simple_element(parser, keys))?
        .concat())
}

fn simple_element(parser: &mut Parser<'_>, keys: &mut Vec<Expr>) -> SqlResult<Vec<Set>> {
    let is_rollup = parser.is_at(0, &["ROLLUP", "("]);
    if !is_rollup && !parser.is_at(0, &["CUBE", "("]) {
        return Ok(vec![set(parser, keys)?]);
    }
    parser.advance();
    let parts = parser.parenthesized(|parser| set(parser, keys))?;
    if is_rollup {
        rollup(parser, &parts)
    } else {
        cube(parser, parts)
    }
}

/// Parses `a`, `(a, b)` or `()`, appending the expressions to `keys`.
fn set(parser: &mut Parser<'_>, keys: &mut Vec<Expr>) -> SqlResult<Set> {
    let first = keys.len();
    if !parser.eat_all(&["(", ")"]) {
        keys.extend(values_of(expression(parser)?));
    }
    Ok((first..keys.len()).collect())
}

pub(super) fn values_of(key: Expr) -> Vec<Expr> {
    if let ExprKind::Row(values) = key.kind {
        values
    } else {
        vec![key]
    }
}

fn rollup(parser: &Parser<'_>, parts: &[Set]) -> SqlResult<Vec<Set>> {
    check_count(parser, parts.len() + 1)?;
    Ok((0..=parts.len())
        .rev()
        .map(|length| parts[..length].concat())
        .collect())
}

fn cube(parser: &Parser<'_>, parts: Vec<Set>) -> SqlResult<Vec<Set>> {
    cross_product(
        parser,
        parts
            .into_iter()
            .map(|part| vec![part, Set::new()])
            .collect(),
    )
}

/// Returns every combination of one set from each element, each concatenated into one set.
fn cross_product(parser: &Parser<'_>, elements: Vec<Vec<Set>>) -> SqlResult<Vec<Set>> {
    let mut sets = vec![Set::new()];
    for choices in elements {
        check_count(parser, sets.len() * choices.len())?;
        if let [only] = &choices[..] {
            sets.iter_mut().for_each(|set| set.extend(only));
        } else {
            sets = sets
                .iter()
                .flat_map(|set| {
                    choices
                        .iter()
                        .map(move |choice| [&set[..], &choice[..]].concat())
                })
                .collect();
        }
    }
    Ok(sets)
}

fn check_count(parser: &Parser<'_>, count: usize) -> SqlResult<()> {
    if count <= MAX_SETS {
        return Ok(());
    }
    let problem = format!(
        "GROUP BY can have at most {MAX_SETS} grouping sets. List those that you need in GROUPING \
         SETS."
    );
    Err(invalid(parser.tokens[parser.position - 1].place, &problem))
}
