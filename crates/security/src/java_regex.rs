//! Regular expressions and replacements as Java reads them, for the rules that name users. Sources:
//! `Pattern`, `Matcher.replaceAll`.

use fancy_regex::Regex;

#[derive(Debug)]
pub(crate) struct Pattern {
    whole: Regex,
    anywhere: Regex,
}

/// A match has been given up, because it needs too much backtracking.
pub(crate) struct TooSlow;

#[derive(Debug)]
pub(crate) struct Replacement(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Literal(char),
    Group(usize),
}

/// What `$2` means in a replacement if the pattern has only one group.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum MissingGroup {
    Refused,
    Literal,
}

impl Pattern {
    pub(crate) fn new(pattern: &str) -> Result<Pattern, String> {
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let pattern = from_java(pattern);
        Ok(Pattern { anywhere: compile(&pattern)?, whole: compile(&format!(r"\A(?:{pattern})\z"))? })
    }

    /// Returns whether the pattern matches all of `text`.
    pub(crate) fn matches(&self, text: &str) -> Result<bool, TooSlow> {
        self.whole.is_match(text).map_err(|_| TooSlow)
    }

    pub(crate) fn replacement(&self, text: &str, missing: MissingGroup) -> Result<Replacement, &'static str> {
        pieces(text, &self.anywhere, missing).map(Replacement).ok_or("a $ in the replacement must name a group of the pattern")
    }

    /// Replaces the first match, or `all`. Java also finds an empty match directly behind another
    /// one, so `.*` is replaced twice.
    pub(crate) fn replace(&self, text: &str, replacement: &Replacement, all: bool) -> Result<String, TooSlow> {
        let (mut replaced, mut copied, mut from) = (String::new(), 0, 0);
        while from <= text.len()
            && let Some(groups) = self.anywhere.captures_from_pos(text, from).map_err(|_| TooSlow)?
            && let Some(found) = groups.get(0)
        {
            replaced.push_str(text.get(copied..found.start()).unwrap_or_default());
            for piece in &replacement.0 {
                match *piece {
                    Piece::Literal(character) => replaced.push(character),
                    Piece::Group(number) => replaced.extend(groups.get(number).map(|group| group.as_str())),
                }
            }
            copied = found.end();
            if !all {
                break;
            }
            let has_advanced = copied > found.start().max(from);
            from = if has_advanced { copied } else { copied + text[copied..].chars().next().map_or(1, char::len_utf8) };
        }
        Ok(replaced + &text[copied..])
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
            '\\' => Piece::Literal(characters.next()?),
            '$' => {
                let (piece, rest) = reference(characters.as_str(), pattern, missing)?;
                characters = rest.chars();
                piece
            }
            _ => Piece::Literal(character),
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
    (1..=digits).map_while(group).last().or(is_literal.then_some((Piece::Literal('$'), text)))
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
