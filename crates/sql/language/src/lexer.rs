//! A lossless tokenizer, so that the shell can highlight and complete text that does not parse.

use crate::error::Span;

/// Reserved words, which must be quoted to be identifiers. Sorted.
#[rustfmt::skip]
const RESERVED: &[&str] = &[
    "ADVANCE", "ALL", "AND", "AS", "AT", "BEGINNING", "BETWEEN", "BY", "CASE", "CAST", "CATALOG", "CONNECTOR", "CONNECTORS", "CREATE",
    "DAYS", "DECIMAL", "DELETE", "DESCRIBE", "DISTINCT", "DROP", "ELSE", "END", "EXISTS", "EXPORT", "EXTENDED", "FALSE", "FROM", "FULL",
    "GROUP", "HAVING", "HOPPING", "HOURS", "IN", "INNER", "INSERT", "INTO", "IS", "JOIN", "LEFT", "LIKE", "LIMIT", "LIST", "LOAD",
    "MATERIALIZED", "MILLISECOND", "MILLISECONDS", "MINUTES", "MONTHS", "NAMESPACE", "NOT", "NULL", "ON", "OR", "OUTER", "PAUSE", "PRINT",
    "PROPERTIES", "QUERIES", "QUERY", "RENAME", "RESUME", "RETENTION", "RIGHT", "RUN", "SAMPLE", "SCRIPT", "SECONDS", "SELECT", "SIZE",
    "STREAM", "STREAMS", "TABLE", "TERMINATE", "THEN", "TO", "TOPIC", "TOPICS", "TRUE", "TUMBLING", "UNSET", "VALUES", "VIEW", "WHEN",
    "WHERE", "WINDOW", "WITH", "WITHIN", "YEARS",
];

/// All keywords, sorted.
#[rustfmt::skip]
pub const KEYWORDS: &[&str] = &[
    "ADD", "ADVANCE", "ALL", "ALTER", "AND", "ARRAY", "AS", "ASSERT", "BEGINNING", "BETWEEN", "BIGINT", "BOOLEAN", "BY", "BYTES", "CASE",
    "CAST", "CHANGES", "COLUMN", "CONNECTOR", "CONNECTORS", "CREATE", "DATE", "DAY", "DAYS", "DECIMAL", "DEFINE", "DELETE", "DESCRIBE",
    "DISTINCT", "DOUBLE", "DROP", "ELSE", "EMIT", "END", "ESCAPE", "EXISTS", "EXPLAIN", "EXTENDED", "FALSE", "FINAL", "FROM", "FULL",
    "FUNCTION", "FUNCTIONS", "GRACE", "GROUP", "HAVING", "HEADER", "HEADERS", "HOPPING", "HOUR", "HOURS", "IF", "IN", "INNER", "INSERT",
    "INT", "INTEGER", "INTERVAL", "INTO", "IS", "JOIN", "KEY", "LEFT", "LIKE", "LIMIT", "LIST", "MAP", "MILLISECOND", "MILLISECONDS",
    "MINUTE", "MINUTES", "NOT", "NULL", "ON", "OR", "OUTER", "PARTITION", "PAUSE", "PERIOD", "PLUGINS", "PRIMARY", "PRINT", "PROPERTIES",
    "QUERIES", "REPLACE", "RESUME", "RETENTION", "RIGHT", "RUN", "SAMPLE", "SCHEMA", "SCRIPT", "SECOND", "SECONDS", "SELECT", "SESSION",
    "SET", "SHOW", "SINK", "SIZE", "SOURCE", "STREAM", "STREAMS", "STRING", "STRUCT", "SUBJECT", "SYSTEM", "TABLE", "TABLES", "TERMINATE",
    "THEN", "TIME", "TIMEOUT", "TIMESTAMP", "TOPIC", "TOPICS", "TRUE", "TUMBLING", "TYPE", "TYPES", "UNDEFINE", "UNSET", "VALUES",
    "VARCHAR", "VARIABLES", "WHEN", "WHERE", "WINDOW", "WITH", "WITHIN",
];

/// Whether `word` is reserved, ignoring case.
pub fn is_reserved(word: &str) -> bool {
    RESERVED
        .binary_search_by(|reserved| {
            reserved
                .bytes()
                .cmp(word.bytes().map(|byte| byte.to_ascii_uppercase()))
        })
        .is_ok()
}

/// Whether the name parses back unchanged when unquoted.
pub(crate) fn is_plain_identifier(name: &str) -> bool {
    !name.is_empty()
        && scan(name) == (TokenKind::Word, name.len())
        && !name.bytes().any(|byte| byte.is_ascii_lowercase())
        && !is_reserved(name)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// A keyword, or a name without quotes.
    Word,
    /// A name in double quotes or backquotes.
    QuotedName,
    String,
    Integer,
    /// A number with a point and no exponent.
    Decimal,
    /// A number with an exponent.
    Float,
    /// `${name}`.
    Variable,
    /// An operator or a mark of punctuation.
    Symbol,
    Whitespace,
    Comment,
    /// A comment that begins with `--@`.
    Directive,
    /// A string, quoted name or comment without its closing delimiter.
    Unterminated,
    /// A character that is invalid in SQL.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    pub kind: TokenKind,
    /// The token's source text, including any quotes.
    pub text: &'a str,
    pub place: Span,
}

impl Token<'_> {
    /// Whether this is the given keyword, in any case, or the given symbol.
    pub fn is(&self, text: &str) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Symbol)
            && self.text.eq_ignore_ascii_case(text)
    }

    /// Whether the grammar ignores the token.
    pub fn is_trivia(&self) -> bool {
        matches!(
            self.kind,
            TokenKind::Whitespace | TokenKind::Comment | TokenKind::Directive
        )
    }

    /// Returns the token's text, unquoted if it is a string or quoted name.
    pub fn unquoted(&self) -> String {
        if !matches!(self.kind, TokenKind::String | TokenKind::QuotedName) {
            return self.text.to_owned();
        }
        let quote = &self.text[..1];
        self.text[1..self.text.len() - 1].replace(&quote.repeat(2), quote)
    }
}

/// Returns the name of a confusable character, such as a pasted curly quote, and a suggested fix.
pub(crate) fn describe_confusable(token: &Token<'_>) -> Option<(&'static str, &'static str)> {
    Some(
        match token
            .text
            .chars()
            .next()
            .filter(|_| token.kind == TokenKind::Unknown)?
        {
            '\u{a0}' | '\u{2007}' | '\u{202f}' => {
                ("a no-break space", "Replace it with an ordinary space.")
            }
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' => ("invisible", "Delete it."),
            '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{b4}' => (
                "a typographic quote",
                "Use ' for strings and \" for identifiers.",
            ),
            '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "Write - instead."),
            other if other.is_whitespace() => {
                ("an unusual space", "Replace it with an ordinary space.")
            }
            _ => return None,
        },
    )
}

/// All tokens of `text`, with whitespace and comments.
pub fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    tokens_from(
        text,
        Span {
            start: 0,
            end: 0,
            line: 1,
            column: 1,
        },
    )
}

/// Tokenizes a fragment that starts at position `origin` in a larger script.
pub(crate) fn tokens_from(mut text: &str, origin: Span) -> impl Iterator<Item = Token<'_>> {
    let Span {
        mut start,
        mut line,
        mut column,
        ..
    } = origin;

    std::iter::from_fn(move || {
        if text.is_empty() {
            return None;
        }

        let (kind, length) = scan(text);
        let (token, rest) = text.split_at(length);
        let place = Span {
            start,
            end: start.saturating_add(u32::try_from(length).unwrap_or(u32::MAX)),
            line,
            column,
        };

        for character in token.chars() {
            match character {
                '\n' => (line, column) = (line.saturating_add(1), 1),
                BYTE_ORDER_MARK => {}
                _ => column = column.saturating_add(1),
            }
        }

        text = rest;
        start = place.end;
        Some(Token {
            kind,
            text: token,
            place,
        })
    })
}

const BYTE_ORDER_MARK: char = '\u{feff}';

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'@')
}

/// Returns the end offset of the run of bytes matching `test`, starting at `from`.
fn scan_while(bytes: &[u8], from: usize, test: impl Fn(u8) -> bool) -> usize {
    from + bytes[from..].iter().take_while(|byte| test(**byte)).count()
}

/// Returns the kind and length of the first token. `text` must not be empty.
fn scan(text: &str) -> (TokenKind, usize) {
    let bytes = text.as_bytes();
    match bytes {
        [b' ' | b'\t' | b'\r' | b'\n', ..] => (
            TokenKind::Whitespace,
            scan_while(bytes, 0, |byte| {
                matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
            }),
        ),
        [b'-', b'-', rest @ ..] => {
            let kind = if rest.starts_with(b"@") {
                TokenKind::Directive
            } else {
                TokenKind::Comment
            };
            (
                kind,
                scan_while(bytes, 2, |byte| !matches!(byte, b'\r' | b'\n')),
            )
        }
        [b'/', b'*', ..] => text[2..]
            .find("*/")
            .map_or((TokenKind::Unterminated, text.len()), |end| {
                (TokenKind::Comment, end + 4)
            }),
        [b'\'', ..] => scan_quoted(bytes, TokenKind::String),
        [b'"' | b'`', ..] => scan_quoted(bytes, TokenKind::QuotedName),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => scan_number(bytes),
        [b'A'..=b'Z' | b'a'..=b'z' | b'_', ..] => {
            (TokenKind::Word, scan_while(bytes, 0, is_word_byte))
        }
        [b'$', b'{', b'A'..=b'Z' | b'a'..=b'z' | b'_', ..] => {
            let end = scan_while(bytes, 2, is_word_byte);
            if bytes.get(end) == Some(&b'}') {
                (TokenKind::Variable, end + 1)
            } else {
                (TokenKind::Unknown, 1)
            }
        }
        [b'<' | b'-' | b'=', b'>', ..]
        | [b'!' | b'<' | b'>' | b':', b'=', ..]
        | [b'|', b'|', ..] => (TokenKind::Symbol, 2),
        [first, ..] if b"=<>+-*/%()[],.;".contains(first) => (TokenKind::Symbol, 1),
        _ if text.starts_with(BYTE_ORDER_MARK) => {
            (TokenKind::Whitespace, BYTE_ORDER_MARK.len_utf8())
        }
        _ => (
            TokenKind::Unknown,
            text.chars().next().map_or(0, char::len_utf8),
        ),
    }
}

fn scan_quoted(bytes: &[u8], kind: TokenKind) -> (TokenKind, usize) {
    let quote = bytes[0];
    let mut end = 1;
    loop {
        end = scan_while(bytes, end, |byte| byte != quote);
        if end == bytes.len() {
            return (TokenKind::Unterminated, end);
        }
        if bytes.get(end + 1) != Some(&quote) {
            return (kind, end + 1);
        }
        end += 2;
    }
}

fn scan_number(bytes: &[u8]) -> (TokenKind, usize) {
    let digits = |from| scan_while(bytes, from, |byte| byte.is_ascii_digit());
    let mut kind = TokenKind::Integer;
    let mut end = digits(0);
    if bytes.get(end) == Some(&b'.') {
        kind = TokenKind::Decimal;
        end = digits(end + 1);
    }
    match bytes[end..] {
        [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => {
            (kind, end) = (TokenKind::Float, digits(end + 2))
        }
        _ => {}
    }
    // A name may begin with a digit, and the longest match wins.
    let word = scan_while(bytes, 0, is_word_byte);
    if word > end {
        (TokenKind::Word, word)
    } else {
        (kind, end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn keyword_lists_are_sorted() {
        assert!(RESERVED.is_sorted() && KEYWORDS.is_sorted());
    }

    #[test]
    fn leading_digits_use_the_longest_match() {
        use TokenKind::{Decimal, Float, Integer, Word};
        for (text, kind) in [
            ("12", Integer),
            ("1.", Decimal),
            (".5", Decimal),
            ("1e5", Float),
            ("1.E-5", Float),
            ("1e5x", Word),
            ("2nd", Word),
        ] {
            assert_eq!(scan(text), (kind, text.len()), "{text}");
        }
    }

    #[test]
    fn an_empty_comment_ends_with_its_line() {
        let words: Vec<_> = tokens("--\nSHOW")
            .filter(|token| !token.is_trivia())
            .map(|token| (token.text, token.place.line))
            .collect();
        assert_eq!(words, [("SHOW", 2)]);
    }

    proptest! {
        #[test]
        fn tokens_cover_the_text(text in "[-'\"`/*${}a1.eE+<>=; \n@é\u{feff}]{0,40}") {
            let mut joined = String::new();
            for token in tokens(&text) {
                prop_assert_eq!(&text[token.place.start as usize..token.place.end as usize], token.text);
                token.unquoted();
                joined.push_str(token.text);
            }
            prop_assert_eq!(joined, text);
        }
    }
}
