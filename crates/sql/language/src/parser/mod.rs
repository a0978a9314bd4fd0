//! The recursive descent parser for ksqlDB's grammar.

mod cursor;
mod expression;
mod query;
mod sql_type;
mod statement;

pub use cursor::{Grammar, MAX_DEPTH, MAX_STATEMENT_BYTES, NoTypes, TypeRegistry};
pub(crate) use cursor::{MAX_NESTING, Parser, too_long_error, undefined_variable};
pub(crate) use expression::{first_repeated, is_at_lambda};
pub(crate) use query::{parse_window, parse_within};
pub(crate) use sql_type::{integer, is_at_number, optional_literal, sql_type};
pub(crate) use statement::edit_distance;

use crate::ast::{Expr, Statement};
use crate::error::{Span, SqlResult};
use crate::schema::LogicalSchema;
use crate::types::SqlType;

pub(crate) const START_SPAN: Span = Span {
    start: 0,
    end: 0,
    line: 1,
    column: 1,
};

/// Parses one statement, including shell-only and test-only ones. The semicolon is optional.
pub fn parse_statement(text: &str, types: &dyn TypeRegistry) -> SqlResult<Statement> {
    parse_at(text, START_SPAN, types, Grammar::Script)
}

/// Parses one statement that starts at position `origin` in a script.
pub(crate) fn parse_at(
    text: &str,
    origin: Span,
    types: &dyn TypeRegistry,
    grammar: Grammar,
) -> SqlResult<Statement> {
    let mut parser = Parser::new(text, origin, types)?;
    let statement = statement::whole_statement(&mut parser, grammar)?;
    parser.finish(statement)
}

/// Checks one statement's syntax, skipping checks that depend on earlier statements.
pub(crate) fn check_syntax_at(text: &str, origin: Span, grammar: Grammar) -> SqlResult<()> {
    let mut parser = Parser::new(text, origin, &NoTypes)?;
    statement::whole_statement(&mut parser, grammar)?;
    parser.expect_end()
}

pub fn parse_expression(text: &str) -> SqlResult<Expr> {
    let mut parser = Parser::new(text, START_SPAN, &NoTypes)?;
    let expression = expression::expression(&mut parser)?;
    parser.finish(expression)
}

pub fn parse_type(text: &str, types: &dyn TypeRegistry) -> SqlResult<SqlType> {
    let mut parser = Parser::new(text, START_SPAN, types)?;
    let sql_type = sql_type(&mut parser)?;
    parser.finish(sql_type)
}

/// Parses a column list without parentheses, such as `ID INT KEY, NAME STRING`.
pub fn parse_schema(text: &str, types: &dyn TypeRegistry) -> SqlResult<LogicalSchema> {
    let mut parser = Parser::new(text, START_SPAN, types)?;
    let elements = if parser.is_at_end() {
        Vec::new()
    } else {
        parser.list(statement::table_element)?
    };
    parser.finish(elements.iter().map(|element| element.to_column()).collect())
}
