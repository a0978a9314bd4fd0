//! Distinguishes identifiers from keywords. Fields are often called `order`, `end` or `offset`, so
//! few words are reserved and lookahead decides the rest.

use crate::ast::Identifier;
use crate::error::SqlResult;
use crate::lexer::{Token, TokenKind};
use crate::parser::{Parser, is_at_number};

/// Reserved words, also in ksqlDB. Usable as names only if quoted or after `.`, `->` or `AS`.
const RESERVED: [&str; 23] = [
    "AND", "AS", "BETWEEN", "CASE", "DISTINCT", "ELSE", "FALSE", "FROM", "HAVING", "IN", "INTO",
    "IS", "JOIN", "LIKE", "NOT", "NULL", "ON", "OR", "SELECT", "THEN", "TRUE", "WHEN", "WHERE",
];

/// The words that need `AS` to be the alias of a table. ksqlDB reserves them.
const ALIASES_REQUIRING_AS: [&str; 11] = [
    "BY", "FULL", "GROUP", "INNER", "LEFT", "LIMIT", "OUTER", "RIGHT", "WINDOW", "WITH", "WITHIN",
];

/// DuckDB join keywords, listed so that they are not misparsed as table aliases.
pub(super) const DUCKDB_JOIN_WORDS: [&str; 4] = ["ANTI", "ASOF", "POSITIONAL", "SEMI"];

pub(super) const JOIN_WORDS: [&str; 6] = ["JOIN", "INNER", "LEFT", "RIGHT", "FULL", "OUTER"];

#[rustfmt::skip]
const UNITS: [&str; 13] = [
    "MICROSECOND", "MILLISECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "QUARTER", "YEAR", "DECADE", "CENTURY", "MILLENNIUM",
];

/// Returns the unit of time that the word names, in the singular.
pub(super) fn unit(token: &Token<'_>) -> Option<&'static str> {
    let singular = token.text.strip_suffix(['s', 'S']).unwrap_or(token.text);
    UNITS
        .into_iter()
        .find(|unit| unit.eq_ignore_ascii_case(singular))
}

impl Parser<'_> {
    /// Returns whether the token can name a column or a table.
    pub(super) fn is_name(&self, distance: usize) -> bool {
        self.is_identifier(distance)
            && !self.is_any(distance, &RESERVED)
            && !self.is_clause(distance)
    }

    /// Returns whether the token unambiguously starts a clause rather than an expression.
    pub(super) fn is_clause(&self, distance: usize) -> bool {
        let is_any = |words: &[&str]| self.is_any(distance, words);
        (is_any(&["GROUP", "ORDER", "PARTITION"]) && self.ahead(distance + 1).is("BY"))
            || (is_any(&["LIMIT", "OFFSET"]) && self.ahead(distance + 1).kind == TokenKind::Integer)
            || (is_any(&["UNION", "INTERSECT", "EXCEPT"]) && self.ahead(distance + 1).is("SELECT"))
            || self.is_at(distance, &["UNION", "ALL", "SELECT"])
    }

    /// Returns whether the token terminates a SELECT item or the query.
    pub(super) fn is_end_of_item(&self, distance: usize) -> bool {
        self.is_past_end(distance) || self.is_any(distance, &[",", "FROM", ")", ";"])
    }

    /// Returns whether the next parentheses hold exactly a subquery, unlike `((SELECT 1) + 2)`.
    pub(super) fn is_at_subquery(&self) -> bool {
        let mut distance = 0;
        while self.is_at(distance, &["(", "("]) {
            distance += 1;
            let after = self.after(distance);
            if !self.ahead(after).is(")") && !self.continues_query(after) {
                return false;
            }
        }
        let has_with = self.ahead(distance + 1).is("WITH") && self.is_name(distance + 2);
        self.peek().is("(")
            && (self.ahead(distance + 1).is("SELECT")
                || self.is_at(distance + 1, &["VALUES", "("])
                || has_with)
    }

    /// Returns whether a set operation, `ORDER BY` or limit starts at `distance`.
    fn continues_query(&self, distance: usize) -> bool {
        let word = self.ahead(distance);
        let next = distance + 1;
        let is_set_operator = self.is_any(distance, &["UNION", "INTERSECT", "EXCEPT"]);
        self.is_clause(distance)
            || word.is("LIMIT")
            || (is_set_operator
                && self.is_any(next, &["ALL", "DISTINCT", "VALUES", "WITH", "BY", "("]))
            || (word.is("OFFSET") && self.is_any(next, &["-", "("]))
            || (word.is("FETCH") && self.is_any(next, &["FIRST", "NEXT"]))
    }

    /// Returns whether the next word is an alias without `AS`.
    fn is_at_bare_alias(&self) -> bool {
        let word = self.peek();
        let is_join = self.is_any(0, &["CROSS", "NATURAL"]) || self.is_any(0, &DUCKDB_JOIN_WORDS);
        let is_keyword = match () {
            () if is_join => {
                self.is_any(1, &JOIN_WORDS)
                    && !self
                        .standard
                        .qualifiers
                        .contains(&word.text.to_ascii_uppercase())
            }
            () if word.is("USING") => self.ahead(1).is("("),
            () if word.is("EMIT") => self.is_any(1, &["CHANGES", "FINAL"]),
            () if word.is("QUALIFY") => !self.can_follow_alias(1),
            () => self.is_any(0, &ALIASES_REQUIRING_AS) || self.continues_query(0),
        };
        self.is_name(0) && !is_keyword
    }

    fn can_follow_alias(&self, distance: usize) -> bool {
        let is_keyword = self.is_any(
            distance,
            &["WHERE", "HAVING", "ON", "WINDOW", "WITHIN", "EMIT"],
        ) || self.is_any(distance, &JOIN_WORDS);
        // LEFT and RIGHT are also functions.
        let is_call = self.is_any(distance, &["LEFT", "RIGHT"]) && self.ahead(distance + 1).is("(");
        self.is_end_of_item(distance) || self.is_clause(distance) || (is_keyword && !is_call)
    }

    /// Parses an optional table alias.
    pub(super) fn alias(&mut self) -> SqlResult<Option<Identifier>> {
        if self.eat("AS") {
            return self.identifier().map(Some);
        }
        if !self.is_at_bare_alias() {
            return Ok(None);
        }
        self.standard.bare_alias = Some(self.position);
        self.identifier().map(Some)
    }

    pub(super) fn column_alias(&mut self) -> SqlResult<Option<Identifier>> {
        if self.is_at(0, &["AS", "FROM"]) && self.is_name(2) && !self.continues_query(2) {
            self.advance();
            return Err(self.expected("a name after AS"));
        }
        if self.is_name(0) && self.is_any(1, &[",", "FROM"]) {
            self.identifier().map(Some)
        } else {
            self.alias()
        }
    }

    /// Consumes an `ALL` quantifier, unless `all` is a column name here.
    pub(super) fn eat_quantifier_all(&mut self) {
        if !self.peek().is("ALL") {
            return;
        }
        self.position += 1;
        let is_literal =
            is_at_number(self) && !self.peek().is("-") || self.peek().kind == TokenKind::String;
        let is_star = self.peek().is("*") && self.is_end_of_item(1);
        let is_quantifier = self.is_name(0)
            || is_literal
            || is_star
            || self.is_any(0, &["(", "CASE", "NULL", "TRUE", "FALSE"]);
        if !is_quantifier {
            self.position -= 1;
        }
    }
}
