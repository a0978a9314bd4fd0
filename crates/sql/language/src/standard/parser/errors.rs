//! Syntax errors of ad-hoc queries: what was expected, what was found, and the likely cause.

use crate::error::{Span, SqlError};
use crate::lexer::{Token, TokenKind, describe_confusable};
use crate::name::quoted;
use crate::parser::{MAX_DEPTH, Parser, edit_distance};

// What the parser expected, where the likely cause of the error depends on that.
pub(super) const EXPRESSION: &str = "an expression";
pub(super) const RELATION: &str = "a topic or a query in parentheses";
pub(super) const CLAUSE_OR_END: &str = "the next clause or the end of the query";
pub(super) const CLAUSE_OR_BRACKET: &str = "the next clause or ')'";

pub(super) const SINGLE_QUOTES_HINT: &str =
    "Double quotes enclose a name. Write a text in single quotes.";
const USE_RANK_HINT: &str = "Write QUALIFY RANK() OVER (ORDER BY ...) <= n.";
const SAMPLING_HINT: &str = "Write WHERE RANDOM() < 0.1, or LIMIT.";
const USE_LIKE_HINT: &str = "Write LIKE, or ~ with a regular expression.";
const OMIT_HINT: &str = "Leave it out.";
const FRAME_EXCLUDE_HINT: &str = "Use two frames, one before the row and one after it.";

/// Unsupported syntax from other databases: (tokens, feature name, suggested alternative).
///
/// Consulted only after a parse error, so these words remain valid identifiers.
const UNSUPPORTED: &[(&[&str], &str, &str)] = &[
    (&["WITH", "TIES"], "WITH TIES", USE_RANK_HINT),
    (
        &["IGNORE", "NULLS"],
        "IGNORE NULLS",
        "Remove the rows with NULL in a subquery first.",
    ),
    (
        &["RESPECT", "NULLS"],
        "RESPECT NULLS",
        "Leave it out, because it is the default.",
    ),
    (
        &["EXCLUDE", "CURRENT"],
        "EXCLUDE in a frame",
        FRAME_EXCLUDE_HINT,
    ),
    (
        &["EXCLUDE", "GROUP"],
        "EXCLUDE in a frame",
        FRAME_EXCLUDE_HINT,
    ),
    (
        &["EXCLUDE", "TIES"],
        "EXCLUDE in a frame",
        FRAME_EXCLUDE_HINT,
    ),
    (&["EXCLUDE", "NO"], "EXCLUDE in a frame", OMIT_HINT),
    (&["SIMILAR", "TO"], "SIMILAR TO", USE_LIKE_HINT),
    (&["NOT", "SIMILAR"], "SIMILAR TO", USE_LIKE_HINT),
    (&["REGEXP"], "REGEXP", USE_LIKE_HINT),
    (&["NOT", "REGEXP"], "REGEXP", USE_LIKE_HINT),
    (&["RLIKE"], "RLIKE", USE_LIKE_HINT),
    (&["GLOB"], "GLOB", USE_LIKE_HINT),
    (
        &["COLLATE"],
        "COLLATE",
        "To ignore case, compare or sort by LOWER(text).",
    ),
    (
        &["FOR", "UPDATE"],
        "FOR UPDATE",
        "Remove the locking clause: queries take no locks.",
    ),
    (
        &["FOR", "SHARE"],
        "FOR SHARE",
        "Remove the locking clause: queries take no locks.",
    ),
    (
        &["INTO"],
        "SELECT INTO",
        "To store a result, write CREATE STREAM name AS SELECT.",
    ),
    (&["TABLESAMPLE"], "TABLESAMPLE", SAMPLING_HINT),
    (&["USING", "SAMPLE"], "USING SAMPLE", SAMPLING_HINT),
    (
        &["PIVOT", "("],
        "PIVOT",
        "Write an aggregate with FILTER (WHERE ...) for each column.",
    ),
    (
        &["UNPIVOT", "("],
        "UNPIVOT",
        "Write a query for each column, with UNION ALL between them.",
    ),
    (
        &["UNION", "BY"],
        "UNION BY NAME",
        "Select the columns in the same order on both sides.",
    ),
    (
        &["UNION", "ALL", "BY"],
        "UNION BY NAME",
        "Select the columns in the same order on both sides.",
    ),
    (&["MINUS", "SELECT"], "MINUS", "Write EXCEPT."),
    (
        &["CROSS", "APPLY"],
        "CROSS APPLY",
        "Write CROSS JOIN UNNEST(list).",
    ),
    (
        &["LATERAL", "VIEW"],
        "LATERAL VIEW",
        "Write CROSS JOIN UNNEST(list).",
    ),
    (
        &["BETWEEN", "SYMMETRIC"],
        "BETWEEN SYMMETRIC",
        "Write BETWEEN LEAST(a, b) AND GREATEST(a, b).",
    ),
    (
        &["*", "REPLACE"],
        "* REPLACE",
        "Write * EXCLUDE (column), and then the new value.",
    ),
    (
        &["*", "RENAME"],
        "* RENAME",
        "Write * EXCLUDE (column), and then column AS name.",
    ),
    (&["ISNULL"], "ISNULL", "Write IS NULL."),
    (&["NOTNULL"], "NOTNULL", "Write IS NOT NULL."),
    (&["SEPARATOR"], "SEPARATOR", "Write STRING_AGG(text, ', ')."),
    (
        &["<=", ">"],
        "The operator <=>",
        "Write IS NOT DISTINCT FROM.",
    ),
    (
        &["&", "&"],
        "The operator &&",
        "Write AND, or for two arrays CARDINALITY(ARRAY_INTERSECT(a, b)) > 0.",
    ),
    (
        &["@", ">"],
        "The operator @>",
        "Write value = ANY(array) for each value.",
    ),
    (&["*", "*"], "The operator **", "Write POWER(a, b)."),
    (
        &["/", "/"],
        "The operator //",
        "Write FLOOR(a / b), or -- before a comment.",
    ),
    (
        &["{"],
        "A value in braces",
        "Write STRUCT(name := value) or MAP(key := value).",
    ),
    (&["?"], "A parameter", "Write the value itself."),
];

#[rustfmt::skip]
const SUGGESTED_KEYWORDS: &[&str] = &[
    "SELECT", "FROM", "WHERE", "GROUP", "ORDER", "HAVING", "LIMIT", "OFFSET", "JOIN", "INNER", "OUTER", "LEFT", "RIGHT", "FULL", "CROSS",
    "NATURAL", "USING", "UNION", "INTERSECT", "EXCEPT", "DISTINCT", "BETWEEN", "LIKE", "ILIKE", "AND", "NOT", "NULL", "NULLS", "WHEN", "THEN",
    "ELSE", "END", "DESC", "ASC", "OVER", "PARTITION", "FILTER", "WINDOW", "QUALIFY", "WITH", "WITHIN", "VALUES", "EMIT", "CHANGES",
    "TUMBLING", "HOPPING", "SESSION", "PRECEDING", "FOLLOWING", "EXCLUDE", "FETCH", "FIRST", "LAST",
];

pub(crate) fn unexpected(parser: &Parser<'_>, what: &str) -> SqlError {
    let cause = confusable_char_hint(parser).or_else(|| unclosed_quote(parser));
    if cause.is_none()
        && let Some(error) = other_dialect_error(parser)
    {
        return error;
    }
    let cause = cause
        .or_else(|| misspelling(parser))
        .or_else(|| unpaired_bracket(parser))
        .or_else(|| misplaced_token(parser, what));
    unexpected_because(parser, what, &cause.unwrap_or_default())
}

/// Like `unexpected`, with an explicit cause.
pub(super) fn unexpected_because(parser: &Parser<'_>, what: &str, cause: &str) -> SqlError {
    let token = parser.peek();
    let found = match token.kind {
        _ if parser.is_at_end() => "the end of the query".to_owned(),
        TokenKind::Unterminated => "an unterminated token".to_owned(),
        TokenKind::Unknown
            if !token.text.starts_with(|character: char| {
                character.is_ascii_graphic() || character.is_alphanumeric()
            }) =>
        {
            token
                .text
                .chars()
                .map(|character| format!("U+{:04X}", u32::from(character)))
                .collect()
        }
        TokenKind::String => format!("the text {}", parser.shown_token().replace("''", "'")),
        _ => parser.shown_token(),
    };

    let found = found.replace(char::is_control, " ");
    let message = format!(
        "Syntax error at {}: expected {what}, found {found}. {cause}",
        line_and_column(token.place)
    );
    SqlError::new(message.trim_end()).at(token.place)
}

pub(super) fn unsupported(place: Span, name: &str, suggested_fix: &str) -> SqlError {
    invalid(place, &format!("{name} is not supported. {suggested_fix}"))
}

/// Returns the error for a construct that parses but is invalid.
pub(super) fn invalid(place: Span, problem: &str) -> SqlError {
    SqlError::new(format!(
        "{}: {}",
        line_and_column(place),
        problem.replace(char::is_control, " ")
    ))
    .at(place)
}

pub(super) fn too_deep(place: Span) -> SqlError {
    let levels = "each join, each UNION and each operator in a + b + c adds a level";
    invalid(
        place,
        &format!(
            "Statement is too large to parse. A query may have {MAX_DEPTH} levels, and {levels}."
        ),
    )
}

fn line_and_column(place: Span) -> String {
    format!("line {}:{}", place.line, place.column)
}

fn confusable_char_hint(parser: &Parser<'_>) -> Option<String> {
    // Look ahead: a confusable character can break a preceding keyword, such as GROUP BY.
    parser.tokens[parser.position..]
        .iter()
        .take(3)
        .find_map(|token| {
            let (what, suggested_fix) = describe_confusable(token)?;
            Some(format!(
                "The character at {} is {what}. {suggested_fix}",
                line_and_column(token.place)
            ))
        })
}

fn unclosed_quote(parser: &Parser<'_>) -> Option<String> {
    let last = parser
        .tokens
        .last()
        .filter(|last| last.kind == TokenKind::Unterminated)?;
    let place = line_and_column(last.place);
    Some(match &last.text[..1] {
        "/" => format!("The comment at {place} has no closing */."),
        quote => {
            format!("The quote {quote} at {place} is not closed, or an earlier quote is missing.")
        }
    })
}

/// Returns the error for a phrase of `UNSUPPORTED` that starts at, spans or ends just before the
/// current token.
fn other_dialect_error(parser: &Parser<'_>) -> Option<SqlError> {
    UNSUPPORTED.iter().find_map(|(texts, name, suggested_fix)| {
        // The first words may already have been consumed as identifiers.
        let first = parser.position.saturating_sub(texts.len());
        let mut candidates = parser.tokens[first..]
            .windows(texts.len())
            .take(parser.position - first + 1);
        let found = candidates.find(|tokens| {
            tokens
                .iter()
                .zip(*texts)
                .all(|(token, text)| token.text.eq_ignore_ascii_case(text))
        })?;
        Some(unsupported(
            found[0].place.through(found[found.len() - 1].place),
            name,
            suggested_fix,
        ))
    })
}

/// Suggests the keyword that was meant by the alias just parsed, or else by the current token.
fn misspelling(parser: &Parser<'_>) -> Option<String> {
    let alias = parser
        .standard
        .bare_alias
        .filter(|alias| alias + 1 == parser.position)
        .map(|alias| &parser.tokens[alias]);
    if let Some(word) = alias.filter(|alias| alias.is("ORDER") || alias.is("PARTITION")) {
        return Some(format!(
            "Did you mean {} BY?",
            word.text.to_ascii_uppercase()
        ));
    }
    alias.into_iter().chain([parser.peek()]).find_map(|token| {
        Some(format!(
            "Did you mean {} instead of '{}'?",
            similar_keyword(token)?,
            token.text
        ))
    })
}

/// Returns a keyword within one edit or transposition of the token.
fn similar_keyword(token: &Token<'_>) -> Option<&'static str> {
    if token.kind != TokenKind::Word
        || !(3..=12).contains(&token.text.len())
        || SUGGESTED_KEYWORDS.iter().any(|keyword| token.is(keyword))
    {
        return None;
    }

    let word = token.text.to_ascii_uppercase();
    let is_swapped = |keyword: &str| {
        (1..word.len()).any(|index| {
            let mut letters = word.clone().into_bytes();
            letters.swap(index - 1, index);
            letters == keyword.as_bytes()
        })
    };

    let without_space = [("GROUPBY", "GROUP BY"), ("ORDERBY", "ORDER BY")]
        .into_iter()
        .find(|(joined, _)| *joined == word);
    without_space.map(|(_, words)| words).or_else(|| {
        SUGGESTED_KEYWORDS
            .iter()
            .copied()
            .find(|known| edit_distance(known, &word) == 1 || is_swapped(known))
    })
}

/// Returns a hint about an unclosed bracket before the current token, or a stray closing one at it.
fn unpaired_bracket(parser: &Parser<'_>) -> Option<String> {
    let is_unpaired = |position: usize| parser.standard.partners[position].is_none();
    let opening = (0..parser.position).rev().find(|position| {
        matches!(parser.tokens[*position].text, "(" | "[") && is_unpaired(*position)
    });
    match opening.map(|position| &parser.tokens[position]) {
        Some(bracket) => Some(format!(
            "The '{}' at {} is not closed.",
            bracket.text,
            line_and_column(bracket.place)
        )),
        None => (parser.is_any(0, &[")", "]"]) && is_unpaired(parser.position))
            .then(|| "No bracket is open here.".to_owned()),
    }
}

/// Returns a hint on why the next token is not `what`, the expected syntax.
fn misplaced_token(parser: &Parser<'_>, what: &str) -> Option<String> {
    let token = parser.peek();
    let previous = parser.tokens[..parser.position].last()?;
    let follows = |texts: &[&str]| texts.iter().any(|text| previous.is(text));
    let is_clause = parser.is_clause(0)
        || parser.is_any(
            0,
            &[
                "FROM", "JOIN", "WHERE", "HAVING", "WINDOW", "QUALIFY", "LIMIT",
            ],
        );

    let cause = match token.kind {
        _ if follows(&[";"]) => "Give one query at a time.",
        TokenKind::QuotedName
            if token.text.starts_with('"')
                && follows(&["DATE", "TIME", "TIMESTAMP", "INTERVAL"]) =>
        {
            SINGLE_QUOTES_HINT
        }
        TokenKind::String if follows(&["AS", ".", "->"]) => {
            "Single quotes enclose a text. Write a name without quotes, or in backquotes."
        }
        TokenKind::Unknown if token.text.starts_with(char::is_alphabetic) => {
            "Put names with special characters in backquotes."
        }
        TokenKind::Word if token.is("SELECT") && what == EXPRESSION => {
            "A subquery needs parentheses of its own."
        }
        TokenKind::Word if token.is("EMIT") => {
            "Only the outermost query can have EMIT, before its LIMIT."
        }
        TokenKind::Word if is_clause && matches!(what, CLAUSE_OR_END | CLAUSE_OR_BRACKET) => {
            "The order is SELECT, FROM, JOIN, WHERE, GROUP BY, HAVING, WINDOW, QUALIFY, ORDER BY, \
             LIMIT. WINDOW TUMBLING, HOPPING or SESSION comes before WHERE."
        }
        TokenKind::Word if is_meant_as_name(parser, what) => {
            return Some(format!(
                "To use the word as a name, write {}.",
                quoted(&token.text.to_ascii_uppercase())
            ));
        }
        _ => return None,
    };

    Some(cause.to_owned())
}

/// Returns whether the next token is a reserved word apparently used as an identifier.
fn is_meant_as_name(parser: &Parser<'_>, what: &str) -> bool {
    let is_name_expected = matches!(what, EXPRESSION | RELATION);
    let is_operator = parser.ahead(1).kind == TokenKind::Symbol && !parser.ahead(1).is("(");
    is_name_expected
        && !parser.is_name(0)
        && (is_operator
            || parser.is_end_of_item(1)
            || parser.is_any(1, &["AS", "IS", "IN", "LIKE"]))
}
