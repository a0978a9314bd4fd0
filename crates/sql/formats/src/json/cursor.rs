//! A fast JSON cursor for simple values. It delegates all others to the full parser.

use std::borrow::Cow;

use ottla_data::json::DIALECT;
use ottla_java::json::{Dialect, Json, Parser, SyntaxError, is_plain_ascii};

/// The parser settings for values nested in the top-level object.
const NESTED_DIALECT: Dialect = Dialect {
    max_depth: DIALECT.max_depth - 1,
    ..DIALECT
};
/// Any number of this many digits fits an `i64`.
const MAX_DIGITS: usize = 18;

/// A position in JSON text. A `plain_*` method that finds no match does not advance it.
#[derive(Clone, Copy)]
pub(crate) struct Cursor<'a> {
    text: &'a str,
    pub(super) at: usize,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(text: &'a str) -> Cursor<'a> {
        Cursor { text, at: 0 }
    }

    #[inline(always)]
    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }

    #[inline(always)]
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline(always)]
    pub(crate) fn skip_space(&mut self) {
        while matches!(self.byte(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
    }

    /// Skips a comma, a colon or a brace, and the white space around it.
    #[inline(always)]
    pub(crate) fn sign(&mut self, sign: u8) -> bool {
        if self.byte() != Some(sign) {
            self.skip_space();
            if self.byte() != Some(sign) {
                return false;
            }
        }
        self.at += 1;
        self.skip_space();
        true
    }

    #[inline(always)]
    pub(crate) fn word(&mut self, word: &str) -> bool {
        let is_next = self.rest().starts_with(word.as_bytes());
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    #[inline(always)]
    pub(super) fn boolean(&mut self) -> Option<bool> {
        if self.word("true") {
            Some(true)
        } else {
            self.word("false").then_some(false)
        }
    }

    /// Reads an ASCII string that contains no escapes.
    #[inline(always)]
    pub(crate) fn plain_text(&mut self) -> Option<&'a str> {
        let inside = self.rest().strip_prefix(b"\"")?;
        let length = unescaped_ascii_len(inside);
        if inside.get(length) != Some(&b'"') {
            return None;
        }
        let start = self.at + 1;
        self.at = start + length + 1;
        self.text.get(start..start + length)
    }

    /// Reads an integer in canonical form that fits `T`.
    #[inline(always)]
    pub(crate) fn plain_integer<T: TryFrom<i64>>(&mut self) -> Option<T> {
        let is_negative = self.byte() == Some(b'-');
        let digits = &self.rest()[usize::from(is_negative)..];
        let mut number = 0_i64;
        let mut count = 0;
        while let Some(digit @ b'0'..=b'9') = digits.get(count) {
            number = number
                .wrapping_mul(10)
                .wrapping_add(i64::from(digit - b'0'));
            count += 1;
        }

        if count == 0 || count > MAX_DIGITS || matches!(digits.get(count), Some(b'.' | b'e' | b'E'))
        {
            return None;
        }
        // Leading zeros and `-0` are not canonical.
        if digits[0] == b'0' && (count > 1 || is_negative) {
            return None;
        }

        let number = T::try_from(if is_negative { -number } else { number }).ok()?;
        self.at += usize::from(is_negative) + count;
        Some(number)
    }

    /// Reads a field name and the following colon.
    #[inline(always)]
    pub(crate) fn name(&mut self) -> Option<Cow<'a, str>> {
        match self.plain_text() {
            Some(name) => self.sign(b':').then_some(name.into()),
            None => self.parse(Parser::name).inspect(|_| self.skip_space()),
        }
    }

    pub(crate) fn value(&mut self) -> Option<Json<'a>> {
        self.parse(Parser::value)
    }

    /// Skips a value nested `depth` levels deep.
    #[inline]
    pub(crate) fn skip_value(&mut self, depth: usize) -> Option<()> {
        if self.plain_text().is_some() || self.plain_integer::<i64>().is_some() {
            Some(())
        } else {
            self.parse(|parser| skip(parser, depth))
        }
    }

    fn parse<T>(
        &mut self,
        read: impl FnOnce(&mut Parser<'a>) -> Result<T, SyntaxError>,
    ) -> Option<T> {
        let mut parser = Parser::new(self.text.get(self.at..)?, NESTED_DIALECT);
        let found = read(&mut parser).ok()?;
        self.at = self.text.len() - parser.rest().len();
        Some(found)
    }
}

/// Counts bytes up to the first quote, backslash, control or non-ASCII byte, 8 at a time.
#[inline(always)]
fn unescaped_ascii_len(bytes: &[u8]) -> usize {
    let each = |byte: u8| u64::from_ne_bytes([byte; 8]);
    let (words, rest) = bytes.as_chunks();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // An ASCII byte's top bit is set only by a borrow, which affects only later bytes.
        let equal_to = |byte: u8| (word ^ each(byte)).wrapping_sub(each(1));
        let found =
            (word | word.wrapping_sub(each(b' ')) | equal_to(b'"') | equal_to(b'\\')) & each(0x80);
        if found != 0 {
            return index * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    words.len() * 8
        + rest
            .iter()
            .take_while(|byte| is_plain_ascii(&[**byte]))
            .count()
}

/// Skips a value nested `depth` levels deep.
pub(crate) fn skip(parser: &mut Parser<'_>, depth: usize) -> Result<(), SyntaxError> {
    let (opening, closing) = match parser.peek() {
        Some(b'{') => (b'{', b'}'),
        Some(b'[') => (b'[', b']'),
        _ => return parser.value().map(drop),
    };
    if depth >= DIALECT.max_depth {
        return Err(parser.expected(&format!("no more than {} levels", DIALECT.max_depth)));
    }
    parser.eat(opening);
    let mut is_closed = parser.eat(closing);
    while !is_closed {
        if opening == b'{' {
            parser.name()?;
        }
        skip(parser, depth + 1)?;
        is_closed = parser.closes(closing)?;
    }
    Ok(())
}
