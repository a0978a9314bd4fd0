//! A cursor over a pattern. It expands `\Q…\E` first, and skips spaces and comments under `(?x)`.

use super::case::Case;
use super::error::{InvalidRegex, TOO_DEEP, TOO_LARGE, syntax_error};

const MAX_DEPTH: usize = 64;
const MAX_TRANSLATION_BYTES: usize = 8 << 20;

/// The flags of `(?idmsuxU)`, under the names of Java's constants.
#[derive(Clone, Copy, Default)]
pub(super) struct Flags {
    pub(super) case_insensitive: bool,
    pub(super) unix_lines: bool,
    pub(super) multiline: bool,
    pub(super) dotall: bool,
    pub(super) unicode_case: bool,
    pub(super) comments: bool,
    pub(super) unicode_character_class: bool,
}

impl Flags {
    /// Returns the case-insensitivity mode, if any.
    pub(super) fn ignored_case(self) -> Option<Case> {
        self.case_insensitive.then_some(if self.unicode_case {
            Case::Unicode
        } else {
            Case::Ascii
        })
    }
}

pub(super) struct Reader {
    characters: Vec<char>,
    at: usize,
    depth: usize,
    pub(super) flags: Flags,
}

impl Reader {
    pub(super) fn new(expression: &str) -> Reader {
        Reader {
            characters: expand_quoted_literals(expression),
            at: 0,
            depth: 0,
            flags: Flags::default(),
        }
    }

    /// Peeks `ahead` characters past the next one, without skipping `(?x)` whitespace or comments.
    pub(super) fn peek_raw(&self, ahead: usize) -> Option<char> {
        self.characters.get(self.at + ahead).copied()
    }

    pub(super) fn next_raw(&mut self) -> Option<char> {
        self.peek_raw(0).inspect(|_| self.at += 1)
    }

    pub(super) fn peek(&mut self) -> Option<char> {
        while self.flags.comments {
            match self.peek_raw(0)? {
                ' ' | '\t'..='\r' => self.at += 1,
                '#' => self.skip_comment(),
                _ => break,
            }
        }
        self.peek_raw(0)
    }

    pub(super) fn next(&mut self) -> Option<char> {
        self.peek().inspect(|_| self.at += 1)
    }

    /// Consumes `text` if it comes next.
    pub(super) fn eat(&mut self, text: &str) -> bool {
        self.attempt(|reader| {
            text.chars()
                .all(|expected| reader.next() == Some(expected))
                .then_some(())
        })
        .is_some()
    }

    /// Runs `read`, and rewinds if it fails.
    pub(super) fn attempt<T>(&mut self, read: impl FnOnce(&mut Reader) -> Option<T>) -> Option<T> {
        let start = self.at;
        let found = read(self);
        if found.is_none() {
            self.at = start;
        }
        found
    }

    pub(super) fn digit(&mut self, radix: u32) -> Option<u32> {
        self.peek()?.to_digit(radix).inspect(|_| self.at += 1)
    }

    /// Parses a run of digits, saturating on overflow.
    pub(super) fn number(&mut self, radix: u32) -> Option<u32> {
        std::iter::from_fn(|| self.digit(radix))
            .reduce(|number, digit| number.saturating_mul(radix).saturating_add(digit))
    }

    /// Consumes input through the next `end`, and returns the part before it.
    pub(super) fn until(&mut self, end: char) -> Option<String> {
        let mut text = String::new();
        loop {
            match self.next()? {
                character if character == end => return Some(text),
                character => text.push(character),
            }
        }
    }

    /// Enters a group or class. The depth is limited, because parsing recurses.
    pub(super) fn descend(&mut self) -> Result<(), InvalidRegex> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            syntax_error(TOO_DEEP)
        } else {
            Ok(())
        }
    }

    pub(super) fn ascend(&mut self) {
        self.depth -= 1;
    }

    pub(super) fn is_nested(&self) -> bool {
        self.depth > 0
    }

    fn skip_comment(&mut self) {
        let ends: &[char] = if self.flags.unix_lines {
            &['\n']
        } else {
            &['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']
        };
        self.at += self.characters[self.at..]
            .iter()
            .take_while(|character| !ends.contains(character))
            .count();
    }
}

/// Appends to a translation with a size check, because a pattern can expand a thousandfold.
pub(super) fn append(translation: &mut String, more: &str) -> Result<(), InvalidRegex> {
    translation.push_str(more);
    if translation.len() > MAX_TRANSLATION_BYTES {
        syntax_error(TOO_LARGE)
    } else {
        Ok(())
    }
}

/// Replaces `\Q…\E` by escapes. Without `\E` the whole rest is quoted.
fn expand_quoted_literals(expression: &str) -> Vec<char> {
    let mut plain = Vec::new();
    let mut characters = expression.chars();
    while let Some(character) = characters.next() {
        match (character, characters.as_str().strip_prefix('Q')) {
            ('\\', Some(rest)) => {
                let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
                for character in quoted.chars() {
                    if character.is_ascii() && !character.is_ascii_alphabetic() {
                        plain.extend(format!(r"\x{:02x}", u32::from(character)).chars());
                    } else {
                        plain.push(character);
                    }
                }
                characters = rest.chars();
            }
            ('\\', None) => plain.extend(std::iter::once('\\').chain(characters.next())),
            _ => plain.push(character),
        }
    }

    plain
}
