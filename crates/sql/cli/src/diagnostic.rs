//! Formats a statement error, with a marker under the offending text.

use ottla_cli::output::printable;
use ottla_sql_language::lexer::tokens;
use ottla_sql_language::{Span, SqlError, mask_secrets};
use ottla_sql_topics::without_links;
use ottla_wire::common::errors::truncate;
use unicode_width::UnicodeWidthStr;

/// The number of characters shown on each side of the error position in a long line.
const CONTEXT_CHARS: usize = 40;

/// Parses the position from a ksqlDB-style message: `line 1:8` or `Line: 1, Col: 8`.
pub(crate) fn parse_error_span(message: &str, statement: &str) -> Option<Span> {
    let after = message
        .split_once("Line: ")
        .or_else(|| message.split_once("line "))?
        .1;
    let (line, after) = after
        .split_once(", Col: ")
        .filter(|(line, _)| line.len() < 9)
        .or_else(|| after.split_once(':'))?;
    let column = after
        .split(|character: char| !character.is_ascii_digit())
        .next()?;
    word_span_at(statement, line.parse().ok()?, column.parse().ok()?)
}

pub(crate) fn word_span_at(statement: &str, line: u32, column: u32) -> Option<Span> {
    tokens(statement)
        .map(|token| token.place)
        .find(|place| (place.line, place.column) == (line, column))
}

/// Returns the message, and below it the line of `statement` with a marker under the error.
pub(crate) fn format_error(error: &SqlError, statement: &str) -> String {
    let message = without_links(error.message.trim_end());
    // Masking would shift the positions, so a statement with secrets gets no excerpt.
    match error
        .place
        .filter(|_| mask_secrets(statement) == statement)
        .and_then(|place| excerpt(statement, place))
    {
        // The excerpt replaces the copy of the statement in ksqlDB's message.
        Some(excerpt) => {
            let (before, _, after) = split_around_statement(&message);
            format!("{}{after}\n{excerpt}\n", before.trim_end())
        }
        None => format!("{message}\n"),
    }
}

/// Adds a line to the part of a message that [`format_error`] always prints.
pub(crate) fn add_line(error: &mut SqlError, line: &str) {
    let (before, repetition, after) = split_around_statement(error.message.trim_end());
    error.message = if after.is_empty() {
        format!("{before}\n{line}{repetition}")
    } else {
        format!("{before}{repetition}{after}\n{line}")
    };
}

/// Splits a message around the statement that ksqlDB echoes in it. In a syntax error the echo is
/// one line, which an explanation may follow. Otherwise it runs to the end.
fn split_around_statement(message: &str) -> (&str, &str, &str) {
    let (before, rest) = message.split_at(message.find("\nStatement: ").unwrap_or(message.len()));
    let is_of_syntax = before
        .lines()
        .next()
        .is_some_and(|first| first.ends_with("Syntax Error"));
    let end = rest
        .match_indices('\n')
        .nth(1)
        .filter(|_| is_of_syntax)
        .map_or(rest.len(), |(end, _)| end);
    (before, &rest[..end], &rest[end..])
}

/// Returns the line of `statement` where `place` begins, shortened, with carets under `place`.
fn excerpt(statement: &str, place: Span) -> Option<String> {
    let (before, rest) = statement.split_at_checked(place.start as usize)?;
    let before = before.rsplit('\n').next()?;
    let rest = rest.lines().next().unwrap_or_default();
    let (blamed, after) =
        rest.split_at_checked((place.end.saturating_sub(place.start) as usize).min(rest.len()))?;
    let cut_end = |text: &str| truncate(text, CONTEXT_CHARS).into_owned();
    let cut_before = before.char_indices().nth_back(CONTEXT_CHARS).map_or_else(
        || before.to_owned(),
        |(start, _)| format!("…{}", &before[start..]),
    );
    let [before, blamed, after] = [cut_before, cut_end(blamed), cut_end(after)]
        .map(|text| printable(&text.replace('\t', " ")));
    Some(format!(
        "  {before}{blamed}{after}\n  {}{}",
        " ".repeat(before.width()),
        "^".repeat(blamed.width().max(1))
    ))
}
