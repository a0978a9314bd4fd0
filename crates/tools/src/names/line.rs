//! Reads a command line that the user is still typing, as a shell would.
//!
//! Invariant: nothing is run. Quotes, backslashes, `~` and variables are resolved; a command
//! substitution stays text.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

pub(super) struct Line {
    /// The words before the one at the cursor.
    pub(super) words: Vec<String>,
    /// The word at the cursor, which may be empty.
    last: String,
}

impl Line {
    pub(super) fn parse(text: &str, variables: &BTreeMap<String, String>) -> Line {
        let mut words = Vec::new();
        let (mut word, mut quote) = (None::<String>, None);
        let mut letters = text.chars().peekable();
        while let Some(letter) = letters.next() {
            match letter {
                _ if quote == Some(letter) => quote = None,
                _ if quote == Some('\'') => word.get_or_insert_default().push(letter),
                '\\' if letters.next_if_eq(&'\n').is_some() => {}
                '\\' => {
                    let escaped = letters.next_if(|next| quote.is_none() || "$`\"\\".contains(*next));
                    word.get_or_insert_default().push(escaped.unwrap_or('\\'));
                }
                '$' => {
                    let value = variables.get(&variable_name(&mut letters)).map_or("", String::as_str);
                    // A variable may hold several options.
                    let mut parts = value.split(|letter: char| quote.is_none() && letter.is_whitespace());
                    word.get_or_insert_default().extend(parts.next());
                    parts.filter(|part| !part.is_empty()).for_each(|part| words.extend(word.replace(part.to_owned())));
                }
                '"' | '\'' if quote.is_none() => {
                    quote = Some(letter);
                    word.get_or_insert_default();
                }
                '~' if word.is_none() && letters.peek() == Some(&'/') => word = variables.get("HOME").cloned(),
                _ if quote.is_none() && letter.is_whitespace() => words.extend(word.take()),
                _ => word.get_or_insert_default().push(letter),
            }
        }
        Line { words, last: word.unwrap_or_default() }
    }

    /// Returns the part of a value that the user has typed so far.
    pub(super) fn typed(&self) -> &str {
        match self.last.split_once('=') {
            Some((flag, value)) if flag.starts_with('-') => value,
            _ => &self.last,
        }
    }

    /// Returns the last value of a flag.
    pub(super) fn value(&self, flag: &str) -> Option<&str> {
        let value = |(at, word): (usize, &'_ String)| match after_flag(word, flag)? {
            "" => self.words.get(at + 1).map(String::as_str),
            _ => after_flag(&self.words[at], flag).map(|rest| rest.trim_start_matches('=')),
        };
        self.words.iter().enumerate().rev().find_map(value).filter(|value| !value.is_empty())
    }

    pub(super) fn has(&self, flag: &str) -> bool {
        self.words.iter().any(|word| after_flag(word, flag).is_some())
    }
}

/// Returns the rest of a word that is this flag, which is empty or begins with `=`.
fn after_flag<'a>(word: &'a str, flag: &str) -> Option<&'a str> {
    let rest = word.strip_prefix('-')?.trim_start_matches('-').strip_prefix(flag)?;
    (rest.is_empty() || rest.starts_with('=')).then_some(rest)
}

/// Reads what follows a `$`: `NAME`, `{NAME}`, or PowerShell's `env:NAME`.
fn variable_name(letters: &mut Peekable<Chars<'_>>) -> String {
    let has_braces = letters.next_if_eq(&'{').is_some();
    let mut name = String::new();
    while let Some(letter) = letters.next_if(|next| next.is_ascii_alphanumeric() || *next == '_' || (*next == ':' && name == "env")) {
        if letter == ':' { name.clear() } else { name.push(letter) }
    }
    letters.next_if(|next| has_braces && *next == '}');
    name
}
