//! Splits a command line that the user is still typing into words, as their shell would.
//!
//! Invariant: nothing is run. Quotes, escapes, `~` and variables are resolved; what only the shell
//! could resolve, such as `$(command)`, becomes [`UNRESOLVED_CHAR`].

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// A placeholder for text that only the shell can expand. Arguments cannot contain NUL.
pub(super) const UNRESOLVED_CHAR: char = '\0';
/// The prefix under which the scripts export the line's variables, which may be shell-local.
const EXPORT_PREFIX: &str = "OTTLA_COMPLETE_VARIABLE_";
/// The separator between the items of an exported array variable.
const ITEM_SEPARATOR: char = '\x1f';
/// The maximum bytes that variable expansion may add to a line. Further variables are unknown.
const MAX_EXPANDED_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(clippy::enum_variant_names, reason = "PowerShell is its name")]
pub(super) enum Shell {
    Bash,
    Zsh,
    Fish,
    PowerShell,
}

impl Shell {
    pub(super) const ALL: [(&str, Shell); 4] = [
        ("bash", Shell::Bash),
        ("zsh", Shell::Zsh),
        ("fish", Shell::Fish),
        ("powershell", Shell::PowerShell),
    ];

    /// Returns whether the shell's escape character escapes `next` in this quoting context.
    fn escapes(self, quote: Option<char>, next: char) -> bool {
        match (quote, self) {
            (None, _) | (Some('"'), Shell::PowerShell) => true,
            (Some('"'), _) => "$`\"\\\n".contains(next),
            (_, Shell::Fish) => "'\\".contains(next),
            _ => false,
        }
    }
}

#[derive(Default)]
pub(super) struct Line {
    /// The completed words before the cursor, excluding redirections.
    pub(super) words: Vec<String>,
    /// The word at the cursor, which may be empty.
    pub(super) last: String,
    /// The quote that is still open at the cursor.
    pub(super) quote: Option<char>,
    pub(super) end: LastToken,
}

/// The syntax element directly before the cursor.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LastToken {
    #[default]
    Text,
    /// A trailing escape character.
    Escape,
    /// A possibly incomplete variable name.
    Variable,
    /// The file after `<` or `>`.
    Redirection,
}

impl Line {
    pub(super) fn parse(text: &str, shell: Shell, variables: &BTreeMap<String, String>) -> Line {
        let letters = text.chars().peekable();
        let mut reader = WordSplitter {
            shell,
            variables,
            letters,
            line: Line::default(),
            word: None,
            is_redirected: false,
            expanded: 0,
        };

        while let Some(letter) = reader.letters.next() {
            reader.line.end = LastToken::Text;
            reader.read(letter);
        }

        let end = if reader.is_redirected {
            LastToken::Redirection
        } else {
            reader.line.end
        };
        Line {
            last: reader.word.unwrap_or_default(),
            end,
            ..reader.line
        }
    }
}

struct WordSplitter<'a> {
    shell: Shell,
    variables: &'a BTreeMap<String, String>,
    letters: Peekable<Chars<'a>>,
    line: Line,
    /// The word being parsed, or `None` between words.
    word: Option<String>,
    /// Whether the current or next word is a redirection target.
    is_redirected: bool,
    expanded: usize,
}

impl<'a> WordSplitter<'a> {
    /// Handles one character, and consumes the rest of any escape or expansion that it starts.
    fn read(&mut self, letter: char) {
        let shell = self.shell;
        let quote = self.line.quote;
        let escape = if shell == Shell::PowerShell {
            '`'
        } else {
            '\\'
        };

        match letter {
            // In PowerShell, a doubled quote stands for the quote itself.
            _ if quote == Some(letter) => match self
                .letters
                .next_if(|next| shell == Shell::PowerShell && *next == letter)
            {
                Some(doubled) => self.push(doubled),
                None => self.line.quote = None,
            },
            _ if letter == escape => match self.letters.next_if(|next| shell.escapes(quote, *next))
            {
                Some('\n') => {}
                Some(escaped) => self.push(escaped),
                None if self.letters.peek().is_none() && shell.escapes(quote, escape) => {
                    self.line.end = LastToken::Escape
                }
                None => self.push(letter),
            },
            _ if quote == Some('\'') => self.push(letter),
            '$' => self.expand(),
            '`' if shell != Shell::Fish => {
                self.letters.find(|next| *next == '`');
                self.push(UNRESOLVED_CHAR);
            }
            _ if quote.is_some() => self.push(letter),
            '"' | '\'' => {
                self.line.quote = Some(letter);
                self.word.get_or_insert_default();
            }
            '(' => self.skip_to('(', ')'),
            // A process substitution, which is skipped at its `(`.
            '<' | '>' if self.letters.peek() == Some(&'(') => {}
            '<' | '>' => {
                // Drop the file descriptor before the operator, as in `2>`.
                self.word
                    .take_if(|word| word == "&" || word.bytes().all(|byte| byte.is_ascii_digit()));
                self.end_word();
                self.is_redirected = true;
            }
            '~' if self.word.is_none() && self.letters.peek() == Some(&'/') => {
                self.insert(self.variable("HOME"), false)
            }
            ' ' | '\t' | '\n' => self.end_word(),
            _ => self.push(letter),
        }
    }

    fn push(&mut self, letter: char) {
        self.word.get_or_insert_default().push(letter);
    }

    fn end_word(&mut self) {
        if let Some(word) = self.word.take()
            && !std::mem::take(&mut self.is_redirected)
        {
            self.line.words.push(word);
        }
    }

    /// Skips to the end of a bracketed expression that cannot be evaluated.
    fn skip_to(&mut self, opening: char, closing: char) {
        let mut depth = 1_usize;
        while depth > 0
            && let Some(letter) = self.letters.next()
        {
            depth = depth + usize::from(letter == opening) - usize::from(letter == closing);
        }
        self.push(UNRESOLVED_CHAR);
    }

    fn take_while(&mut self, belongs: fn(char) -> bool) -> String {
        std::iter::from_fn(|| self.letters.next_if(|next| belongs(*next))).collect()
    }

    fn variable(&self, name: &str) -> &'a str {
        self.variables
            .get(&format!("{EXPORT_PREFIX}{name}"))
            .or_else(|| self.variables.get(name))
            .map_or("", String::as_str)
    }

    /// Reads what follows a `$`: `NAME`, `{NAME}`, `{NAME[@]}`, `{NAME:-DEFAULT}`, or PowerShell's
    /// `env:NAME`.
    fn expand(&mut self) {
        if self.letters.next_if_eq(&'(').is_some() {
            return self.skip_to('(', ')');
        }

        let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let has_braces = self.letters.next_if_eq(&'{').is_some();

        let name = self.take_while(is_of_name);
        let mut value = self.variable(&name);
        if name == "env" && self.letters.next_if_eq(&':').is_some() {
            value = self
                .variables
                .get(&self.take_while(is_of_name))
                .map_or("", String::as_str);
        }

        let rest = if has_braces {
            self.take_while(|letter| !"}$`{".contains(letter))
        } else {
            String::new()
        };
        if has_braces && self.letters.next_if_eq(&'}').is_none() {
            return self.skip_to('{', '}');
        }

        match rest.strip_prefix(":-") {
            _ if name.is_empty() => return self.push(UNRESOLVED_CHAR),
            Some(default) if value.is_empty() => value = default,
            // Other forms of parameter expansion are not resolved.
            None if !["", "[@]"].contains(&rest.as_str()) => return self.push(UNRESOLVED_CHAR),
            _ => {}
        }

        self.insert(
            value,
            self.shell == Shell::Bash && self.line.quote.is_none(),
        );
        self.line.end = LastToken::Variable;
    }

    /// Inserts a variable's value, which may split into several words. An empty value still yields
    /// a word, so that the preceding flag does not consume the next flag.
    fn insert(&mut self, value: &str, splits_at_blanks: bool) {
        self.expanded = self.expanded.saturating_add(value.len());
        if self.expanded > MAX_EXPANDED_BYTES {
            return self.push(UNRESOLVED_CHAR);
        }
        let parts = value.split(|letter: char| {
            letter == ITEM_SEPARATOR || (splits_at_blanks && letter.is_ascii_whitespace())
        });
        self.word.get_or_insert_default();
        for (at, part) in parts.filter(|part| !part.is_empty()).enumerate() {
            if at > 0 {
                self.end_word();
            }
            self.word.get_or_insert_default().push_str(part);
        }
    }
}
