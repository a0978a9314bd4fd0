//! Finds text or a regular expression in a key, value or header: in the stored bytes, in the text
//! that viewers display, and in the unescaped strings of JSON.

use regex::bytes::{Regex, RegexBuilder};

use crate::json_tokens::{Tokens, is_json, unescaped};
use crate::readable::{self, Layout};

const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ',', ':'];
/// Marks the places between JSON tokens, where spacing has no meaning. It is not valid UTF-8.
const GAP: u8 = 0xff;
const GAP_PATTERN: &str = r"(?-u:\xff)";

#[derive(Clone)]
pub(crate) struct TextSearch {
    pattern: Regex,
    /// For a text search, the pattern for JSON that has a [`GAP`] between its tokens.
    with_gaps: Option<Regex>,
    /// Whether spacing cannot affect the result, so that most records need no parsing.
    is_one_token: bool,
    may_be_hex: bool,
}

impl TextSearch {
    /// Ignores case unless the text has an uppercase letter.
    pub(crate) fn from_text(text: &str) -> Result<TextSearch, regex::Error> {
        let build = |pattern: &str| {
            RegexBuilder::new(pattern)
                .case_insensitive(!text.contains(char::is_uppercase))
                .build()
        };

        // Build a pattern that also matches if JSON has other whitespace around the punctuation.
        let mut with_gaps = String::new();
        for piece in text.split_inclusive(PUNCTUATION) {
            let (padded, sign) = piece.split_at(piece.trim_end_matches(PUNCTUATION).len());
            let token = padded.trim_ascii();
            let (before, after) = padded.split_once(token).unwrap_or_default();
            with_gaps += &format!(
                "(?:{before}|{GAP_PATTERN}){}(?:{after}|{GAP_PATTERN}){}",
                regex::escape(token),
                regex::escape(sign)
            );
        }

        Ok(TextSearch {
            pattern: build(&regex::escape(text))?,
            with_gaps: text
                .contains(PUNCTUATION)
                .then(|| build(&with_gaps))
                .transpose()?,
            is_one_token: !text.contains(PUNCTUATION) && !text.contains('\\'),
            may_be_hex: text
                .trim_start_matches("0x")
                .bytes()
                .all(|byte| byte.is_ascii_hexdigit()),
        })
    }

    pub(crate) fn from_regex(text: &str) -> Result<TextSearch, regex::Error> {
        let pattern = RegexBuilder::new(text).size_limit(1 << 20).build()?;
        Ok(TextSearch {
            pattern,
            with_gaps: None,
            is_one_token: false,
            may_be_hex: true,
        })
    }

    /// `is_hex` is set if the bytes are displayed in hex even if they are text.
    pub(crate) fn is_match(&self, bytes: &[u8], is_hex: bool) -> bool {
        if self.pattern.is_match(bytes) {
            return true;
        }
        if self.may_be_hex && (is_hex || readable::as_text(bytes).is_none()) {
            let mut digits = b"0x".to_vec();
            readable::append_hex(bytes, &mut digits);
            return self.pattern.is_match(&digits);
        }
        let has_escapes = memchr::memchr(b'\\', bytes).is_some();
        if self.is_one_token && !has_escapes {
            return false;
        }
        let shown = readable::render(bytes, Layout::OneLine);
        let is_in_json = |unescapes| self.matches_tokens(&shown, unescapes) && is_json(&shown);
        self.pattern.is_match(shown.as_bytes())
            || (self.with_gaps.is_some() && is_in_json(false))
            || (has_escapes && is_in_json(true))
            || unescaped(bytes).is_some_and(|text| self.pattern.is_match(text.as_bytes()))
    }

    /// Matches against the JSON's tokens, separated by `GAP` if the search text has punctuation.
    /// With `unescapes`, the escapes in strings are decoded first.
    fn matches_tokens(&self, json: &str, unescapes: bool) -> bool {
        let mut text = Vec::with_capacity(2 * json.len());
        for token in Tokens::new(json) {
            match (unescapes && token.contains('\\')).then(|| serde_json::from_str::<String>(token))
            {
                Some(Ok(string)) => text.extend(format!("\"{string}\"").bytes()),
                _ => text.extend_from_slice(token.as_bytes()),
            }
            text.extend(self.with_gaps.is_some().then_some(GAP));
        }
        self.with_gaps
            .as_ref()
            .unwrap_or(&self.pattern)
            .is_match(&text)
    }
}
