//! The tokenizer for SQL statements.

/// A parse result. The error describes what was expected.
pub(in crate::capture) type Parsed<T> = Result<T, String>;

pub(super) const REAL_AS_FLOAT: u64 = 1;
const ANSI_QUOTES: u64 = 1 << 2;
pub(super) const ORACLE: u64 = 1 << 9;
const MSSQL: u64 = 1 << 10;
pub(super) const MAXDB: u64 = 1 << 12;
const NO_BACKSLASH_ESCAPES: u64 = 1 << 20;
/// STRICT_TRANS_TABLES and STRICT_ALL_TABLES.
pub(super) const STRICT: u64 = 3 << 21;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// A keyword, a number, or a name without quotes.
    Word(&'a str),
    Name(String),
    Text(String),
    Sign(char),
}

/// A lazy tokenizer, because most statements can be dismissed after their first tokens.
#[derive(Clone)]
pub(super) struct Tokens<'a> {
    rest: &'a str,
    sql_mode: u64,
    /// Only MariaDB runs the content of `/*M! … */`.
    pub(super) is_mariadb: bool,
    /// Whether this is SHOW CREATE output, in which unknown words are safe to skip.
    pub(super) is_shown: bool,
    /// Whether this is within `/*! … */`, whose content the server runs.
    is_in_code_comment: bool,
    next: Option<Token<'a>>,
}

fn is_word_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$') || !character.is_ascii()
}

impl<'a> Tokens<'a> {
    pub(super) fn new(sql: &'a str, sql_mode: u64, is_mariadb: bool) -> Tokens<'a> {
        let mut tokens = Tokens {
            rest: sql,
            sql_mode,
            is_mariadb,
            is_shown: false,
            is_in_code_comment: false,
            next: None,
        };
        tokens.take();
        tokens
    }

    /// Returns whether the session's `sql_mode` has any of these bits.
    pub(super) fn has_mode(&self, bits: u64) -> bool {
        self.sql_mode & bits != 0
    }

    pub(super) fn peek(&self) -> Option<&Token<'a>> {
        self.next.as_ref()
    }

    pub(super) fn take(&mut self) -> Option<Token<'a>> {
        let following = self.read();
        std::mem::replace(&mut self.next, following)
    }

    fn read(&mut self) -> Option<Token<'a>> {
        self.skip_comments();
        let first = self.rest.chars().next()?;
        if is_word_character(first) {
            let (word, rest) = self.rest.split_at(
                self.rest
                    .find(|character| !is_word_character(character))
                    .unwrap_or(self.rest.len()),
            );
            self.rest = rest;

            // As on the server, a keyword used as a qualifier is an identifier.
            let qualifies = !first.is_ascii_digit()
                && rest
                    .strip_prefix('.')
                    .is_some_and(|after| after.starts_with(is_word_character));
            return Some(if qualifies {
                Token::Name(word.to_owned())
            } else {
                Token::Word(word)
            });
        }

        self.rest = &self.rest[1..];
        Some(match first {
            '`' => Token::Name(self.quoted('`', false)),
            '[' if self.is_mariadb && self.has_mode(MSSQL) => Token::Name(self.quoted(']', false)),
            '"' if self.sql_mode & ANSI_QUOTES != 0 => Token::Name(self.quoted('"', false)),
            '"' | '\'' => {
                Token::Text(self.quoted(first, self.sql_mode & NO_BACKSLASH_ESCAPES == 0))
            }
            sign => Token::Sign(sign),
        })
    }

    fn skip_comments(&mut self) {
        loop {
            let rest = self.rest.trim_start_matches(|character: char| {
                character.is_ascii_whitespace() || character == '\x0b'
            });
            let is_dashes = rest.strip_prefix("--").is_some_and(|after| {
                after
                    .chars()
                    .next()
                    .is_none_or(|character| character <= ' ')
            });

            // The binlog replaces the `!` with a space in versioned comments that were not
            // executed.
            self.rest = if let Some(code) = rest
                .strip_prefix("/*!")
                .or_else(|| rest.strip_prefix("/*M!").filter(|_| self.is_mariadb))
            {
                self.is_in_code_comment = true;
                code.trim_start_matches(|character: char| character.is_ascii_digit())
            } else if let Some(comment) = rest.strip_prefix("/*") {
                comment.split_once("*/").map_or("", |(_, after)| after)
            } else if let Some(after) = rest.strip_prefix("*/").filter(|_| self.is_in_code_comment)
            {
                self.is_in_code_comment = false;
                after
            } else if is_dashes || rest.starts_with('#') {
                rest.split_once('\n').map_or("", |(_, after)| after)
            } else {
                self.rest = rest;
                return;
            };
        }
    }

    /// Reads up to the closing `quote`. A doubled quote stands for itself.
    fn quoted(&mut self, quote: char, has_escapes: bool) -> String {
        let mut text = String::new();
        let mut characters = self.rest.chars();
        while let Some(character) = characters.next() {
            match character {
                '\\' if has_escapes => match characters.next() {
                    Some('0') => text.push('\0'),
                    Some('b') => text.push('\x08'),
                    Some('n') => text.push('\n'),
                    Some('r') => text.push('\r'),
                    Some('t') => text.push('\t'),
                    Some('Z') => text.push('\x1a'),
                    Some(wildcard @ ('%' | '_')) => text.extend(['\\', wildcard]),
                    other => text.extend(other),
                },
                _ if character != quote => text.push(character),
                _ if characters.as_str().starts_with(quote) => text.extend(characters.next()),
                _ => break,
            }
        }

        self.rest = characters.as_str();
        text
    }

    /// Returns whether the next token is one of the space-separated `keywords`.
    pub(super) fn is_any(&self, keywords: &str) -> bool {
        match self.next {
            Some(Token::Word(word)) => keywords
                .split(' ')
                .any(|keyword| keyword.eq_ignore_ascii_case(word)),
            _ => false,
        }
    }

    pub(super) fn eat_any(&mut self, keywords: &str) -> bool {
        self.is_any(keywords) && self.take().is_some()
    }

    /// Consumes `phrase` if all its words come next.
    pub(super) fn eat(&mut self, phrase: &str) -> bool {
        if !self.is_any(phrase) {
            return false;
        }
        let mut ahead = self.clone();
        let is_there = phrase.split(' ').all(|keyword| ahead.eat_any(keyword));
        if is_there {
            *self = ahead;
        }
        is_there
    }

    pub(super) fn is_symbol(&self, sign: char) -> bool {
        self.next == Some(Token::Sign(sign))
    }

    pub(super) fn eat_symbol(&mut self, sign: char) -> bool {
        self.is_symbol(sign) && self.take().is_some()
    }

    pub(super) fn expect_symbol(&mut self, sign: char) -> Parsed<()> {
        if self.eat_symbol(sign) {
            Ok(())
        } else {
            Err(format!("{sign} is missing"))
        }
    }

    /// Also accepts a string: charset names may be quoted, and Debezium stores no `sql_mode`.
    pub(super) fn name(&mut self) -> Parsed<String> {
        match self.take() {
            Some(Token::Word(word)) => Ok(word.to_owned()),
            Some(Token::Name(name) | Token::Text(name)) => Ok(name),
            _ => Err("a name is missing".to_owned()),
        }
    }

    /// Parses a table name with an optional database qualifier. A leading dot is ignored.
    pub(super) fn qualified(&mut self) -> Parsed<(Option<String>, String)> {
        self.eat_symbol('.');
        let first = self.name()?;
        Ok(if self.eat_symbol('.') {
            (Some(first), self.name()?)
        } else {
            (None, first)
        })
    }

    /// Parses a column, index or constraint name, which MariaDB and MySQL 5 let be qualified.
    pub(super) fn unqualified_name(&mut self) -> Parsed<String> {
        let (_, name) = self.qualified()?;
        if self.eat_symbol('.') {
            self.name()
        } else {
            Ok(name)
        }
    }

    pub(super) fn skip_group(&mut self) {
        if self.is_symbol('(') {
            self.skip();
        }
    }

    /// Reads an option such as `ENGINE=InnoDB`, if one is next. MariaDB's engines define their own.
    pub(super) fn eat_assignment(&mut self) -> bool {
        let mut ahead = self.clone();
        let is_there = ahead.name().is_ok() && ahead.eat_symbol('=');
        if is_there {
            ahead.skip();
            *self = ahead;
        }
        is_there
    }

    /// Handles an unrecognized token, which could change the clause's meaning.
    pub(super) fn unknown(&mut self) -> Parsed<()> {
        if self.is_shown {
            self.skip();
            return Ok(());
        }
        Err(match &self.next {
            Some(Token::Word(word)) => format!(
                "{} has no known meaning there",
                word.chars().take(64).collect::<String>()
            ),
            _ => "a clause has an unknown form".to_owned(),
        })
    }

    pub(super) fn is_at_end_of_item(&self) -> bool {
        matches!(self.next, None | Some(Token::Sign(',' | ')' | ';')))
    }

    /// Skips a token, or a whole group in parentheses.
    pub(super) fn skip(&mut self) {
        let mut depth = 0_usize;
        while let Some(token) = self.take() {
            match token {
                Token::Sign('(') => depth += 1,
                Token::Sign(')') => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 {
                return;
            }
        }
    }

    pub(super) fn skip_item(&mut self) {
        while !self.is_at_end_of_item() {
            self.skip();
        }
    }

    /// Reads `CHARACTER SET name` or `COLLATE name`, if one is next, into `charset`.
    pub(super) fn eat_charset(&mut self, charset: &mut Option<String>) -> Parsed<bool> {
        let is_collation = self.eat("COLLATE");
        if !is_collation
            && !self.eat("CHARSET")
            && !self.eat("CHARACTER SET")
            && !self.eat("CHAR SET")
        {
            return Ok(false);
        }
        self.eat_symbol('=');
        let name = self.name()?.to_ascii_lowercase();
        // MariaDB's newer collations do not imply a character set.
        if !is_collation || !(name == "default" || name.starts_with("uca1400")) {
            // A collation's name starts with its character set, as in `utf8mb4_bin`.
            *charset = name.split('_').next().map(str::to_owned);
        }
        Ok(true)
    }
}
