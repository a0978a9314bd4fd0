//! What the words of a statement tell before it is parsed.

use ottla_sql_language::lexer::{Token, TokenKind, tokens};
use ottla_sql_language::quoted;
use ottla_sql_language::standard::is_query;

/// Returns whether this is a query without EMIT, which has the grammar of standard SQL.
pub fn is_ad_hoc(statement: &str) -> bool {
    let words: Vec<Token<'_>> = tokens(statement).filter(|token| !token.is_trivia()).collect();
    is_query(statement) && !words.windows(2).any(|pair| pair[0].is("EMIT") && (pair[1].is("CHANGES") || pair[1].is("FINAL")))
}

/// Returns the words that follow `FROM`, `JOIN` or `DESCRIBE`, as far as a topic's name could go.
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

/// Makes a name of each topic with dots or hyphens, for ksqlDB's grammar. A source cannot have a dot in
/// its name, so it gets an underscore, which Kafka does not tell apart from a dot either.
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
