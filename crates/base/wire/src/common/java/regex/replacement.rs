//! Replacement strings with `$1` and `${name}` references. Source: `Matcher.appendReplacement`.

use super::error::TooSlow;
use super::matcher::{Regex, RegexMatch};

#[derive(Debug)]
pub struct Replacement(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Literal(String),
    Group(usize),
}

/// How to handle a replacement that refers to a nonexistent capture group.
#[derive(Clone, Copy, PartialEq)]
pub enum MissingGroup {
    Refused,
    Literal,
}

impl Regex {
    /// Parses a replacement string for this regex.
    pub fn replacement(
        &self,
        text: &str,
        missing: MissingGroup,
    ) -> Result<Replacement, &'static str> {
        let mut characters = text.chars();
        let mut pieces = Vec::new();
        while let Some(character) = characters.next() {
            pieces.push(match character {
                '\\' => Piece::Literal(
                    characters
                        .next()
                        .ok_or("the replacement must not end with a backslash")?
                        .into(),
                ),
                '$' => {
                    let reference = self.reference(characters.as_str(), missing);
                    let (piece, rest) = reference
                        .ok_or("a $ in the replacement must name a group of the pattern")?;
                    characters = rest.chars();
                    piece
                }
                _ => Piece::Literal(character.into()),
            });
        }

        Ok(Replacement(pieces))
    }

    /// Replaces the first match, or `all`.
    pub fn replace(
        &self,
        text: &str,
        replacement: &Replacement,
        all: bool,
    ) -> Result<String, TooSlow> {
        let mut replaced = String::new();
        let mut copied = 0;
        for found in self.find_all(text).take(if all { usize::MAX } else { 1 }) {
            let found = found?;
            replaced.push_str(text.get(copied..found.place.start).unwrap_or_default());
            replaced.extend(replacement.parts(&found));
            copied = found.place.end;
        }
        Ok(replaced + &text[copied..])
    }

    /// Parses a group reference after `$`: `{name}`, or the longest valid group number.
    fn reference<'a>(&self, text: &'a str, missing: MissingGroup) -> Option<(Piece, &'a str)> {
        if let Some(named) = text.strip_prefix('{') {
            let (name, rest) = named.split_once('}')?;
            return Some((Piece::Group(self.group_named(name)?), rest));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let number = |end: usize| {
            text[..end]
                .parse()
                .ok()
                .filter(|number| *number <= self.group_count())
        };
        let longest = (1..=digits)
            .map_while(|end| Some((Piece::Group(number(end)?), &text[end..])))
            .last();
        let is_literal = missing == MissingGroup::Literal && digits > 0 && self.group_count() > 0;
        longest.or(is_literal.then_some((Piece::Literal('$'.into()), text)))
    }
}

impl Replacement {
    /// Returns the pieces of the replacement for one match.
    pub fn parts<'a>(&'a self, found: &'a RegexMatch<'a>) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Literal(text) => Some(text.as_str()),
            Piece::Group(number) => *found.groups.get(*number)?,
        })
    }
}
