//! Splits a script into SQL statements and one-line shell commands.

use anyhow::Context;
use ottla_sql_language::lexer::{TokenKind, tokens};
use ottla_wire::common::text::Encoding;

/// The shell commands and their help texts.
pub(crate) const COMMANDS: [(&str, &str); 10] = [
    ("HELP", "Print this list"),
    (
        "EXIT",
        "Leave the shell, as Ctrl-D does; QUIT does the same",
    ),
    ("CLEAR", "Clear the screen"),
    (
        "HISTORY",
        "Print the statements of this and earlier sessions",
    ),
    ("VERSION", "Print the version of the shell"),
    ("SERVER", "Print where statements go"),
    (
        "OUTPUT",
        "With TABLE, TABULAR, JSON or CSV: choose the form of results",
    ),
    (
        "SPOOL",
        "With a file: copy results to it; with OFF: stop that",
    ),
    ("RUN SCRIPT", "With a file: run its statements"),
    (
        "SET CLI",
        "With WRAP ON, WRAP OFF or COLUMN-WIDTH n: shape the rows of TABULAR",
    ),
];

#[derive(Debug, PartialEq)]
pub(crate) enum Step<'a> {
    /// One of [`COMMANDS`], and the rest of its line without quotes.
    Command(&'static str, String),
    /// A SQL statement. The last one in a script may omit its semicolon.
    Statement { text: &'a str, is_terminated: bool },
}

pub(crate) fn read(path: &str, encoding: Encoding) -> anyhow::Result<String> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {path}"))?;
    let text = encoding.decode(&bytes).with_context(|| path.to_owned())?;
    Ok(text.into_owned())
}

/// Returns the steps, each with the number of its first line.
pub(crate) fn split_steps(script: &str) -> Vec<(usize, Step<'_>)> {
    let mut steps = Vec::new();
    let mut rest = script;
    let mut line = 1;
    while let Some(first) = tokens(rest).find(|token| !token.is_trivia() && !token.is(";")) {
        let (skipped, from) = rest.split_at(first.place.start as usize);
        line += skipped.matches('\n').count();

        let (length, step) = parse_command(from).unwrap_or_else(|| {
            let end = tokens(from)
                .find(|token| token.is(";"))
                .map(|token| token.place.end as usize);
            let length = end.unwrap_or(from.len());
            (
                length,
                Step::Statement {
                    text: &from[..length],
                    is_terminated: end.is_some(),
                },
            )
        });
        steps.push((line, step));
        line += from[..length].matches('\n').count();
        rest = &from[length..];
    }

    steps
}

/// Parses a shell command at the start of `text`. Returns its length, which ends at a semicolon or
/// at the end of the line, and the step.
fn parse_command(text: &str) -> Option<(usize, Step<'_>)> {
    let name = COMMANDS
        .iter()
        .map(|(name, _)| *name)
        .chain(["QUIT"])
        .find(|name| {
            let mut words = tokens(text).filter(|token| !token.is_trivia());
            name.split(' ')
                .all(|word| words.next().is_some_and(|token| token.is(word)))
        })?;

    // The operand begins after the last word of the name.
    let start = tokens(text)
        .filter(|token| !token.is_trivia())
        .nth(name.matches(' ').count())?
        .place
        .end as usize;
    let line = text[start..].lines().next().unwrap_or_default();
    let end = tokens(line)
        .find(|token| token.is(";"))
        .map_or(line.len(), |token| token.place.start as usize);
    let operand = line[..end].trim();
    let quoted = tokens(operand)
        .next()
        .filter(|token| token.kind == TokenKind::String);
    Some((
        start + end,
        Step::Command(
            name,
            quoted.map_or_else(|| operand.to_owned(), |token| token.unquoted()),
        ),
    ))
}

/// Returns whether the input is complete, so no continuation line is needed.
pub(crate) fn is_complete(text: &str) -> bool {
    !matches!(
        split_steps(text).last(),
        Some((
            _,
            Step::Statement {
                is_terminated: false,
                ..
            }
        ))
    )
}

pub(crate) fn begins_with(statement: &str, words: &[&str]) -> bool {
    let mut own = tokens(statement).filter(|token| !token.is_trivia());
    words
        .iter()
        .all(|word| own.next().is_some_and(|token| token.is(word)))
}
