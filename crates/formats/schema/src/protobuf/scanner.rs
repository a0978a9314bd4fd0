//! The tokenizer for `.proto` text.
//!
//! It follows the registry, not `protoc`: a word is any run of letters, digits, `_`, `-` and `.`,
//! field numbers are never octal, and string escapes denote characters instead of bytes.

use ottla_wire::common::text::without_mark;

use super::tree::MAX_NAME_BYTES;
use crate::model::SchemaError;

#[derive(Clone)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Scanner<'a> {
        let text = without_mark(text);
        Scanner { text, rest: text }
    }

    pub(super) fn offset(&self) -> usize {
        self.text.len() - self.rest.len()
    }

    /// Returns the line and the column of the next character.
    pub(super) fn place(&self) -> String {
        let before = &self.text[..self.offset()];
        let line = before.rsplit('\n').next().unwrap_or_default();
        format!(
            "line {}, column {}",
            before.matches('\n').count() + 1,
            line.chars().count() + 1
        )
    }

    pub(super) fn error(&self, reason: &str) -> SchemaError {
        SchemaError::Invalid(format!("syntax error at {}: {reason}", self.place()))
    }

    fn expected(&self, what: &str) -> SchemaError {
        match self.rest.chars().next() {
            Some(found) => self.error(&format!("expected {what} but found {found:?}")),
            None => self.error(&format!("expected {what} but the text ends")),
        }
    }

    /// Skips white space and comments, and returns the next character without consuming it.
    pub(super) fn peek(&mut self) -> Result<Option<char>, SchemaError> {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            if let Some(comment) = self.rest.strip_prefix("//") {
                self.rest = comment
                    .split_once('\n')
                    .map_or("", |(_, next_line)| next_line);
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment
                    .split_once("*/")
                    .ok_or_else(|| self.error("the comment is not terminated"))?
                    .1;
            } else {
                return Ok(self.rest.chars().next());
            }
        }
    }

    /// Consumes this ASCII character if it comes next.
    pub(super) fn take(&mut self, symbol: char) -> Result<bool, SchemaError> {
        let found = self.peek()? == Some(symbol);
        if found {
            self.rest = &self.rest[1..];
        }
        Ok(found)
    }

    pub(super) fn expect(&mut self, symbol: char) -> Result<(), SchemaError> {
        if self.take(symbol)? {
            Ok(())
        } else {
            Err(self.expected(&format!("'{symbol}'")))
        }
    }

    pub(super) fn word(&mut self) -> Result<&'a str, SchemaError> {
        self.peek()?;
        let len = self
            .rest
            .bytes()
            .take_while(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(byte))
            .count();
        if len == 0 {
            return Err(self.expected("a word"));
        }
        if len > MAX_NAME_BYTES {
            return Err(SchemaError::TooLarge(format!(
                "the word at {} has {len} bytes, and the limit is {MAX_NAME_BYTES}",
                self.place()
            )));
        }
        let (word, rest) = self.rest.split_at(len);
        self.rest = rest;
        Ok(word)
    }

    /// Reads a word, but does not consume the dot before an extension name, as in `a.(b)`.
    pub(super) fn word_before_extension(&mut self) -> Result<&'a str, SchemaError> {
        let word = self.word()?;
        match word.strip_suffix('.') {
            Some(path) if !path.is_empty() && self.clone().peek()? == Some('(') => {
                self.rest = &self.text[self.offset() - 1..];
                Ok(path)
            }
            _ => Ok(word),
        }
    }

    pub(super) fn integer(&mut self) -> Result<i32, SchemaError> {
        let word = self.word()?;
        let number = match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
            Some(digits) => i32::from_str_radix(digits, 16),
            None => word.parse(),
        };
        number.map_err(|_| self.error(&format!("expected a 32-bit integer but found {word}")))
    }

    pub(super) fn at_string(&mut self) -> Result<bool, SchemaError> {
        Ok(matches!(self.peek()?, Some('"' | '\'')))
    }

    /// Reads a string literal, concatenating adjacent literals.
    pub(super) fn string(&mut self) -> Result<String, SchemaError> {
        if !self.at_string()? {
            return Err(self.expected("a string"));
        }
        let mut text = String::new();
        while self.at_string()? {
            let quote = self.next_string_char()?;
            loop {
                match self.next_string_char()? {
                    '\\' => text.push(self.escape()?),
                    found if found == quote => break,
                    found => text.push(found),
                }
            }
        }
        Ok(text)
    }

    fn next_string_char(&mut self) -> Result<char, SchemaError> {
        let next = self
            .rest
            .chars()
            .next()
            .ok_or_else(|| self.error("the string is not terminated"))?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    fn escape(&mut self) -> Result<char, SchemaError> {
        if self.rest.starts_with(|first: char| first.is_digit(8)) {
            return self.code(8, 3);
        }
        Ok(match self.next_string_char()? {
            'x' | 'X' => return self.code(16, 2),
            letter => ESCAPES
                .iter()
                .find(|escape| escape.0 == letter)
                .map_or(letter, |escape| escape.1),
        })
    }

    fn code(&mut self, radix: u32, most: usize) -> Result<char, SchemaError> {
        let (digits, rest) = self.rest.split_at(
            self.rest
                .chars()
                .take(most)
                .take_while(|digit| digit.is_digit(radix))
                .count(),
        );
        self.rest = rest;
        u32::from_str_radix(digits, radix)
            .ok()
            .and_then(char::from_u32)
            .ok_or_else(|| self.expected("a digit"))
    }
}

pub(super) const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];
