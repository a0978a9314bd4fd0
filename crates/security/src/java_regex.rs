//! Regular expressions and replacements as Java reads them, for the rules that name users and for
//! SQL. Sources: `Pattern`, `Matcher.find`, `Matcher.replaceAll`.

use std::ops::Range;

use fancy_regex::Regex;

#[derive(Debug)]
pub struct Pattern {
    whole: Regex,
    anywhere: Regex,
}

/// A match has been given up, because it needs too much backtracking.
pub struct TooSlow;

#[derive(Debug)]
pub struct Replacement(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Literal(String),
    Group(usize),
}

/// What `$2` means in a replacement if the pattern has only one group.
#[derive(Clone, Copy, PartialEq)]
pub enum MissingGroup {
    Refused,
    Literal,
}

impl Pattern {
    pub fn new(pattern: &str) -> Result<Pattern, String> {
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let pattern = from_java(pattern);
        Ok(Pattern { anywhere: compile(&pattern)?, whole: compile(&format!(r"\A(?:{pattern})\z"))? })
    }

    /// Returns whether the pattern matches all of `text`.
    pub(crate) fn matches(&self, text: &str) -> Result<bool, TooSlow> {
        self.whole.is_match(text).map_err(|_| TooSlow)
    }

    pub fn replacement(&self, text: &str, missing: MissingGroup) -> Result<Replacement, &'static str> {
        pieces(text, &self.anywhere, missing).map(Replacement).ok_or("a $ in the replacement must name a group of the pattern")
    }

    /// The number of groups, without the whole match.
    pub fn group_count(&self) -> usize {
        self.anywhere.captures_len() - 1
    }

    /// Returns the matches from left to right. Java also finds an empty match directly behind
    /// another one, so `.*` matches twice.
    pub fn find_all<'a>(&'a self, text: &'a str) -> impl Iterator<Item = Result<Found<'a>, TooSlow>> {
        let mut next = Some(0);
        std::iter::from_fn(move || {
            let Ok(groups) = self.anywhere.captures_from_pos(text, next.take()?) else { return Some(Err(TooSlow)) };
            let groups = groups?;
            let place = groups.get(0)?.range();
            next =
                if place.is_empty() { text[place.end..].chars().next().map(|next| place.end + next.len_utf8()) } else { Some(place.end) };
            Some(Ok(Found { place, groups: groups.iter().map(|group| group.map(|group| group.as_str())).collect() }))
        })
    }

    /// Replaces the first match, or `all`.
    pub(crate) fn replace(&self, text: &str, replacement: &Replacement, all: bool) -> Result<String, TooSlow> {
        let (mut replaced, mut copied) = (String::new(), 0);
        for found in self.find_all(text).take(if all { usize::MAX } else { 1 }) {
            let found = found?;
            replaced.push_str(text.get(copied..found.place.start).unwrap_or_default());
            replaced.extend(replacement.parts(&found));
            copied = found.place.end;
        }
        Ok(replaced + &text[copied..])
    }
}

/// One match.
pub struct Found<'a> {
    pub place: Range<usize>,
    /// The whole match, and then each group if it took part.
    pub groups: Vec<Option<&'a str>>,
}

impl Replacement {
    /// Returns the texts that together take the place of a match.
    pub fn parts<'a>(&'a self, found: &'a Found<'a>) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Literal(text) => Some(text.as_str()),
            Piece::Group(number) => *found.groups.get(*number)?,
        })
    }
}

/// Returns what the `L` or `U` at the end of a rule does.
pub(crate) fn change_of_case(letter: &str) -> fn(&str) -> String {
    match letter {
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => str::to_owned,
    }
}

fn pieces(replacement: &str, pattern: &Regex, missing: MissingGroup) -> Option<Vec<Piece>> {
    let mut characters = replacement.chars();
    let mut pieces = Vec::new();
    while let Some(character) = characters.next() {
        pieces.push(match character {
            '\\' => Piece::Literal(characters.next()?.into()),
            '$' => {
                let (piece, rest) = reference(characters.as_str(), pattern, missing)?;
                characters = rest.chars();
                piece
            }
            _ => Piece::Literal(character.into()),
        });
    }
    Some(pieces)
}

/// Reads what follows a `$`: `{name}`, or as many digits as still give the number of a group.
fn reference<'a>(text: &'a str, pattern: &Regex, missing: MissingGroup) -> Option<(Piece, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((Piece::Group(pattern.capture_names().position(|known| known == Some(name))?), rest));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let group =
        |end: usize| Some((Piece::Group(text[..end].parse().ok().filter(|number| *number < pattern.captures_len())?), &text[end..]));
    let is_literal = missing == MissingGroup::Literal && digits > 0 && pattern.captures_len() > 1;
    (1..=digits).map_while(group).last().or(is_literal.then_some((Piece::Literal('$'.into()), text)))
}

/// Rewrites what means something else in Java. A rule that matched more subjects here than in Kafka
/// would give a user's rights to other clients.
fn from_java(pattern: &str) -> String {
    let mut characters = pattern.chars();
    let mut rewritten = String::new();
    let mut open_classes = 0usize;
    let dot_matches_all =
        pattern.split("(?").skip(1).any(|flags| flags.chars().take_while(char::is_ascii_alphabetic).any(|flag| flag == 's'));
    while let Some(character) = characters.next() {
        match character {
            '\\' => {
                let (escape, rest) = escape_from_java(characters.as_str());
                rewritten.push_str(&escape);
                characters = rest.chars();
            }
            '.' if open_classes == 0 && !dot_matches_all => rewritten.push_str(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            _ => {
                open_classes = (open_classes + usize::from(character == '[')).saturating_sub(usize::from(character == ']'));
                rewritten.push(character);
            }
        }
    }
    rewritten
}

/// Rewrites what follows a backslash, and returns the rest. Java's classes contain only ASCII.
fn escape_from_java(text: &str) -> (String, &str) {
    const POSIX: [&str; 12] = ["Alnum", "Alpha", "Blank", "Cntrl", "Digit", "Graph", "Lower", "Print", "Punct", "Space", "Upper", "XDigit"];
    let literal = |text: &str| text.chars().map(|character| format!(r"\x{{{:x}}}", u32::from(character))).collect();
    let (letter, rest) = text.split_at(text.chars().next().map_or(0, char::len_utf8));
    let class = |name: &str| format!("[[:{}{name}:]]", if letter.starts_with(char::is_uppercase) { "^" } else { "" });
    match (letter, rest.strip_prefix('{').and_then(|braced| braced.split_once('}'))) {
        ("d" | "D", _) => (class("digit"), rest),
        ("s" | "S", _) => (class("space"), rest),
        ("w" | "W", _) => (class("word"), rest),
        ("p" | "P", Some((name, rest))) if POSIX.contains(&name) => (class(&name.to_lowercase()), rest),
        ("h", _) => (r"[\t\p{Zs}]".to_owned(), rest),
        ("H", _) => (r"[^\t\p{Zs}]".to_owned(), rest),
        ("<" | ">", _) => (literal(letter), rest),
        ("Q", _) => rest.split_once(r"\E").map_or_else(|| (literal(rest), ""), |(quoted, rest)| (literal(quoted), rest)),
        _ => (format!("\\{letter}"), rest),
    }
}
