//! Parses JAAS text: `CLASS required key="value" … ;`, and in a file `Section { … };` around it.
//!
//! Errors give a position and never quote the text, because any word of it may be a password.
//!
//! Sources: `JaasConfig`, and Java's `ConfigFile` and `StreamTokenizer`.
//!
//! Differs: a number needs no quotes. A quote that is not closed and a single `/` are errors; Java
//! takes the rest of the line as the value or as a comment.

use std::collections::BTreeMap;

use crate::secret::Secret;

/// A JAAS login module: its class name and options.
#[derive(Clone, Debug, Default)]
pub struct LoginModule {
    pub class: String,
    pub options: BTreeMap<String, Secret>,
}

impl LoginModule {
    /// Returns an option's trimmed value, or `None` if it is unset or empty.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.options
            .get(key)
            .map(|value| value.expose().trim())
            .filter(|value| !value.is_empty())
    }

    /// Returns the options whose names start with `prefix`, with the prefix stripped.
    pub fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.options
            .iter()
            .filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.expose())))
    }
}

/// Parses the value of `sasl.jaas.config`.
pub fn parse_property(text: &str) -> Result<LoginModule, String> {
    let mut parser = Parser::new(text);
    let module = parser.module()?;
    if parser.rest.is_empty() {
        Ok(module)
    } else {
        Err(parser.expected("nothing after the first login module"))
    }
}

/// Parses a JAAS file into the login modules of each section.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, String> {
    let mut parser = Parser::new(text);
    let mut sections = BTreeMap::new();
    while !parser.rest.is_empty() {
        let name = parser.value("the name of a section, such as KafkaServer,")?;
        parser.require('{')?;
        let mut modules = Vec::new();
        while !parser.take('}') {
            modules.push(parser.module()?);
        }
        parser.require(';')?;
        if sections.insert(name.clone(), modules).is_some() {
            return Err(format!("the section {name:?} occurs twice"));
        }
    }
    Ok(sections)
}

#[derive(Clone, Copy)]
struct Parser<'a> {
    text: &'a str,
    /// The unparsed input, starting at the next token.
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Parser<'a> {
        Parser {
            text,
            rest: skip_blanks(text),
        }
    }

    /// Parses one login module: `CLASS FLAG key=value ... ;`. The flag is checked, but not kept.
    fn module(&mut self) -> Result<LoginModule, String> {
        const FLAG: &str = "the word required";
        let class = self.value("the class of a login module")?;
        let before_flag = *self;
        if !["required", "requisite", "sufficient", "optional"]
            .contains(&self.value(FLAG)?.to_lowercase().as_str())
        {
            return Err(before_flag.expected(FLAG));
        }
        let mut options = BTreeMap::new();
        while !self.take(';') {
            let key = self.value("key=\"value\" or the closing ';'")?;
            self.require('=')?;
            options.insert(key, Secret::new(self.value("a value in straight quotes")?));
        }
        Ok(LoginModule { class, options })
    }

    /// Parses a bare word or a quoted string.
    fn value(&mut self, what: &str) -> Result<String, String> {
        let (value, rest) = if self.rest.starts_with(['"', '\'']) {
            unquote(self.rest).ok_or_else(|| self.expected("a closing quote for the string"))?
        } else {
            let rest = self
                .rest
                .trim_start_matches(|c: char| c.is_alphanumeric() || "._-$*".contains(c));
            if rest.len() == self.rest.len() {
                return Err(self.expected(what));
            }
            (self.rest[..self.rest.len() - rest.len()].to_owned(), rest)
        };
        self.rest = skip_blanks(rest);
        Ok(value)
    }

    fn take(&mut self, sign: char) -> bool {
        self.rest
            .strip_prefix(sign)
            .inspect(|rest| self.rest = skip_blanks(rest))
            .is_some()
    }

    fn require(&mut self, sign: char) -> Result<(), String> {
        if self.take(sign) {
            Ok(())
        } else {
            Err(self.expected(&format!("'{sign}'")))
        }
    }

    fn expected(&self, what: &str) -> String {
        if self.rest.is_empty() {
            return format!("expected {what} at the end");
        }
        let read = &self.text[..self.text.len() - self.rest.len()];
        let column = read.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!(
            "expected {what} at line {}, column {column}",
            read.split('\n').count()
        )
    }
}

fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches(|c: char| c <= ' ' || c.is_whitespace());
        if text.starts_with("//") {
            text = text.trim_start_matches(|c| c != '\n' && c != '\r');
        } else if let Some(comment) = text.strip_prefix("/*") {
            text = comment.split_once("*/").map_or("", |(_, rest)| rest);
        } else {
            return text;
        }
    }
}

/// Parses the quoted string at the start of `text`. Returns its value and the remaining input.
fn unquote(text: &str) -> Option<(String, &str)> {
    let mut chars = text.chars();
    let quote = chars.next()?;
    let mut value = String::new();
    loop {
        match chars.next()? {
            '\n' | '\r' => return None,
            '\\' => value.push(unescape(&mut chars)?),
            c if c == quote => return Some((value, chars.as_str())),
            c => value.push(c),
        }
    }
}

/// Parses the escape sequence after a backslash.
fn unescape(chars: &mut std::str::Chars<'_>) -> Option<char> {
    let text = chars.as_str();
    Some(match chars.next()? {
        // An octal escape, of at most `\377`.
        first @ '0'..='7' => {
            let digits = text
                .chars()
                .take(if first <= '3' { 3 } else { 2 })
                .take_while(|c| c.is_digit(8))
                .count();
            *chars = text[digits..].chars();
            char::from(u8::from_str_radix(&text[..digits], 8).ok()?)
        }
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other => other,
    })
}
