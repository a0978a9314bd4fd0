//! Parser state for ad-hoc queries: extra operators, bracket matching and tree depth.

use std::collections::{HashMap, HashSet};

use super::errors::too_deep;
use crate::error::{Span, SqlResult};
use crate::lexer::{Token, TokenKind};
use crate::name::Name;
use crate::parser::{MAX_DEPTH, MAX_NESTING, Parser, START_SPAN, TypeRegistry};

/// The operators that ksqlDB's lexer does not read as one token, longest first.
const OPERATORS: [&str; 8] = ["!~*", "->>", "!~", "~*", "::", "==", "~", "^"];

#[derive(Default)]
pub(crate) struct State {
    /// For each bracket, the position of the matching one.
    pub(super) partners: Vec<Option<usize>>,
    /// The first component of each dotted path, in upper case.
    pub(super) qualifiers: HashSet<String>,
    /// The height of the current subtree so far.
    height: usize,
    /// The named windows of the current `SELECT`, with the positions of their definitions.
    pub(super) windows: HashMap<Name, usize>,
    /// The total size of the named windows that have been inlined.
    pub(super) copied_bytes: usize,
    /// The position of the last alias without `AS`, which may be a misspelt keyword.
    pub(super) bare_alias: Option<usize>,
}

impl<'a> Parser<'a> {
    pub(super) fn for_query(text: &'a str, types: &'a dyn TypeRegistry) -> SqlResult<Self> {
        let mut parser = Self::new(text, START_SPAN, types)?;
        parser.is_standard = true;
        parser.tokens = merge_operator_tokens(text, &parser.tokens);
        parser.standard.partners = match_brackets(&parser.tokens);
        let qualifiers = parser
            .tokens
            .windows(3)
            .filter(|tokens| !tokens[0].is(".") && tokens[2].is("."));
        parser.standard.qualifiers = qualifiers
            .map(|tokens| tokens[1].unquoted().to_ascii_uppercase())
            .collect();
        Ok(parser)
    }

    /// Returns whether these keywords or symbols begin at `distance`.
    pub(super) fn is_at(&self, distance: usize, texts: &[&str]) -> bool {
        texts
            .iter()
            .enumerate()
            .all(|(index, text)| self.ahead(distance + index).is(text))
    }

    pub(super) fn is_any(&self, distance: usize, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.ahead(distance).is(text))
    }

    pub(super) fn is_past_end(&self, distance: usize) -> bool {
        self.position + distance >= self.tokens.len()
    }

    /// Returns the lookahead distance after a token, or after the bracket pair that it opens.
    pub(super) fn after(&self, distance: usize) -> usize {
        if !self.is_any(distance, &["(", "["]) {
            return distance + 1;
        }
        self.standard.partners[self.position + distance].unwrap_or(self.tokens.len()) + 1
            - self.position
    }

    /// Iterates over lookahead distances from `first` at the current bracket level.
    pub(super) fn outside_brackets(&self, first: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(first), |distance| Some(self.after(*distance))).take_while(
            |distance| !self.is_past_end(*distance) && !self.is_any(*distance, &[")", "]"]),
        )
    }

    /// Increases the recursion depth. Must be paired with `leave`.
    pub(super) fn descend(&mut self) -> SqlResult<()> {
        self.enter().map_err(|_| too_deep(self.peek().place))
    }

    /// Parses grouping parentheses, which have their own depth limit and undo one `descend`.
    pub(super) fn grouped<T>(&mut self, inner: fn(&mut Self) -> SqlResult<T>) -> SqlResult<T> {
        self.parentheses += 1;
        if self.parentheses > MAX_NESTING {
            return Err(too_deep(self.peek().place));
        }
        self.leave();
        let result = inner(self)?;
        self.parentheses -= 1;
        self.descend().map(|()| result)
    }

    /// Begins a subtree, and returns the height of its siblings for `end_subtree`.
    pub(super) fn begin_subtree(&mut self) -> usize {
        std::mem::take(&mut self.standard.height)
    }

    pub(super) fn end_subtree(&mut self, siblings: usize) {
        self.standard.height = self.standard.height.max(siblings);
    }

    /// Adds a level on top of the current subtree.
    pub(super) fn grow(&mut self, place: Span) -> SqlResult<()> {
        self.standard.height += 1;
        if self.standard.height > MAX_DEPTH {
            Err(too_deep(place))
        } else {
            Ok(())
        }
    }
}

/// Replaces each run of adjacent tokens that spells one of `OPERATORS` with a single token.
fn merge_operator_tokens<'a>(text: &'a str, tokens: &[Token<'a>]) -> Vec<Token<'a>> {
    let mut joined = Vec::with_capacity(tokens.len());
    let mut index = 0;
    while let Some(first) = tokens.get(index) {
        let start = first.place.start as usize;
        let operator = OPERATORS
            .iter()
            .filter(|operator| text[start..].starts_with(**operator))
            .find_map(|operator| {
                let count = 1 + tokens[index..]
                    .iter()
                    .take(operator.len())
                    .position(|last| last.place.end as usize == start + operator.len())?;
                let place = first.place.through(tokens[index + count - 1].place);
                Some((
                    Token {
                        kind: TokenKind::Symbol,
                        text: operator,
                        place,
                    },
                    count,
                ))
            });

        let (token, count) = operator.unwrap_or((*first, 1));
        joined.push(token);
        index += count;
    }

    joined
}

/// Returns, for each token, the position of its partner if it is a paired bracket.
fn match_brackets(tokens: &[Token<'_>]) -> Vec<Option<usize>> {
    let mut partners = vec![None; tokens.len()];
    let mut open = Vec::new();
    for (position, token) in tokens.iter().enumerate() {
        match token.text {
            "(" => open.push((position, ")")),
            "[" => open.push((position, "]")),
            text => {
                if let Some((opening, _)) = open.pop_if(|(_, closing)| *closing == text) {
                    (partners[opening], partners[position]) = (Some(position), Some(opening));
                }
            }
        }
    }
    partners
}
