//! Parses JSON as Connect's Jackson does: numbers may have leading zeros, and keep all their digits.

use std::borrow::Cow;

use ottla_java::decimal::MAX_TEXT;

use crate::{ConnectError, Result};

/// The deepest nesting of arrays and objects. Everything that walks a value recurses.
pub const MAX_DEPTH: usize = 200;

pub type Members<'a> = [(Cow<'a, str>, Node<'a>)];

#[derive(Clone, Debug, PartialEq)]
pub enum Node<'a> {
    Null,
    Boolean(bool),
    Integer(&'a str),
    /// A number with a point or an exponent.
    Real(&'a str),
    Text(Cow<'a, str>),
    Array(Vec<Node<'a>>),
    /// A name may occur twice. The last one counts.
    Object(Vec<(Cow<'a, str>, Node<'a>)>),
}

impl<'a> Node<'a> {
    pub fn get(&self, name: &str) -> Option<&Node<'a>> {
        let Node::Object(members) = self else { return None };
        members.iter().rfind(|(key, _)| key == name).map(|(_, node)| node)
    }

    pub fn text(&self) -> Option<&str> {
        if let Node::Text(text) = self { Some(text) } else { None }
    }

    /// Returns Jackson's name for the kind of node.
    pub fn kind(&self) -> &'static str {
        match self {
            Node::Null => "NULL",
            Node::Boolean(_) => "BOOLEAN",
            Node::Integer(_) | Node::Real(_) => "NUMBER",
            Node::Text(_) => "STRING",
            Node::Array(_) => "ARRAY",
            Node::Object(_) => "OBJECT",
        }
    }
}

/// Returns the text of a document in UTF-8 or UTF-16, without its byte order mark.
pub fn text_of(bytes: &[u8]) -> Result<Cow<'_, str>> {
    let (bytes, unit): (_, fn([u8; 2]) -> u16) = match bytes {
        [0, 0, ..] => return Err(ConnectError::data("the bytes begin with zeros, as a Schema Registry's records do. Use their converter")),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0, _, ..] => (bytes, u16::from_be_bytes),
        [_, 0, ..] => (bytes, u16::from_le_bytes),
        _ => {
            let text = str::from_utf8(bytes).map_err(|error| ConnectError::data(format!("byte {} is not UTF-8", error.valid_up_to())))?;
            return Ok(text.strip_prefix('\u{feff}').unwrap_or(text).into());
        }
    };
    let units: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| unit(*pair)).collect();
    String::from_utf16(&units).map(Cow::Owned).map_err(|_| ConnectError::data("the bytes are neither UTF-8 nor UTF-16"))
}

pub struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str) -> Parser<'a> {
        Parser { text, at: 0 }
    }

    /// Reads the first value, and leaves what follows it. An empty document is null.
    pub fn document(&mut self) -> Result<Node<'a>> {
        if self.peek().is_none() {
            return Ok(Node::Null);
        }
        let node = self.value(0)?;
        let ends_itself = matches!(node, Node::Text(_) | Node::Array(_) | Node::Object(_));
        if !ends_itself && self.byte().is_some_and(|byte| !byte.is_ascii_whitespace()) {
            return Err(self.expected("the end of the value"));
        }
        Ok(node)
    }

    /// Returns the bytes that have been read.
    pub fn position(&self) -> usize {
        self.at
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Returns the next byte that is not white space.
    pub fn peek(&mut self) -> Option<u8> {
        while matches!(self.byte(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        self.byte()
    }

    pub fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    /// Passes over this text, if it comes next.
    pub fn eat_text(&mut self, text: &str) -> bool {
        let found = self.peek().is_some() && self.text.as_bytes()[self.at..].starts_with(text.as_bytes());
        self.at += if found { text.len() } else { 0 };
        found
    }

    #[cold]
    pub fn expected(&self, what: &str) -> ConnectError {
        ConnectError::data(format!("expected {what} at byte {} of the JSON", self.at))
    }

    /// Reads a member's name and the colon.
    pub fn name(&mut self) -> Result<Cow<'a, str>> {
        if !self.eat(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
        let name = self.string()?;
        if self.eat(b':') { Ok(name) } else { Err(self.expected("':'")) }
    }

    /// Reads what follows an item, and returns whether it is the closing bracket.
    pub fn closes(&mut self, bracket: u8) -> Result<bool> {
        if self.eat(b',') {
            Ok(false)
        } else if self.eat(bracket) {
            Ok(true)
        } else {
            Err(self.expected(if bracket == b']' { "',' or ']'" } else { "',' or '}'" }))
        }
    }

    /// Returns the text of the next value. Of an object, it checks only that its braces close.
    pub fn skip(&mut self) -> Result<&'a str> {
        let (is_object, start) = (self.peek() == Some(b'{'), self.at);
        if !is_object {
            self.value(1)?;
            return Ok(&self.text[start..self.at]);
        }
        let (mut open, mut is_quoted) = (0usize, false);
        while let Some(byte) = self.byte() {
            self.at += 1;
            match byte {
                b'\\' => self.at += 1,
                b'"' => is_quoted = !is_quoted,
                b'{' if !is_quoted => open += 1,
                b'}' if !is_quoted && open == 1 => return Ok(&self.text[start..self.at]),
                b'}' if !is_quoted => open -= 1,
                _ => {}
            }
        }
        Err(self.expected("'}'"))
    }

    pub fn value(&mut self, depth: usize) -> Result<Node<'a>> {
        match self.peek() {
            Some(b'[' | b'{') if depth >= MAX_DEPTH => Err(self.expected(&format!("at most {MAX_DEPTH} levels of nesting"))),
            Some(b'[') => {
                self.at += 1;
                let (mut items, mut is_closed) = (Vec::new(), self.eat(b']'));
                while !is_closed {
                    items.push(self.value(depth + 1)?);
                    is_closed = self.closes(b']')?;
                }
                Ok(Node::Array(items))
            }
            Some(b'{') => {
                self.at += 1;
                let (mut members, mut is_closed) = (Vec::new(), self.eat(b'}'));
                while !is_closed {
                    members.push((self.name()?, self.value(depth + 1)?));
                    is_closed = self.closes(b'}')?;
                }
                Ok(Node::Object(members))
            }
            Some(b'"') => {
                self.at += 1;
                self.string().map(Node::Text)
            }
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.eat_text("null") => Ok(Node::Null),
            _ if self.eat_text("true") => Ok(Node::Boolean(true)),
            _ if self.eat_text("false") => Ok(Node::Boolean(false)),
            _ => Err(self.expected("a value")),
        }
    }

    fn digits(&mut self) -> Result<()> {
        let count = self.text.as_bytes()[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { Err(self.expected("a digit")) } else { Ok(()) }
    }

    fn number(&mut self) -> Result<Node<'a>> {
        let start = self.at;
        self.at += usize::from(self.byte() == Some(b'-'));
        self.digits()?;
        let end_of_integer = self.at;
        if self.byte() == Some(b'.') {
            self.at += 1;
            self.digits()?;
        }
        if matches!(self.byte(), Some(b'e' | b'E')) {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        match &self.text[start..self.at] {
            text if text.len() > MAX_TEXT => Err(self.expected(&format!("a number of at most {MAX_TEXT} characters"))),
            text if self.at == end_of_integer => Ok(Node::Integer(text)),
            text => Ok(Node::Real(text)),
        }
    }

    /// Reads a string from behind its opening quote.
    fn string(&mut self) -> Result<Cow<'a, str>> {
        let mut unescaped = String::new();
        loop {
            let rest = &self.text[self.at..];
            let plain = &rest[..rest.bytes().position(|byte| byte == b'"' || byte == b'\\' || byte < b' ').unwrap_or(rest.len())];
            self.at += plain.len();
            match self.byte() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(if unescaped.is_empty() { plain.into() } else { (unescaped + plain).into() });
                }
                Some(b'\\') => {
                    unescaped.push_str(plain);
                    unescaped.push(self.escape().ok_or_else(|| self.expected("a valid escape"))?);
                }
                _ => return Err(self.expected("a closing quote")),
            }
        }
    }

    /// Half of a surrogate pair becomes U+FFFD, because a Rust string cannot hold it.
    fn escape(&mut self) -> Option<char> {
        if let Some(unit) = self.unit() {
            self.at += 6;
            if let (0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) = (unit, self.unit()) {
                self.at += 6;
                return char::from_u32(0x1_0000 + ((unit - 0xd800) << 10) + (low - 0xdc00));
            }
            return Some(char::from_u32(unit).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        let letter = self.text.as_bytes().get(self.at + 1)?;
        let index = b"\"\\/bfnrt".iter().position(|known| known == letter)?;
        self.at += 2;
        Some(b"\"\\/\x08\x0c\n\r\t"[index].into())
    }

    fn unit(&self) -> Option<u32> {
        self.text.get(self.at..self.at + 6)?.strip_prefix("\\u")?.chars().try_fold(0, |unit, digit| Some(unit * 16 + digit.to_digit(16)?))
    }
}
