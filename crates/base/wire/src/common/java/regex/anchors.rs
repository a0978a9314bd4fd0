//! Translates `^`, `$`, `\Z` and `\b`.
//!
//! Java's exact semantics need look-around, and so backtracking. The engine's anchors agree on
//! nearly all inputs and match in linear time. The quick translation uses them and records its
//! [`FastPathLimitations`]; only such inputs need the exact translation.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::reader::Flags;

/// The line terminators that the engine does not know.
const RARE_TERMINATOR: &str = r"[\x{85}\x{2028}\x{2029}]";

/// Java's `\b`: words have letters, digits, `_`, and combining marks after a letter or digit.
const WORD_BOUNDARY: &str = concat!(
    r"(?:(?<=[\p{L}\p{Nd}]\p{Mn}*)(?![\p{L}\p{Nd}_\p{Mn}])",
    r"|(?<=_)(?![\p{L}\p{Nd}_])",
    r"|(?=[\p{L}\p{Nd}_])(?<!_)(?<![\p{L}\p{Nd}]\p{Mn}*))",
);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Precision {
    /// Avoids backtracking where possible, but is incorrect for some inputs.
    Quick,
    Exact,
}

/// The kinds of input for which the fast translation may be incorrect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FastPathLimitations {
    /// The text is empty or ends with a line terminator.
    pub(super) empty_last_line: bool,
    rare_terminator: bool,
    /// The input has a character that is a word character for the engine, but not always for Java.
    disputed_word_character: bool,
}

impl FastPathLimitations {
    /// Returns whether `text` has a feature on which the engine's anchors may disagree with Java's.
    pub(super) fn cover(self, text: &[u8]) -> bool {
        static RARE: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(RARE_TERMINATOR).ok());
        static DISPUTED: LazyLock<Option<Regex>> =
            LazyLock::new(|| Regex::new(r"[\w--\p{L}\p{Nd}_]").ok());
        let has = |set: &LazyLock<Option<Regex>>| {
            non_ascii_span(text)
                .is_some_and(|part| set.as_ref().is_none_or(|set| set.is_match(part)))
        };
        let has_empty_last_line = matches!(
            text,
            [] | [.., b'\n' | b'\r'] | [.., 0xc2, 0x85] | [.., 0xe2, 0x80, 0xa8 | 0xa9]
        );
        (self.empty_last_line && has_empty_last_line)
            || (self.rare_terminator && has(&RARE))
            || (self.disputed_word_character && has(&DISPUTED))
    }

    /// Translates `^` under `(?m)`. In Java it never matches at the end of input; the caller
    /// records that limitation if a match can end there.
    pub(super) fn line_start(&mut self, flags: Flags, precision: Precision) -> String {
        self.rare_terminator |= !flags.unix_lines;
        match (precision, flags.unix_lines) {
            (Precision::Quick, true) => "(?m:^)".to_owned(),
            (Precision::Quick, false) => "(?mR:^)".to_owned(),
            (Precision::Exact, true) => r"(?m:^)(?!\z)".to_owned(),
            (Precision::Exact, false) => format!(r"(?:(?mR:^)|(?<={RARE_TERMINATOR}))(?!\z)"),
        }
    }

    /// `$` under `(?m)`.
    pub(super) fn line_end(&mut self, flags: Flags, precision: Precision) -> String {
        self.rare_terminator |= !flags.unix_lines;
        match (precision, flags.unix_lines) {
            (_, true) => "(?m:$)".to_owned(),
            (Precision::Quick, false) => "(?mR:$)".to_owned(),
            (Precision::Exact, false) => format!("(?=(?mR:$)|{RARE_TERMINATOR})"),
        }
    }

    /// Translates `$` and `\Z`, which also match before a final line terminator. A trailing
    /// look-ahead needs no backtracking.
    pub(super) fn last_line_end(&mut self, flags: Flags, precision: Precision) -> String {
        self.empty_last_line = true;
        match (precision, flags.unix_lines) {
            (Precision::Quick, _) => r"\z".to_owned(),
            (Precision::Exact, true) => r"(?=\n?\z)".to_owned(),
            (Precision::Exact, false) => format!(r"(?=(?:(?mR:$)\r?\n?|{RARE_TERMINATOR})\z)"),
        }
    }

    /// `\b`, or `\B` if it is negated.
    pub(super) fn word_boundary(
        &mut self,
        is_negated: bool,
        flags: Flags,
        precision: Precision,
    ) -> String {
        self.disputed_word_character |= !flags.unicode_character_class;
        match (
            precision == Precision::Quick || flags.unicode_character_class,
            is_negated,
        ) {
            (true, false) => r"\b".to_owned(),
            (true, true) => r"\B".to_owned(),
            (false, false) => WORD_BOUNDARY.to_owned(),
            (false, true) => format!("(?!{WORD_BOUNDARY})"),
        }
    }
}

/// Returns a slice covering all non-ASCII bytes, if any, so that searches can skip the rest.
fn non_ascii_span(text: &[u8]) -> Option<&[u8]> {
    const CHUNK_BYTES: usize = 32;
    let first = text
        .chunks(CHUNK_BYTES)
        .position(|chunk| !chunk.is_ascii())?;
    let last = text
        .chunks(CHUNK_BYTES)
        .rposition(|chunk| !chunk.is_ascii())?;
    Some(&text[first * CHUNK_BYTES..text.len().min((last + 1) * CHUNK_BYTES)])
}
