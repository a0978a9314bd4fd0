//! Token-level analysis of column use. In doubt, a column counts as used whole and without a cast.

use std::collections::BTreeSet;

use ottla_sql_formats::UsedFields;
use ottla_sql_language::lexer::{KEYWORDS, Token, TokenKind, tokens};

pub(crate) struct ColumnUsage {
    pub(crate) interest: UsedFields,
    /// The names that are used at least once outside a cast.
    pub(crate) uncast: BTreeSet<String>,
}

fn is_name(token: &Token<'_>) -> bool {
    matches!(token.kind, TokenKind::Word | TokenKind::QuotedName)
}

fn is_path_separator(token: &Token<'_>) -> bool {
    token.is(".") || token.is("->")
}

fn is_keyword(token: &Token<'_>) -> bool {
    KEYWORDS.iter().any(|word| token.is(word))
}

/// Returns the identifiers in `text`, uppercased.
pub(crate) fn names_in(text: &str) -> BTreeSet<String> {
    tokens(text)
        .filter(is_name)
        .map(|token| token.unquoted().to_uppercase())
        .collect()
}

impl ColumnUsage {
    /// `names` holds the uppercased column and field names that the query references.
    pub(crate) fn analyze(text: &str, mut names: BTreeSet<String>) -> ColumnUsage {
        let words: Vec<Token<'_>> = tokens(text).filter(|token| !token.is_trivia()).collect();

        // In `a.*`, `a` may be a struct rather than a table.
        let starred = words
            .windows(3)
            .filter(|three| is_name(&three[0]) && three[1].is(".") && three[2].is("*"));
        names.extend(starred.map(|three| three[0].unquoted().to_uppercase()));

        let mut opened = BTreeSet::new();
        let mut whole = BTreeSet::new();
        let mut uncast = BTreeSet::new();
        for (index, word) in words.iter().enumerate().filter(|(_, word)| is_name(word)) {
            let name = word.unquoted().to_uppercase();
            let before = &words[..index];
            let after = &words[index + 1..];
            let is_alias = before
                .last()
                .is_some_and(|last| last.is("AS") || last.is(")"));
            if !is_cast(before, after) && !is_alias && names.contains(&name) {
                uncast.insert(name.clone());
            }

            match after {
                [step, field, ..] if is_path_separator(step) && is_name(field) => {
                    opened.insert(name)
                }
                _ => whole.insert(name),
            };
        }

        names.extend(excluded_names(&words));

        // A NATURAL join may use any column, so treat it like `*`.
        let has_star = words.iter().any(|word| word.is("NATURAL"));
        let takes_unnamed = has_star || words.windows(3).any(takes_unnamed_columns);
        opened.retain(|name| !takes_unnamed && !whole.contains(name));

        ColumnUsage {
            interest: UsedFields {
                names,
                opened,
                has_star,
            },
            uncast,
        }
    }
}

/// Returns the names after `* EXCLUDE`. The query does not use those columns, but they must exist.
fn excluded_names(words: &[Token<'_>]) -> Vec<String> {
    let is_start = |index: &usize| {
        words[index - 2].is("*")
            && (words[index - 1].is("EXCLUDE") || words[index - 1].is("EXCEPT"))
    };
    let list = |index: usize| {
        words[index..]
            .iter()
            .take_while(|word| is_name(word) && !word.is("FROM") || word.is("(") || word.is(","))
    };
    (2..words.len())
        .filter(is_start)
        .flat_map(list)
        .filter(|word| is_name(word))
        .map(|word| word.unquoted().to_uppercase())
        .collect()
}

/// Whether the name between these tokens is the whole operand of a cast.
fn is_cast(mut before: &[Token<'_>], after: &[Token<'_>]) -> bool {
    while let [rest @ .., base, step] = before
        && is_name(base)
        && is_path_separator(step)
    {
        before = rest;
    }
    match (before, after) {
        ([.., call, opening], [next, ..]) if opening.is("(") && next.is("AS") => {
            call.is("CAST") || call.is("TRY_CAST")
        }
        (_, [next, ..]) => next.text.starts_with(':'),
        _ => false,
    }
}

/// Returns whether three tokens may contain a `*` projection or start a column alias list.
fn takes_unnamed_columns(words: &[Token<'_>]) -> bool {
    let [first, second, third] = words else {
        return false;
    };
    let is_star = second.is("*")
        && (is_path_separator(first)
            || third.is(",")
            || third.is(")")
            || third.is("EXCLUDE")
            || is_keyword(third));
    let is_alias = third.is("(")
        && is_name(second)
        && (first.is("AS") || first.kind != TokenKind::Symbol && !is_keyword(first));
    let is_projection = is_star && !first.is("(");
    is_projection || is_alias && (first.is("AS") || !is_keyword(second))
}
