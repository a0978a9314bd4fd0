//! Pretty-prints a key, value or header as JSON, text or hex, in tokens that can be coloured.
//!
//! Invariant: only [`TokenKind::Break`] and [`TokenKind::Tab`] pieces contain terminal control
//! characters. In JSON, only the whitespace between tokens and unnecessary escapes such as `\u00fc`
//! change.

use ottla_java::text::binary_integer;
pub use ottla_java::text::{as_text, hex_text};
use ottla_wire::common::escape;

use crate::json_tokens::{Tokens, is_json};

/// The maximum indentation. Without a limit, output would be quadratic in the depth.
const INDENTATION: &str = "                                                                ";
const INDENT: usize = 2;

/// The syntax class of a piece of output, for colouring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// Non-JSON text, or JSON punctuation and whitespace.
    Plain,
    /// A JSON object key, including its quotes.
    Name,
    String,
    Number,
    /// `true`, `false` or `null`.
    Literal,
    /// Bytes that are not text, as in `0x00ff`.
    Hex,
    /// An escaped control character, such as `\u001b`.
    Escape,
    /// A line feed. Only emitted with [`Layout::Indented`].
    Break,
    /// A tab in text. Only emitted with [`Layout::Indented`].
    Tab,
}

impl TokenKind {
    /// Returns the ANSI colour index (0-7). Avoids yellow, blue, black and white, which are hard to
    /// read on light or dark backgrounds. Object keys are bold instead.
    pub fn color(self) -> Option<u8> {
        match self {
            TokenKind::Escape => Some(1),
            TokenKind::String => Some(2),
            TokenKind::Number | TokenKind::Literal => Some(5),
            TokenKind::Hex => Some(6),
            TokenKind::Plain | TokenKind::Name | TokenKind::Break | TokenKind::Tab => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Compact JSON, or text with newlines and tabs escaped.
    OneLine,
    /// Pretty-printed JSON, or text with its line breaks preserved.
    Indented,
}

/// Renders `bytes`, calling `each` for every output token.
pub fn render_tokens(bytes: &[u8], layout: Layout, each: &mut dyn FnMut(TokenKind, &str)) {
    match as_text(bytes) {
        Some(text) if text.trim_ascii_start().starts_with(['{', '[']) && is_json(text) => {
            render_json(text, layout, each)
        }
        Some(text) => render_text(text, TokenKind::Plain, layout, each),
        None => {
            let mut digits = b"0x".to_vec();
            append_hex(bytes, &mut digits);
            each(TokenKind::Hex, &String::from_utf8_lossy(&digits));
        }
    }
}

/// Renders `bytes` without colours.
pub fn render(bytes: &[u8], layout: Layout) -> String {
    let mut text = String::with_capacity(bytes.len());
    render_tokens(bytes, layout, &mut |_, token| text.push_str(token));
    text
}

/// Like [`render_tokens`], but guesses what binary data is: it shows mostly readable bytes as text
/// with escapes, and adds the number that 4 or 8 bytes may be. Only for output that people read.
pub fn render_with_guesses(bytes: &[u8], layout: Layout, each: &mut dyn FnMut(TokenKind, &str)) {
    if let Some(number) = binary_integer(bytes) {
        let name = if bytes.len() == 4 { "integer" } else { "long" };
        render_tokens(bytes, layout, each);
        each(TokenKind::Plain, &format!(" (as {name}: {number})"));
    } else if as_text(bytes).is_none() && is_mostly_readable(bytes) {
        for chunk in bytes.utf8_chunks() {
            render_text(chunk.valid(), TokenKind::Plain, Layout::OneLine, each);
            for byte in chunk.invalid() {
                each(TokenKind::Escape, &format!("\\x{byte:02x}"));
            }
        }
    } else {
        render_tokens(bytes, layout, each);
    }
}

/// Returns whether words make up much of the bytes, which is rare in ids and compressed data. Only
/// the beginning counts, so that a record looks the same in a list that shortens it.
fn is_mostly_readable(bytes: &[u8]) -> bool {
    let beginning = &bytes[..bytes.len().min(256)];
    let readable: usize = beginning
        .utf8_chunks()
        .flat_map(|chunk| chunk.valid().split(char::is_control))
        .filter(|run| run.chars().count() >= 4)
        .map(str::len)
        .sum();
    readable * 2 > beginning.len() || (readable >= 10 && readable * 4 >= beginning.len())
}

/// Returns whether the bytes are text of several lines, such as a stack trace.
pub fn has_several_lines(bytes: &[u8]) -> bool {
    as_text(bytes).is_some_and(|text| text.trim_end().contains('\n'))
}

/// Renders each line of a header's text on an indented line of its own, below the header's name.
pub fn render_lines(bytes: &[u8], each: &mut dyn FnMut(TokenKind, &str)) {
    for line in String::from_utf8_lossy(bytes).lines() {
        new_line(1, each);
        render_text(line, TokenKind::Plain, Layout::Indented, each);
    }
}

/// Checks for a zero magic byte and a nonzero schema id. Only a hint: large numbers match too.
pub fn may_have_schema_id(bytes: &[u8]) -> bool {
    matches!(
        bytes,
        [0, id @ ..] if id.first_chunk::<4>().is_some_and(|id| i32::from_be_bytes(*id) > 0)
    )
}

pub fn append_hex(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend(
        bytes
            .iter()
            .flat_map(|byte| [byte >> 4, byte & 15])
            .map(|digit| b"0123456789abcdef"[usize::from(digit)]),
    );
}

fn render_text(text: &str, kind: TokenKind, layout: Layout, each: &mut dyn FnMut(TokenKind, &str)) {
    let mut done = 0;
    for (at, control) in text.match_indices(escape::is_terminal_control) {
        if at > done {
            each(kind, &text[done..at]);
        }
        done = at + control.len();
        match (control, layout) {
            ("\n", Layout::Indented) => each(TokenKind::Break, control),
            ("\t", Layout::Indented) => each(TokenKind::Tab, control),
            _ => each(TokenKind::Escape, &escape::escaped(control, &[])),
        }
    }
    if done < text.len() {
        each(kind, &text[done..]);
    }
}

fn render_json(text: &str, layout: Layout, each: &mut dyn FnMut(TokenKind, &str)) {
    // Levels too deep to indent are written on one line.
    let has_lines =
        |depth: usize| layout == Layout::Indented && depth * INDENT <= INDENTATION.len();
    let mut tokens = Tokens::new(text);
    let mut depth = 0;
    while let Some(token) = tokens.next() {
        match token.as_bytes()[0] {
            b'{' | b'[' if matches!(tokens.peek(), Some(b'}' | b']')) => {
                each(TokenKind::Plain, token);
                each(TokenKind::Plain, tokens.next().unwrap_or_default());
            }
            first @ (b'{' | b'[' | b',') => {
                each(TokenKind::Plain, token);
                depth += usize::from(first != b',');
                if has_lines(depth) {
                    new_line(depth, each);
                }
            }
            b'}' | b']' => {
                if has_lines(depth) {
                    new_line(depth - 1, each);
                }
                depth -= 1;
                each(TokenKind::Plain, token);
            }
            b':' => each(TokenKind::Plain, if has_lines(depth) { ": " } else { ":" }),
            b'"' => {
                let kind = if tokens.peek() == Some(b':') {
                    TokenKind::Name
                } else {
                    TokenKind::String
                };
                render_text(
                    with_fewest_escapes(token).as_deref().unwrap_or(token),
                    kind,
                    layout,
                    each,
                );
            }
            b't' | b'f' | b'n' => each(TokenKind::Literal, token),
            _ => each(TokenKind::Number, token),
        }
    }
}

/// Rewrites a JSON string. Returns `None` if it has no escapes, or has an unpaired surrogate.
fn with_fewest_escapes(string: &str) -> Option<String> {
    let text: String = string
        .contains('\\')
        .then(|| serde_json::from_str(string))?
        .ok()?;
    serde_json::to_string(&text).ok()
}

fn new_line(depth: usize, each: &mut dyn FnMut(TokenKind, &str)) {
    each(TokenKind::Break, "\n");
    if depth > 0 {
        each(TokenKind::Plain, &INDENTATION[..depth * INDENT]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_guess_shows_the_words_and_numbers_of_binary_data() {
        for (bytes, guessed) in [
            (&b"failed for M\xc3"[..], r"failed for M\xc3"),
            (
                b"\x81\xa3msg\xa9\x1b[2J paid",
                r"\x81\xa3msg\xa9\u001b[2J paid",
            ),
            (b"\0\0\0\0\0\0\0\xc8", "0x00000000000000c8 (as long: 200)"),
            (b"\0\0\0\0\x01\x06Ada", "0x000000000106416461"),
        ] {
            let mut text = String::new();
            render_with_guesses(bytes, Layout::Indented, &mut |_, token| {
                text.push_str(token)
            });
            assert_eq!(text, guessed);
            assert_eq!(render(bytes, Layout::Indented), hex_text(bytes));
        }
    }
}
