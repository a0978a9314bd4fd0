//! Splits scripts into statements, and substitutes variables.

use std::collections::BTreeMap;

use crate::ast::Statement;
use crate::error::{Span, SqlError, SqlResult};
use crate::lexer::{Token, TokenKind, is_reserved, tokens};
use crate::parser::{
    Grammar, MAX_STATEMENT_BYTES, TypeRegistry, check_syntax_at, parse_at, too_long_error,
    undefined_variable,
};

/// The text of one statement of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementText<'a> {
    /// The statement, including its semicolon. Empty if the script ends with only directives.
    pub text: &'a str,
    pub place: Span,
    /// The directives that follow the previous statement.
    pub directives: Vec<Directive>,
    /// Whether the statement ends with a semicolon. Only the last one may not.
    pub terminated: bool,
}

/// A comment of the form `--@name: value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directive {
    /// The directive name, lowercased.
    pub name: String,
    pub value: String,
    pub place: Span,
}

impl StatementText<'_> {
    /// Parses the statement. Positions are relative to the whole script.
    pub fn parse(&self, types: &dyn TypeRegistry, grammar: Grammar) -> SqlResult<Statement> {
        parse_at(self.text, self.place, types, grammar)
    }

    /// Checks only the syntax, which is independent of earlier statements.
    pub fn check_syntax(&self, grammar: Grammar) -> SqlResult<()> {
        check_syntax_at(self.text, self.place, grammar)
    }
}

/// Splits a script into its non-empty statements.
pub fn split(script: &str) -> Vec<StatementText<'_>> {
    let mut pieces = Vec::new();
    let mut directives = Vec::new();
    // The extent so far of the statement that has not reached its semicolon.
    let mut open = None::<Span>;
    let text_of = |place: Span| {
        script
            .get(place.start as usize..place.end as usize)
            .unwrap_or_default()
    };

    for token in tokens(script) {
        if token.kind == TokenKind::Directive {
            let body = &token.text["--@".len()..];
            let (name, value) = body.split_once(':').unwrap_or((body, ""));
            directives.push(Directive {
                name: name.trim().to_lowercase(),
                value: value.trim().to_owned(),
                place: token.place,
            });
        } else if token.is(";") {
            if let Some(place) = open.take().map(|place| place.through(token.place)) {
                pieces.push(StatementText {
                    text: text_of(place),
                    place,
                    directives: std::mem::take(&mut directives),
                    terminated: true,
                });
            }
        } else if !token.is_trivia() {
            open = Some(open.unwrap_or(token.place).through(token.place));
        }
    }

    // Directives after the last statement get a piece with empty text.
    if let Some(place) = open.or_else(|| {
        directives.last().map(|last| Span {
            start: last.place.end,
            ..last.place
        })
    }) {
        pieces.push(StatementText {
            text: text_of(place),
            place,
            directives,
            terminated: false,
        });
    }

    pieces
}

/// Parses a whole script with the server grammar.
pub fn parse(script: &str, types: &dyn TypeRegistry) -> SqlResult<Vec<Statement>> {
    split(script)
        .iter()
        .filter(|piece| !piece.text.is_empty())
        .map(|piece| piece.parse(types, Grammar::Server))
        .collect()
}

/// Whether the text ends with a semicolon outside quotes and comments.
pub fn is_complete(text: &str) -> bool {
    tokens(text)
        .filter(|token| !token.is_trivia())
        .last()
        .is_some_and(|last| last.is(";"))
}

/// A session's variables. Names are case-insensitive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Variables(BTreeMap<String, (String, String)>);

impl Variables {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn define(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        self.0.insert(name.to_lowercase(), (name, value.into()));
    }

    /// Removes a variable. Returns whether it was defined.
    pub fn undefine(&mut self, name: &str) -> bool {
        self.0.remove(&name.to_lowercase()).is_some()
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .get(&name.to_lowercase())
            .map(|(_, value)| value.as_str())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .values()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Substitutes variables in a statement. To prevent SQL injection, a value can only become one
/// identifier, one literal or part of a string.
pub fn substitute(text: &str, variables: &Variables) -> SqlResult<String> {
    if variables.is_empty() {
        return Ok(text.to_owned());
    }

    let mut result = String::with_capacity(text.len());
    for token in tokens(text) {
        match token.kind {
            TokenKind::Variable => {
                let value = variables.get(&token.text[2..token.text.len() - 1]);
                let value = value
                    .ok_or_else(|| SqlError::new(undefined_variable(token)).at(token.place))?;
                // Two hyphens would begin a comment.
                if value.starts_with('-') && result.ends_with('-') {
                    result.push(' ');
                }
                result += &as_one_token(value, token)?;
            }
            TokenKind::String => substitute_in_string(token.text, variables, &mut result),
            _ => result += token.text,
        }

        if result.len() > MAX_STATEMENT_BYTES {
            return Err(too_long_error(result.len()));
        }
    }

    Ok(result)
}

/// Returns a variable's value as a single literal or name, or fails if it is anything else.
fn as_one_token(value: &str, variable: Token<'_>) -> SqlResult<String> {
    if let Some(inner) = value
        .strip_prefix('\'')
        .and_then(|rest| rest.strip_suffix('\''))
    {
        return Ok(format!(
            "'{}'",
            inner.replace("''", "'").replace('\'', "''")
        ));
    }

    let unsigned = value.strip_prefix('-').unwrap_or(value);
    let fits = tokens(unsigned)
        .next()
        .filter(|token| token.text == unsigned)
        .is_some_and(|token| match token.kind {
            TokenKind::Integer | TokenKind::Decimal | TokenKind::Float => true,
            TokenKind::QuotedName => unsigned == value,
            TokenKind::Word => {
                unsigned == value && (!is_reserved(value) || token.is("TRUE") || token.is("FALSE"))
            }
            _ => false,
        });
    if fits {
        return Ok(value.to_owned());
    }

    let rule =
        "must be a name that is not reserved, a number, TRUE, FALSE or a string in single quotes";
    Err(SqlError::new(format!(
        "Illegal argument at {}. Outside a string, the value of {} {rule}.",
        variable.place, variable.text
    ))
    .at(variable.place))
}

/// Appends a string literal with the defined variables filled in. `$${` stands for `${`.
fn substitute_in_string(mut rest: &str, variables: &Variables, result: &mut String) {
    while let Some((before, after)) = rest
        .split_once("${")
        .filter(|_| result.len() <= MAX_STATEMENT_BYTES)
    {
        let length = after
            .find(['}', '$'])
            .filter(|length| after[*length..].starts_with('}'));
        let found = length.and_then(|length| Some((variables.get(&after[..length])?, length)));
        match (before.strip_suffix('$'), found) {
            (None, Some((value, length))) => {
                *result += before;
                *result += &value.replace('\'', "''");
                rest = &after[length + 1..];
            }
            (unescaped, _) => {
                *result += unescaped.unwrap_or(before);
                *result += "${";
                rest = after;
            }
        }
    }

    *result += rest;
}
