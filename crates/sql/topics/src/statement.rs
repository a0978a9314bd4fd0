//! Inspects and normalizes a statement's text before planning.

use ottla_sql_functions::{FunctionKind, function};
use ottla_sql_language::ast::{self, Statement};
use ottla_sql_language::lexer::{Token, TokenKind, tokens};
use ottla_sql_language::standard::{Query, is_query, parse_query};
use ottla_sql_language::{
    Name, NoTypes, SqlResult, SqlType, TypeRegistry, parse_statement, quoted,
};

/// Returns whether this is a query without EMIT, which ends by itself.
pub fn is_ad_hoc(statement: &str) -> bool {
    let words: Vec<Token<'_>> = tokens(statement)
        .filter(|token| !token.is_trivia())
        .collect();
    is_query(statement)
        && !words
            .windows(2)
            .any(|pair| pair[0].is("EMIT") && (pair[1].is("CHANGES") || pair[1].is("FINAL")))
}

/// Splits off a leading EXPLAIN. Returns whether there is one, and the query at its old position.
pub(crate) fn split_explain(statement: &str) -> (bool, String) {
    let mut query = statement.to_owned();
    let word = tokens(statement)
        .find(|token| !token.is_trivia())
        .filter(|token| token.is("EXPLAIN"));
    if let Some(word) = &word {
        query.replace_range(
            word.place.start as usize..word.place.end as usize,
            &" ".repeat(word.text.len()),
        );
    }
    (word.is_some(), query)
}

/// Returns whether this is a query or the EXPLAIN of one.
pub fn has_query(statement: &str) -> bool {
    is_query(&split_explain(statement).1)
}

/// Returns the uppercased words that precede a parenthesis, which include all called functions.
pub(crate) fn called_names(statement: &str) -> Vec<String> {
    let words: Vec<Token<'_>> = tokens(statement)
        .filter(|token| !token.is_trivia())
        .collect();
    words
        .windows(2)
        .filter(|pair| pair[1].is("("))
        .map(|pair| pair[0].unquoted().to_uppercase())
        .collect()
}

/// Returns whether a statement has the grammar of standard SQL: any query or its EXPLAIN, except
/// one with EMIT that aggregates or joins sources, which needs the streaming engine's state.
pub fn is_standard(statement: &str) -> bool {
    let (_, query) = split_explain(statement);
    let words: Vec<Token<'_>> = tokens(&query).filter(|token| !token.is_trivia()).collect();
    let is_at = |index: usize, word: &str| words.get(index).is_some_and(|token| token.is(word));
    let needs_state = |at: usize| {
        let joins_source = is_at(at, "JOIN") && !is_at(at + 1, "LATERAL") && !is_at(at + 2, "(");
        joins_source
            || is_at(at, "GROUP") && is_at(at + 1, "BY")
            || is_at(at, "EMIT") && is_at(at + 1, "FINAL")
    };
    let is_aggregate = |name: &String| {
        function(name).is_some_and(|function| function.kind == FunctionKind::Aggregate)
    };
    is_ad_hoc(&query)
        || is_query(&query)
            && !(0..words.len()).any(needs_state)
            && !called_names(&query).iter().any(is_aggregate)
}

/// Parses the query of a statement for which [`is_standard`] holds.
pub fn parse_standard(statement: &str, types: &dyn TypeRegistry) -> SqlResult<Query> {
    parse_query(&split_explain(statement).1, types)
}

/// Returns whether the standard engine runs a statement. It cannot follow a table, whose changelog
/// has updates and deletions.
pub(crate) fn uses_standard_engine(statement: &str, is_table: impl Fn(&Name) -> bool) -> bool {
    is_standard(statement)
        && (is_ad_hoc(&split_explain(statement).1)
            || !sources_in(statement)
                .unwrap_or_default()
                .iter()
                .any(is_table))
}

/// Returns the query, also of an EXPLAIN, if it has the form of ksqlDB's pull queries and filters.
pub fn as_ksql_filter(statement: &str) -> Option<ast::Query> {
    let Statement::Query(query) =
        parse_statement(&ensure_semicolon(&split_explain(statement).1), &NoTypes).ok()?
    else {
        return None;
    };
    let standard = ottla_sql_standard::function_names();
    let is_syntax = |name: &str| matches!(name, "CAST" | "STRUCT" | "MAP");
    let is_foreign = |name: &String| {
        function(name).map_or_else(
            || standard.contains(name) && !is_syntax(name),
            |own| own.kind == FunctionKind::Aggregate,
        )
    };
    (query.joins.is_empty()
        && query.group_by.is_empty()
        && !called_names(statement).iter().any(is_foreign))
    .then_some(*query)
}

/// Returns the byte ranges of possible topic names after `FROM`, `JOIN` or `DESCRIBE`.
pub fn source_words(statement: &str) -> Vec<std::ops::Range<usize>> {
    let words: Vec<_> = tokens(statement)
        .filter(|token| !token.is_trivia())
        .collect();
    // The FROM of `IS DISTINCT FROM` is not followed by a source.
    let names_source = |index: &usize| {
        ["FROM", "JOIN", "DESCRIBE"]
            .iter()
            .any(|word| words[index - 1].is(word))
            && !index
                .checked_sub(2)
                .is_some_and(|before| words[before].is("DISTINCT"))
    };

    let range = |index: usize| {
        let start = words[index].place.start as usize;
        let length = statement[start..]
            .bytes()
            .take_while(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte))
            .count();
        // `--` starts a comment.
        let length = statement[start..start + length]
            .find("--")
            .unwrap_or(length);
        start
            ..start
                + if words[index].kind == TokenKind::QuotedName {
                    words[index].text.len()
                } else {
                    length
                }
    };

    (1..words.len()).filter(names_source).map(range).collect()
}

/// Quotes topic names with dots or hyphens for ksqlDB's grammar. Source names cannot have dots, so
/// they become underscores, which is safe because Kafka treats the two as colliding.
pub fn with_quoted_topics(statement: &str) -> String {
    let mut statement = statement.to_owned();
    for range in source_words(&statement).into_iter().rev() {
        let word = &statement[range.clone()];
        if word.contains(['.', '-']) {
            let name = if word.starts_with(['`', '"']) {
                word.to_owned()
            } else {
                quoted(word)
            }
            .replace('.', "_");
            statement.replace_range(range, &name);
        }
    }
    statement
}

pub fn ensure_semicolon(statement: &str) -> String {
    let end = tokens(statement)
        .filter(|token| !token.is_trivia() && !token.is(";"))
        .last();
    format!(
        "{};",
        &statement[..end.map_or(0, |token| token.place.end as usize)]
    )
}

/// Normalizes a statement for direct execution. Standard SQL needs no topic quoting.
pub fn normalize_for_direct(statement: &str) -> String {
    if is_standard(statement) {
        ensure_semicolon(statement)
    } else {
        with_quoted_topics(&ensure_semicolon(statement))
    }
}

/// Accepts any type name, because an earlier statement may create it.
pub struct AnyType;

impl TypeRegistry for AnyType {
    fn resolve(&self, _: &str) -> Option<SqlType> {
        Some(SqlType::String)
    }
}

/// Returns the sources of a query, its `EXPLAIN` or a `DESCRIBE`.
pub fn sources_in(statement: &str) -> Option<Vec<Name>> {
    if is_standard(statement) {
        return Some(
            parse_standard(&ensure_semicolon(statement), &AnyType)
                .ok()?
                .tables()
                .into_iter()
                .map(|table| table.name)
                .collect(),
        );
    }

    match parse_statement(&normalize_for_direct(&split_explain(statement).1), &NoTypes).ok()? {
        Statement::Query(query) => {
            let relations =
                std::iter::once(&query.from).chain(query.joins.iter().map(|join| &join.relation));
            Some(
                relations
                    .map(|relation| relation.source.name.clone())
                    .collect(),
            )
        }
        Statement::Describe { name, .. } => Some(vec![name.name]),
        _ => None,
    }
}
