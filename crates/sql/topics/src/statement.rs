//! Inspects and normalizes a statement's text before planning.

use ottla_sql_language::ast::Statement;
use ottla_sql_language::lexer::{Token, TokenKind, tokens};
use ottla_sql_language::standard::{is_query, parse_query};
use ottla_sql_language::{Name, NoTypes, SqlType, TypeRegistry, parse_statement, quoted};

/// Returns whether this is a query without EMIT, which has the grammar of standard SQL.
pub fn is_ad_hoc(statement: &str) -> bool {
    let words: Vec<Token<'_>> = tokens(statement).filter(|token| !token.is_trivia()).collect();
    is_query(statement) && !words.windows(2).any(|pair| pair[0].is("EMIT") && (pair[1].is("CHANGES") || pair[1].is("FINAL")))
}

/// Returns the byte ranges of possible topic names after `FROM`, `JOIN` or `DESCRIBE`.
pub fn source_words(statement: &str) -> Vec<std::ops::Range<usize>> {
    let words: Vec<_> = tokens(statement).filter(|token| !token.is_trivia()).collect();
    let names_source = |index: &usize| {
        ["FROM", "JOIN", "DESCRIBE"].iter().any(|word| words[index - 1].is(word))
            && !index.checked_sub(2).is_some_and(|before| words[before].is("DISTINCT"))
    };
    let range = |index: usize| {
        let start = words[index].place.start as usize;
        let length = statement[start..].bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte)).count();
        let length = statement[start..start + length].find("--").unwrap_or(length);
        start..start + if words[index].kind == TokenKind::QuotedName { words[index].text.len() } else { length }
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
            let name = if word.starts_with(['`', '"']) { word.to_owned() } else { quoted(word) }.replace('.', "_");
            statement.replace_range(range, &name);
        }
    }
    statement
}

pub fn ensure_semicolon(statement: &str) -> String {
    let end = tokens(statement).filter(|token| !token.is_trivia() && !token.is(";")).last();
    format!("{};", &statement[..end.map_or(0, |token| token.place.end as usize)])
}

/// Normalizes a statement for direct execution. Ad-hoc queries need no topic quoting.
pub fn normalize_for_direct(statement: &str) -> String {
    if is_ad_hoc(statement) { ensure_semicolon(statement) } else { with_quoted_topics(&ensure_semicolon(statement)) }
}

/// Accepts any type name, because an earlier statement may create it.
pub struct AnyType;

impl TypeRegistry for AnyType {
    fn resolve(&self, _: &str) -> Option<SqlType> {
        Some(SqlType::String)
    }
}

/// Returns the sources of a query or a `DESCRIBE`.
pub fn sources_in(statement: &str) -> Option<Vec<Name>> {
    if is_ad_hoc(statement) {
        return Some(parse_query(&ensure_semicolon(statement), &AnyType).ok()?.tables().into_iter().map(|table| table.name).collect());
    }
    match parse_statement(&normalize_for_direct(statement), &NoTypes).ok()? {
        Statement::Query(query) => {
            let relations = std::iter::once(&query.from).chain(query.joins.iter().map(|join| &join.relation));
            Some(relations.map(|relation| relation.source.name.clone()).collect())
        }
        Statement::Describe { name, .. } => Some(vec![name.name]),
        _ => None,
    }
}
