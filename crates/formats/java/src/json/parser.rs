//! A JSON parser that reads whole documents or individual tokens.

use std::borrow::Cow;
use std::fmt::{self, Display};

use super::members::Members;
use super::tree::Json;
use super::write::needs_escape;

/// Parser options. Each Java program that ottla replaces configures Jackson differently.
#[derive(Clone, Copy, Debug)]
pub struct Dialect {
    /// `// …` and `/* … */` count as white space.
    pub has_comments: bool,
    /// Accept `NaN`, `Infinity` and the like. They become strings, as Jackson writes them.
    pub has_nan: bool,
    pub has_leading_zeros: bool,
    /// Keep duplicate names. This saves a lookup if the caller lets the last one win anyway.
    pub keeps_repeated_names: bool,
    /// The replacement for a lone surrogate, which a Rust string cannot hold. `None` rejects it.
    pub lone_surrogate: Option<char>,
    /// The maximum nesting of arrays and objects. All code that walks a value is recursive.
    pub max_depth: usize,
    /// The maximum number of digits in a number, including the exponent.
    pub max_digits: usize,
    /// The maximum number of values in a document, including nested ones.
    pub max_values: usize,
}

impl Dialect {
    /// Standard JSON, within Jackson's default limits.
    pub const STANDARD: Dialect = Dialect {
        has_comments: false,
        has_nan: false,
        has_leading_zeros: false,
        keeps_repeated_names: false,
        lone_surrogate: None,
        max_depth: 1_000,
        max_digits: 1_000,
        max_values: usize::MAX,
    };
}

#[derive(Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// The message, which ends with the line and column.
    pub reason: Box<str>,
    pub is_too_deep: bool,
}

impl Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{}",
            if self.is_too_deep {
                ""
            } else {
                "invalid JSON: "
            },
            self.reason
        )
    }
}

type Result<T> = std::result::Result<T, SyntaxError>;

/// Parses a whole document. Only white space may follow the value.
pub fn read(text: &str, dialect: Dialect) -> Result<Json<'_>> {
    let mut parser = Parser::new(text, dialect);
    let json = parser.value()?;
    parser.end().map(|()| json)
}

pub struct Parser<'a> {
    text: &'a str,
    at: usize,
    dialect: Dialect,
    values: usize,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, dialect: Dialect) -> Parser<'a> {
        Parser {
            text,
            at: 0,
            dialect,
            values: 0,
        }
    }

    /// Parses the first value and ignores trailing input, like Jackson's `readTree`.
    ///
    /// Differs: Jackson accepts the CSV line `true,false` as `true`, silently dropping the rest.
    pub fn first(&mut self) -> Result<Json<'a>> {
        let json = self.value()?;
        let is_word = matches!(json, Json::Number(_) | Json::Null | Json::Bool(_));
        let is_cut = is_word && !matches!(self.byte(), None | Some(b' ' | b'\t' | b'\n' | b'\r'));
        if is_cut {
            Err(self.expected("the end of the value"))
        } else {
            Ok(json)
        }
    }

    pub fn value(&mut self) -> Result<Json<'a>> {
        self.parse_nested(0)
    }

    /// Fails if anything but white space remains.
    pub fn end(&mut self) -> Result<()> {
        if self.peek().is_some() {
            Err(self.expected("the end of the text"))
        } else {
            Ok(())
        }
    }

    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    #[cold]
    pub fn expected(&self, what: &str) -> SyntaxError {
        self.error(&match self.rest().chars().next() {
            Some('\u{feff}') => format!("expected {what} but found a byte order mark"),
            Some(found) => format!("expected {what} but found {found:?}"),
            None => format!("expected {what} but the text ends"),
        })
    }

    #[cold]
    fn error(&self, what: &str) -> SyntaxError {
        let before = &self.text[..self.at];
        let line = before.matches('\n').count() + 1;
        let column = before
            .rsplit('\n')
            .next()
            .unwrap_or_default()
            .chars()
            .count()
            + 1;
        SyntaxError {
            reason: format!("{what} at line {line}, column {column}").into(),
            is_too_deep: false,
        }
    }

    #[cold]
    fn depth_limit_error(&self) -> SyntaxError {
        let what = format!(
            "arrays and objects nest deeper than the limit of {} levels",
            self.dialect.max_depth
        );
        SyntaxError {
            is_too_deep: true,
            ..self.error(&what)
        }
    }

    #[cold]
    fn count_limit_error(&self, limit: usize, what: &str) -> SyntaxError {
        self.error(&format!("there are more than {limit} {what}"))
    }

    #[inline]
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Returns the next byte that is not white space.
    #[inline]
    pub fn peek(&mut self) -> Option<u8> {
        match self.byte() {
            Some(..=b' ' | b'/') => self.skip_space(),
            next => next,
        }
    }

    fn skip_space(&mut self) -> Option<u8> {
        loop {
            match self.byte() {
                Some(b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                Some(b'/') if self.dialect.has_comments && self.skip_comment() => {}
                next => return next,
            }
        }
    }

    /// Skips a comment. Returns `false` if there is none or it is unterminated.
    #[cold]
    fn skip_comment(&mut self) -> bool {
        let rest = self.rest();
        let length = match rest.as_bytes() {
            [b'/', b'/', ..] => rest.find(['\n', '\r']).unwrap_or(rest.len()),
            [b'/', b'*', ..] => rest[2..].find("*/").map_or(0, |end| end + 4),
            _ => 0,
        };
        self.at += length;
        length > 0
    }

    /// Consumes this ASCII character, if it comes next.
    #[inline]
    pub fn eat(&mut self, byte: u8) -> bool {
        let found = self.byte() == Some(byte) || self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    /// Consumes this string, if it comes next.
    #[inline]
    pub fn eat_text(&mut self, text: &str) -> bool {
        let found =
            self.peek().is_some() && self.text.as_bytes()[self.at..].starts_with(text.as_bytes());
        self.at += if found { text.len() } else { 0 };
        found
    }

    /// Reads a member's name and the colon.
    #[inline]
    pub fn name(&mut self) -> Result<Cow<'a, str>> {
        if !self.eat(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
        let name = self.string()?;
        if self.eat(b':') {
            Ok(name)
        } else {
            Err(self.expected("':'"))
        }
    }

    /// Consumes the comma or closing bracket after an item. Returns `true` for the bracket.
    #[inline]
    pub fn closes(&mut self, bracket: u8) -> Result<bool> {
        if self.eat(b',') {
            Ok(false)
        } else if self.eat(bracket) {
            Ok(true)
        } else {
            Err(self.expected(if bracket == b']' {
                "',' or ']'"
            } else {
                "',' or '}'"
            }))
        }
    }

    /// Skips the next value and returns its text. Objects are only checked for balanced braces.
    pub fn skip(&mut self) -> Result<&'a str> {
        let is_object = self.peek() == Some(b'{');
        let start = self.at;
        if !is_object {
            self.value()?;
            return Ok(&self.text[start..self.at]);
        }

        let mut depth = 0usize;
        let mut is_quoted = false;
        while let Some(byte) = self.byte() {
            self.at += 1;
            match byte {
                b'\\' => self.at = self.text.len().min(self.at + 1),
                b'"' => is_quoted = !is_quoted,
                b'{' if !is_quoted => depth += 1,
                b'}' if !is_quoted && depth == 1 => return Ok(&self.text[start..self.at]),
                b'}' if !is_quoted => depth -= 1,
                _ => {}
            }
        }

        Err(self.expected("'}'"))
    }

    /// Reads a value. One function per JSON type keeps the stack frames small in debug builds.
    #[inline]
    fn parse_nested(&mut self, depth: usize) -> Result<Json<'a>> {
        self.values += 1;
        match self.peek() {
            _ if self.values > self.dialect.max_values => {
                Err(self.count_limit_error(self.dialect.max_values, "values"))
            }
            Some(b'[' | b'{') if depth >= self.dialect.max_depth => Err(self.depth_limit_error()),
            Some(b'[') => self.array(depth + 1),
            Some(b'{') => self.object(depth + 1),
            Some(b'"') => {
                self.at += 1;
                self.string().map(Json::String)
            }
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => self.word(),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json<'a>> {
        self.at += 1;
        let mut items = Vec::new();
        let mut is_closed = self.eat(b']');
        while !is_closed {
            items.push(self.parse_nested(depth)?);
            is_closed = self.closes(b']')?;
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>> {
        self.at += 1;
        let mut members = Vec::new();
        let mut is_closed = self.eat(b'}');
        while !is_closed {
            members.push((self.name()?, self.parse_nested(depth)?));
            is_closed = self.closes(b'}')?;
        }
        Ok(Json::Object(if self.dialect.keeps_repeated_names {
            Members::with_duplicates(members)
        } else {
            members.into()
        }))
    }

    fn word(&mut self) -> Result<Json<'a>> {
        if self.eat_text("null") {
            Ok(Json::Null)
        } else if self.eat_text("true") {
            Ok(Json::Bool(true))
        } else if self.eat_text("false") {
            Ok(Json::Bool(false))
        } else {
            self.parse_non_finite()
        }
    }

    /// Parses `NaN` or an infinity as a string, if the dialect allows them.
    #[cold]
    fn parse_non_finite(&mut self) -> Result<Json<'a>> {
        let rest = self.rest();
        let word = &rest[..rest
            .bytes()
            .take_while(|byte| byte.is_ascii_alphanumeric() || b"+-_".contains(byte))
            .count()];
        let name = match word {
            "NaN" if self.dialect.has_nan => "NaN",
            "Infinity" | "+Infinity" | "+INF" if self.dialect.has_nan => "Infinity",
            "-Infinity" | "-INF" if self.dialect.has_nan => "-Infinity",
            _ => return Err(self.expected("a value")),
        };
        self.at += word.len();
        Ok(Json::String(name.into()))
    }

    /// Consumes one or more digits, and returns their count.
    #[inline]
    fn digits(&mut self) -> Result<usize> {
        let count = self.text.as_bytes()[self.at..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        self.at += count;
        if count == 0 {
            Err(self.expected("a digit"))
        } else {
            Ok(count)
        }
    }

    fn number(&mut self) -> Result<Json<'a>> {
        let start = self.at;
        if self.text.as_bytes()[start..].starts_with(b"-I") {
            return self.parse_non_finite();
        }

        self.at += usize::from(self.byte() == Some(b'-'));
        let begins_with_zero = self.byte() == Some(b'0');
        let mut digits = self.digits()?;
        if begins_with_zero && digits > 1 && !self.dialect.has_leading_zeros {
            self.at = start;
            return Err(self.error("a number has a leading zero"));
        }

        if self.byte() == Some(b'.') {
            self.at += 1;
            digits += self.digits()?;
        }

        if matches!(self.byte(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            digits += self.digits()?;
        }

        if digits > self.dialect.max_digits {
            self.at = start;
            return Err(self.count_limit_error(self.dialect.max_digits, "digits in the number"));
        }

        Ok(Json::Number(self.text[start..self.at].into()))
    }

    /// Parses a string whose opening quote was already consumed.
    #[inline]
    fn string(&mut self) -> Result<Cow<'a, str>> {
        let plain = self.plain();
        if self.byte() != Some(b'"') {
            return self.unescape_rest(plain).map(Cow::Owned);
        }
        self.at += 1;
        Ok(plain.into())
    }

    /// Reads up to the next quote, backslash or control character.
    #[inline]
    fn plain(&mut self) -> &'a str {
        let rest = self.rest();
        let length = rest.bytes().position(needs_escape).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    /// Parses and unescapes the rest of a string. `start` is the escape-free prefix already read.
    fn unescape_rest(&mut self, start: &str) -> Result<String> {
        let mut text = start.to_owned();
        while self.byte() == Some(b'\\') {
            text.push(self.escape()?);
            text.push_str(self.plain());
        }
        match self.byte() {
            Some(b'"') => self.at += 1,
            Some(_) => {
                return Err(self.error(
                    "a line break or another control character in a string needs an escape",
                ));
            }
            None => return Err(self.expected("a closing quote")),
        }
        Ok(text)
    }

    fn escape(&mut self) -> Result<char> {
        if let Some(unit) = self.unit() {
            self.at += 6;
            return char::from_u32(unit.into()).map_or_else(|| self.pair(unit), Ok);
        }
        self.at += 1;
        let index = b"\"\\/bfnrt"
            .iter()
            .position(|letter| Some(*letter) == self.byte());
        let index = index.ok_or_else(|| self.expected("an escape such as \\n, \\\\ or \\u00e9"))?;
        self.at += 1;
        Ok(b"\"\\/\x08\x0c\n\r\t"[index].into())
    }

    /// Reads the second half of a surrogate pair.
    fn pair(&mut self, first: u16) -> Result<char> {
        if let Some(Ok(character)) = self
            .unit()
            .and_then(|second| char::decode_utf16([first, second]).next())
        {
            self.at += 6;
            return Ok(character);
        }
        self.dialect
            .lone_surrogate
            .ok_or_else(|| self.error("unpaired UTF-16 surrogate"))
    }

    /// Returns the UTF-16 unit of the escape `\uXXXX`, if one comes next.
    fn unit(&self) -> Option<u16> {
        let digits = self.rest().get(..6)?.strip_prefix("\\u")?;
        digits.chars().try_fold(0, |unit, digit| {
            Some(unit * 16 + digit.to_digit(16)? as u16)
        })
    }
}
