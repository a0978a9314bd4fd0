//! The recursive descent parser of ad-hoc queries. It shares the ksqlDB grammar's lexer and cursor.
//!
//! It uses lookahead and never backtracks. Functions are small to limit stack use in debug builds.

mod call;
mod errors;
mod expression;
mod grouping;
mod over;
mod primary;
mod query;
mod relation;
mod select;
mod state;
mod types;
mod words;

pub(crate) use self::errors::unexpected;
pub(crate) use self::state::State;
pub(crate) use self::types::named_type;
use super::ast::Query;
use crate::error::SqlResult;
use crate::lexer::tokens;
use crate::parser::{Parser, TypeRegistry};

pub fn is_query(text: &str) -> bool {
    tokens(text)
        .find(|token| !token.is_trivia())
        .is_some_and(|first| {
            ["SELECT", "WITH", "VALUES", "("]
                .iter()
                .any(|word| first.is(word))
        })
}

/// Parses one query, with or without its semicolon.
///
/// Expressions, joins and set operations may nest up to [`MAX_DEPTH`](crate::MAX_DEPTH) levels. A
/// subquery counts as two levels.
pub fn parse_query(text: &str, types: &dyn TypeRegistry) -> SqlResult<Query> {
    let mut parser = Parser::for_query(text, types)?;
    let query = query::query(&mut parser, true)?;
    let what = if parser.eat(";") {
        "nothing after ';'"
    } else {
        errors::CLAUSE_OR_END
    };
    if !parser.is_at_end() {
        return Err(parser.expected(what));
    }
    parser.finish(*query)
}
