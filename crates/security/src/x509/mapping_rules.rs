//! `ssl.principal.mapping.rules`: turns the subject of a certificate into the name of a user.
//! Sources: `SslPrincipalMapper`, `Matcher.replaceAll`.
//!
//! Differs: an empty name is refused, because all clients would share it. A malformed replacement
//! is refused at the start, not when a client connects. `(?i)` also ignores the case of letters
//! outside ASCII.

use fancy_regex::Regex;

use super::name::printable;

/// The rules in their order. The first one that matches a subject counts.
#[derive(Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace(Box<Replace>),
}

#[derive(Debug)]
struct Replace {
    whole: Regex,
    anywhere: Regex,
    replacement: Vec<Piece>,
    change_case: fn(&str) -> String,
}

#[derive(Debug)]
enum Piece {
    Literal(char),
    Group(usize),
}

impl MappingRules {
    pub fn parse(text: &str) -> Result<MappingRules, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let fields = split_rule(rest);
            let tail = fields.map_or(rest, |(_, _, tail)| tail);
            let (word, next) = tail.split_once(',').unwrap_or((tail, ""));
            let rule = printable(&rest[..rest.len() - tail.len() + word.len()]);
            match (fields, word.trim_end()) {
                (None, "") => {}
                (None, "DEFAULT") => rules.push(Rule::Default),
                (Some((pattern, replacement, _)), case @ ("" | "L" | "U")) => {
                    let replace = Replace::new(pattern, replacement, case).map_err(|problem| format!("{rule}: {problem}"))?;
                    rules.push(Rule::Replace(Box::new(replace)));
                }
                _ => return Err(format!("{rule} is neither DEFAULT nor RULE:pattern/replacement/[LU]")),
            }
            rest = next.trim_start();
        }
        Ok(MappingRules(rules))
    }

    /// Returns the user's name for `subject`, or why there is none.
    pub fn apply(&self, subject: &str) -> Result<String, String> {
        let refusal = |problem: &str| format!("ssl.principal.mapping.rules {problem} \"{}\"", printable(subject));
        let found = self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(Ok(subject.to_owned())),
            Rule::Replace(replace) => replace.apply(subject).transpose(),
        });
        match found {
            Some(Ok(name)) if name.is_empty() => Err(refusal("gives an empty name to")),
            Some(Ok(name)) => Ok(name),
            Some(Err(_)) => Err(refusal("takes too long to match")),
            None => Err(refusal("has no rule for")),
        }
    }
}

impl Replace {
    fn new(pattern: &str, replacement: &str, case: &str) -> Result<Replace, String> {
        let compile = |pattern: &str| Regex::new(pattern).map_err(|error| printable(&error.to_string()));
        let pattern = from_java(pattern);
        let anywhere = compile(&pattern)?;
        let replacement = pieces(replacement, &anywhere).ok_or("a $ in the replacement must name a group of the pattern")?;
        let change_case = match case {
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => str::to_owned,
        };
        Ok(Replace { whole: compile(&format!(r"\A(?:{pattern})\z"))?, anywhere, replacement, change_case })
    }

    /// Replaces every match if the pattern matches the whole subject. Java also finds an empty
    /// match directly behind another one, so `RULE:.*/x/` gives `xx`.
    fn apply(&self, subject: &str) -> Result<Option<String>, Box<fancy_regex::Error>> {
        if !self.whole.is_match(subject)? {
            return Ok(None);
        }
        let (mut name, mut copied, mut from) = (String::new(), 0, 0);
        while from <= subject.len()
            && let Some(groups) = self.anywhere.captures_from_pos(subject, from)?
            && let Some(found) = groups.get(0)
        {
            name.push_str(subject.get(copied..found.start()).unwrap_or_default());
            for piece in &self.replacement {
                match *piece {
                    Piece::Literal(character) => name.push(character),
                    Piece::Group(number) => name.extend(groups.get(number).map(|group| group.as_str())),
                }
            }
            copied = found.end();
            let has_advanced = copied > found.start().max(from);
            from = if has_advanced { copied } else { copied + subject[copied..].chars().next().map_or(1, char::len_utf8) };
        }
        Ok(Some((self.change_case)(&(name + &subject[copied..]))))
    }
}

/// Splits `RULE:pattern/replacement/rest` at the slashes that have no backslash before them.
fn split_rule(text: &str) -> Option<(&str, &str, &str)> {
    let mut is_escaped = false;
    let mut fields = text.strip_prefix("RULE:")?.splitn(3, |character| {
        let splits = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        splits
    });
    Some((fields.next()?, fields.next()?, fields.next()?))
}

fn pieces(replacement: &str, pattern: &Regex) -> Option<Vec<Piece>> {
    let mut characters = replacement.chars();
    let mut pieces = Vec::new();
    while let Some(character) = characters.next() {
        pieces.push(match character {
            '\\' => Piece::Literal(characters.next()?),
            '$' => {
                let (piece, rest) = reference(characters.as_str(), pattern)?;
                characters = rest.chars();
                piece
            }
            _ => Piece::Literal(character),
        });
    }
    Some(pieces)
}

/// Reads what follows a `$`: `{name}`, or as many digits as still give the number of a group. Kafka
/// takes the number of a missing group literally, unless the pattern has no groups.
fn reference<'a>(text: &'a str, pattern: &Regex) -> Option<(Piece, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}')?;
        return Some((Piece::Group(pattern.capture_names().position(|known| known == Some(name))?), rest));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let group =
        |end: usize| Some((Piece::Group(text[..end].parse().ok().filter(|number| *number < pattern.captures_len())?), &text[end..]));
    (1..=digits).map_while(group).last().or((digits > 0 && pattern.captures_len() > 1).then_some((Piece::Literal('$'), text)))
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
