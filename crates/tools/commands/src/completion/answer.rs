//! Completion candidates, and their output format for each shell's script.
//!
//! The first output line is the kind of result, followed by one line per candidate. Invariant: a
//! name reaches the command line as literal text. This file quotes it for bash; the other shells
//! quote it themselves. A name with a control character is never offered.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_wire::common::escape;

use super::cache::is_safe_completion;
use super::line::{LastToken, Line, Shell};

/// The value of bash's `COMP_TYPE` when it only lists the candidates, as after a second Tab.
const BASH_COMP_TYPE_LIST: &str = "63";

pub(super) struct Candidate {
    pub(super) text: String,
    pub(super) help: String,
    /// Whether no space follows the completion, as after `retention.ms=`.
    pub(super) is_open: bool,
}

impl Candidate {
    pub(super) fn new(text: impl Into<String>) -> Candidate {
        Candidate {
            text: text.into(),
            help: String::new(),
            is_open: false,
        }
    }

    pub(super) fn open(text: String) -> Candidate {
        Candidate {
            is_open: true,
            ..Candidate::new(text)
        }
    }

    pub(super) fn described(self, help: &str) -> Candidate {
        Candidate {
            help: escape::line(help.lines().next().unwrap_or_default()).into_owned(),
            ..self
        }
    }
}

pub(super) enum Candidates {
    /// The shell completes paths itself.
    Files,
    Folders,
    Names(Vec<Candidate>),
}

pub(super) struct Completion<'a> {
    /// The part of the current word that a candidate replaces, such as the last item of a list.
    pub(super) typed: &'a str,
    pub(super) offers: Candidates,
}

impl Completion<'_> {
    /// Prints the candidates in the format that the script for `shell` expects.
    pub(super) fn write(
        self,
        out: &mut dyn Write,
        shell: Shell,
        line: &Line,
        variables: &BTreeMap<String, String>,
    ) -> io::Result<()> {
        let typed = self.typed;
        let kept_prefix = line.last.strip_suffix(typed).unwrap_or_default();

        // Zsh finds the kept prefix by counting its last character back from the cursor.
        let separator = kept_prefix
            .chars()
            .next_back()
            .filter(|_| shell == Shell::Zsh);
        let prefix_position = separator
            .map(|last| format!(" {} {last}", 1 + typed.matches(last).count()))
            .unwrap_or_default();
        let mut offers = match self.offers {
            Candidates::Files => return writeln!(out, "files{prefix_position}"),
            Candidates::Folders => return writeln!(out, "folders{prefix_position}"),
            Candidates::Names(offers) => offers,
        };

        // Hide internal topics until the user has typed a character.
        offers.retain(|offer| {
            is_safe_completion(&offer.text) && !(typed.is_empty() && offer.text.starts_with("__"))
        });

        // Zsh and fish filter the candidates by the user's own matching rules.
        if matches!(shell, Shell::Bash | Shell::PowerShell) {
            offers.retain(|offer| offer.text.starts_with(typed));
        }

        // Fish would insert the tilde without quotes, where it stands for a home directory.
        if shell == Shell::Fish && kept_prefix.is_empty() && !typed.starts_with('~') {
            offers.retain(|offer| !offer.text.starts_with('~'));
        }

        let is_described = offers.iter().any(|offer| !offer.help.is_empty());
        let kind = match shell {
            Shell::Bash if offers.iter().any(|offer| offer.is_open) => "open",
            Shell::Zsh
                if is_described && offers.iter().all(|offer| offer.text.starts_with('-')) =>
            {
                "options"
            }
            Shell::Zsh if is_described => "described",
            _ => "names",
        };
        writeln!(out, "{kind}{prefix_position}")?;

        // Bash and PowerShell use their own word boundaries for the text to replace.
        let word = variables
            .get("OTTLA_COMPLETE_WORD")
            .map_or("", String::as_str);
        let before_word = line
            .last
            .strip_suffix(&Line::parse(word, shell, variables).last)
            .unwrap_or_default();
        let only_lists = variables
            .get("OTTLA_COMPLETE_TYPE")
            .is_some_and(|kind| kind == BASH_COMP_TYPE_LIST);

        for Candidate {
            text,
            help,
            is_open,
        } in &offers
        {
            match shell {
                Shell::Bash if only_lists => writeln!(out, "{text}")?,
                Shell::Bash => writeln!(
                    out,
                    "{}",
                    bash_replacement(word, line, &text[typed.len()..])
                )?,
                Shell::Zsh => {
                    let mark = if *is_open { '+' } else { '.' };
                    let escaped = |text: &str| {
                        if is_described {
                            text.replace('\\', r"\\").replace(':', r"\:")
                        } else {
                            text.to_owned()
                        }
                    };

                    writeln!(
                        out,
                        "{mark}{}{}{help}",
                        escaped(text),
                        if help.is_empty() { "" } else { ":" }
                    )?;
                }
                Shell::Fish => writeln!(out, "{}{text}\t{help}", escape::line(kept_prefix))?,
                Shell::PowerShell => {
                    let whole = format!("{}{text}", escape::line(kept_prefix));
                    writeln!(
                        out,
                        "{}\t{text}\t{help}",
                        whole.strip_prefix(before_word).unwrap_or(&whole)
                    )?;
                }
            }
        }

        Ok(())
    }
}

/// Returns bash's replacement text: `word` as typed, plus `rest` escaped for the open quote.
fn bash_replacement(word: &str, line: &Line, rest: &str) -> String {
    let mut text = word
        .strip_suffix('\\')
        .filter(|_| line.end == LastToken::Escape)
        .unwrap_or(word)
        .to_owned();

    if line.quote == Some('"') {
        // Bash would treat `!` and the text after it as history expansion.
        text = text.replace('!', r#""\!""#);
    }

    for letter in rest.chars() {
        match (line.quote, letter) {
            (Some(quote @ '\''), '\'') | (Some(quote @ '"'), '!') => {
                text.extend([quote, '\\', letter, quote])
            }
            (Some('"'), '\\' | '$' | '`' | '"') => text.extend(['\\', letter]),
            (None, _)
                if letter.is_ascii()
                    && !letter.is_ascii_alphanumeric()
                    && !"_.,:=/@+-".contains(letter) =>
            {
                text.extend(['\\', letter]);
            }
            _ => text.push(letter),
        }
    }

    // Bash treats a quote at either end of the text as opening or closing the word.
    if let Some(quote) = line.quote {
        if text.ends_with(quote) {
            text.push(quote);
        }
        if text.starts_with(quote) {
            text.insert(0, quote);
        }
    }

    text
}
