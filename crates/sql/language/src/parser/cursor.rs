//! The parser's token cursor, nesting limits and error formatting.

use std::collections::HashMap;
use std::fmt::Display;

use ottla_wire::common::errors::truncate;

use crate::ast::Identifier;
use crate::error::{Span, SqlError, SqlResult};
use crate::lexer::{Token, TokenKind, describe_confusable, is_reserved, tokens_from};
use crate::mask::{MASK, mark_secret_tokens, mask_secrets};
use crate::name::{Name, quoted};
use crate::standard::parser::{State, unexpected};
use crate::types::SqlType;

/// The maximum depth of an expression or type, which bounds the stack use of recursive passes.
///
/// `a + b + c` has depth 3. Long AND or OR chains are balanced, so they stay shallow.
pub const MAX_DEPTH: usize = 100;

pub const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// The recursion limit. Parentheses count separately: formatting adds a pair at each level.
pub(crate) const MAX_NESTING: usize = MAX_DEPTH + 2;

/// The maximum number of statement characters quoted in an error.
const MAX_QUOTED_CHARS: usize = 1_000;

/// Looks up custom types registered by CREATE TYPE.
pub trait TypeRegistry {
    fn resolve(&self, name: &str) -> Option<SqlType>;
}

#[derive(Clone, Copy, Debug)]
pub struct NoTypes;

impl TypeRegistry for NoTypes {
    fn resolve(&self, _: &str) -> Option<SqlType> {
        None
    }
}

/// The set of statements that the parser accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grammar {
    Server,
    /// Server statements, plus RUN SCRIPT and test assertions.
    Script,
}

pub(crate) struct Parser<'a> {
    pub(crate) text: &'a str,
    origin: Span,
    pub(crate) tokens: Vec<Token<'a>>,
    end: Token<'a>,
    pub(crate) position: usize,
    nesting: usize,
    pub(crate) parentheses: usize,
    /// The first semantic error. It is deferred, because syntax errors take precedence.
    refusal: Option<SqlError>,
    pub(crate) types: &'a dyn TypeRegistry,
    /// The node count of all types so far, with custom types expanded.
    pub(super) type_parts: usize,
    /// The depths of the expressions that have no parent yet.
    pub(super) depths: Vec<usize>,
    /// For each name, the number of surrounding lambdas that have it as a parameter.
    pub(super) lambda_parameters: HashMap<Name, usize>,
    /// The qualifiers of column references, which FROM must define.
    pub(super) qualifiers: Vec<Identifier>,
    /// Whether parsing an ad-hoc query: more identifiers and types, and single-line errors.
    pub(crate) is_standard: bool,
    pub(crate) standard: State,
}

impl<'a> Parser<'a> {
    pub(crate) fn new(text: &'a str, origin: Span, types: &'a dyn TypeRegistry) -> SqlResult<Self> {
        if text.len() > MAX_STATEMENT_BYTES {
            return Err(too_long_error(text.len()));
        }

        let tokens: Vec<_> = tokens_from(text, origin)
            .filter(|token| !token.is_trivia())
            .collect();
        let place = tokens.last().map_or(origin, |last| {
            let column = last
                .place
                .column
                .saturating_add(last.text.chars().count() as u32);
            Span {
                start: last.place.end,
                column,
                ..last.place
            }
        });

        Ok(Self {
            text,
            origin,
            tokens,
            end: Token {
                kind: TokenKind::Whitespace,
                text: "<EOF>",
                place,
            },
            position: 0,
            nesting: 0,
            parentheses: 0,
            refusal: None,
            types,
            type_parts: 0,
            depths: Vec::new(),
            lambda_parameters: HashMap::new(),
            qualifiers: Vec::new(),
            is_standard: false,
            standard: State::default(),
        })
    }

    pub(crate) fn peek(&self) -> &Token<'a> {
        self.ahead(0)
    }

    pub(crate) fn ahead(&self, distance: usize) -> &Token<'a> {
        self.tokens
            .get(self.position + distance)
            .unwrap_or(&self.end)
    }

    pub(crate) fn advance(&mut self) -> Token<'a> {
        let token = *self.peek();
        self.position = self.tokens.len().min(self.position + 1);
        token
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position == self.tokens.len()
    }

    /// The span from `start` through the last consumed token.
    pub(crate) fn since(&self, start: Span) -> Span {
        self.tokens[..self.position]
            .last()
            .map_or(start, |last| start.through(last.place))
    }

    pub(super) fn text_of(&self, place: Span) -> &'a str {
        let offset = |position: u32| (position - self.origin.start) as usize;
        self.text
            .get(offset(place.start)..offset(place.end))
            .unwrap_or_default()
    }

    /// Consumes the next token if it matches `text`.
    pub(crate) fn eat(&mut self, text: &str) -> bool {
        self.eat_all(&[text])
    }

    /// Consumes the next tokens only if they match the whole sequence `texts`.
    pub(crate) fn eat_all(&mut self, texts: &[&str]) -> bool {
        let matches = texts
            .iter()
            .enumerate()
            .all(|(distance, text)| self.ahead(distance).is(text));
        if matches {
            self.position += texts.len();
        }
        matches
    }

    pub(crate) fn expect(&mut self, text: &str) -> SqlResult<()> {
        match self.eat(text) {
            true => Ok(()),
            false if self.is_standard => Err(self.expected(&format!("'{text}'"))),
            false => Err(self.syntax_error(format!("Expecting '{text}'"))),
        }
    }

    pub(crate) fn close_list(&mut self, bracket: &str) -> SqlResult<()> {
        match self.eat(bracket) {
            true => Ok(()),
            false if self.is_standard => Err(self.expected(&format!("',' or '{bracket}'"))),
            false => Err(self.syntax_error(format!("Expecting {{',', '{bracket}'}}"))),
        }
    }

    /// Parses a non-empty comma-separated list.
    pub(crate) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        let mut items = Vec::new();
        loop {
            items.push(item(self)?);
            if !self.eat(",") {
                return Ok(items);
            }
        }
    }

    /// Parses a possibly empty comma-separated list, and the closing `bracket`.
    pub(crate) fn list_until<T>(
        &mut self,
        bracket: &str,
        item: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        let items = if self.peek().is(bracket) {
            Vec::new()
        } else {
            self.list(item)?
        };
        self.close_list(bracket)?;
        Ok(items)
    }

    /// Parses a non-empty list in parentheses.
    pub(crate) fn parenthesized<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        self.expect("(")?;
        let items = self.list(item)?;
        self.close_list(")")?;
        Ok(items)
    }

    /// Whether the token is an identifier. In ad-hoc queries, any word qualifies here.
    pub(crate) fn is_identifier(&self, distance: usize) -> bool {
        let token = self.ahead(distance);
        match token.kind {
            TokenKind::QuotedName | TokenKind::Variable => true,
            TokenKind::Word => self.is_standard || !is_reserved(token.text),
            _ => false,
        }
    }

    pub(crate) fn identifier(&mut self) -> SqlResult<Identifier> {
        if !self.is_identifier(0) {
            return Err(self.expected_name("a name"));
        }

        let token = self.advance();
        let name = if token.kind == TokenKind::Word {
            token.text.to_ascii_uppercase()
        } else {
            token.unquoted()
        };

        if token.kind == TokenKind::Variable {
            self.refuse_variable(token);
        } else if name.is_empty() {
            self.refuse(token.place, "name is empty");
        } else if name.trim_matches(|character| character <= ' ') != name {
            self.refuse(token.place, format!("name is not trimmed: '{name}'"));
        }

        Ok(Identifier {
            name: name.into(),
            place: token.place,
        })
    }

    /// Parses a stream or table name, which must be valid in topic names.
    pub(super) fn source_name(&mut self) -> SqlResult<Identifier> {
        let identifier = self.identifier()?;
        let Identifier { name, place } = &identifier;
        if !name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'))
        {
            let rule = "Source names may only contain alphanumeric values, '_' or '-'";
            self.refuse(
                *place,
                format!("Illegal argument at {place}. {rule}. Got: '{name}'"),
            );
        }
        Ok(identifier)
    }

    pub(super) fn string(&mut self) -> SqlResult<String> {
        if self.peek().kind != TokenKind::String {
            return Err(self.expected("a string in single quotes"));
        }
        Ok(self.advance().unquoted())
    }

    /// Increases the nesting depth. Must be paired with `leave`.
    pub(crate) fn enter(&mut self) -> SqlResult<()> {
        self.nesting += 1;
        if self.nesting > MAX_NESTING {
            Err(too_deep(self.peek().place))
        } else {
            Ok(())
        }
    }

    pub(crate) fn leave(&mut self) {
        self.nesting -= 1;
    }

    /// Records a semantic error and continues parsing.
    pub(crate) fn refuse(&mut self, place: Span, message: impl Display) {
        let worded = || match self.is_standard {
            true => message.to_string().replace(char::is_control, " "),
            false => format!("Failed to prepare statement: {message}"),
        };
        self.refusal
            .get_or_insert_with(|| SqlError::new(worded()).at(place));
    }

    pub(super) fn refuse_variable(&mut self, token: Token<'_>) {
        self.refuse(token.place, undefined_variable(token));
    }

    pub(super) fn expect_end(&self) -> SqlResult<()> {
        if self.is_at_end() {
            Ok(())
        } else {
            Err(self.expected("nothing more"))
        }
    }

    /// Returns `result` if all input was consumed without an error.
    pub(crate) fn finish<T>(self, result: T) -> SqlResult<T> {
        self.expect_end()?;
        self.refusal.map_or(Ok(result), Err)
    }

    /// Formats the next token for an error message.
    pub(crate) fn shown_token(&self) -> String {
        let is_secret = mark_secret_tokens(&self.tokens.iter().collect::<Vec<_>>())
            .get(self.position)
            == Some(&true);
        if is_secret {
            MASK.to_owned()
        } else {
            format!("'{}'", truncate(self.peek().text, 100))
        }
    }

    fn near(&self) -> String {
        let Span { line, column, .. } = self.peek().place;
        format!(
            "Syntax error at or near {} at line {line}:{column}",
            self.shown_token()
        )
    }

    pub(crate) fn expected(&self, what: &str) -> SqlError {
        if self.is_standard {
            return unexpected(self, what);
        }
        self.syntax_error(format!("{}: expected {what}.", self.near()))
    }

    /// Like `expected`, where an identifier would have been valid.
    pub(super) fn expected_name(&self, what: &str) -> SqlError {
        let Token { kind, text, .. } = *self.peek();
        if kind != TokenKind::Word || self.shown_token() == MASK {
            return self.expected(what);
        }
        let suggested_fix = format!(
            "To use it as one, write {}.",
            quoted(&text.to_ascii_uppercase())
        );
        let reserved =
            format!("\"{text}\" is a reserved keyword and it can't be used as an identifier");
        self.syntax_error(format!(
            "{}: expected {what}.\n{reserved}. {suggested_fix}",
            self.near()
        ))
    }

    /// A syntax error at the next token, in ksqlDB's three-line format.
    pub(super) fn syntax_error(&self, detail: impl Display) -> SqlError {
        let Token { kind, text, place } = *self.peek();
        let detail = match kind {
            TokenKind::Unterminated if text.starts_with("/*") => {
                "The comment that begins here has no closing */.".to_owned()
            }
            TokenKind::Unterminated => {
                format!("The {} here has no partner that closes it.", &text[..1])
            }
            _ => match describe_confusable(self.peek()) {
                Some((what, suggested_fix)) => {
                    format!("The character here is {what}. {suggested_fix}")
                }
                None => detail.to_string(),
            },
        };

        let masked = mask_secrets(self.text);
        let line = masked
            .lines()
            .nth((place.line - self.origin.line) as usize)
            .unwrap_or_default();
        let line = truncate(line, MAX_QUOTED_CHARS);
        SqlError::new(format!(
            "line {}:{}: Syntax Error\n{detail}\nStatement: {line}",
            place.line, place.column
        ))
        .at(place)
    }
}

pub(crate) fn undefined_variable(token: Token<'_>) -> String {
    format!(
        "Illegal argument at {}. Got: '{}', a variable that is not defined. Give it a value with \
         DEFINE.",
        token.place, token.text
    )
}

pub(crate) fn too_long_error(bytes: usize) -> SqlError {
    SqlError::new(format!(
        "Statement is too large to parse: it has {bytes} bytes, and the limit is \
         {MAX_STATEMENT_BYTES}."
    ))
}

pub(super) fn too_deep(place: Span) -> SqlError {
    let cause = format!(
        "Expressions and types are limited to {MAX_DEPTH} levels of nesting; each operator in a + \
         b + c adds a level."
    );
    SqlError::new(format!(
        "line {}:{}: Statement is too large to parse. {cause}",
        place.line, place.column
    ))
    .at(place)
}
