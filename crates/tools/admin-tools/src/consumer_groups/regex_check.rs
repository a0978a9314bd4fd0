//! Validates regular expressions against RE2 syntax, which brokers use for KIP-848 subscriptions.
//!
//! Only the syntax is checked, and nothing is matched. The messages and the order of the checks are
//! those of RE2/J. Differs: in a multi-item character class, only range endpoints are checked.
//! Source: `com.google.re2j.Parser`, <https://github.com/google/re2/wiki/Syntax>.

const BAD_CLASS_RANGE: &str = "invalid character class range";
const BAD_ESCAPE: &str = "invalid escape sequence";
const BAD_NAMED_CAPTURE: &str = "invalid named capture";
const BAD_PERL_SYNTAX: &str = "invalid or unsupported Perl syntax";
const BAD_REPEAT_ARGUMENT: &str = "missing argument to repetition operator";
const BAD_REPEAT_COUNT: &str = "invalid repeat count";
const DUPLICATE_NAME: &str = "duplicate capture group name";
const INTERNAL_ERROR: &str = "regexp/syntax: internal error";
const MISSING_BRACKET: &str = "missing closing ]";
const MISSING_PAREN: &str = "missing closing )";
const NESTED_REPEAT: &str = "invalid nested repetition operator";
const TRAILING_BACKSLASH: &str = "trailing backslash at end of expression";

const MAX_REPEATS: u32 = 1000;

/// The kind of the previous token, which determines whether a repetition operator may follow.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PrevToken {
    Nothing,
    Atom,
    Repetition,
}

struct Scanner<'a> {
    rest: &'a str,
    open_groups: usize,
    names: Vec<String>,
    previous: PrevToken,
}

/// Returns RE2/J's message if the expression is invalid.
pub(super) fn check(expression: &str) -> Result<(), &'static str> {
    let mut scanner = Scanner {
        rest: expression,
        open_groups: 0,
        names: Vec::new(),
        previous: PrevToken::Nothing,
    };
    while let Some(next) = scanner.rest.chars().next() {
        scanner.step(next)?;
    }

    if scanner.open_groups > 0 {
        Err(MISSING_PAREN)
    } else {
        Ok(())
    }
}

impl Scanner<'_> {
    fn take(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn take_prefix(&mut self, prefix: &str) -> bool {
        match self.rest.strip_prefix(prefix) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    /// Parses the token that begins with the character `next`.
    fn step(&mut self, next: char) -> Result<(), &'static str> {
        // A brace that does not start a valid count is an ordinary character.
        if let Some((min, max)) = self.parse_counts() {
            if min > MAX_REPEATS || max.is_some_and(|max| max > MAX_REPEATS || max < min) {
                return Err(BAD_REPEAT_COUNT);
            }
            return self.parse_repetition();
        }

        self.take();
        match next {
            '*' | '+' | '?' => return self.parse_repetition(),
            '(' => return self.parse_group(),
            '|' => {
                self.previous = PrevToken::Nothing;
                return Ok(());
            }
            // RE2/J reports an unmatched parenthesis as an internal error too.
            ')' => self.open_groups = self.open_groups.checked_sub(1).ok_or(INTERNAL_ERROR)?,
            '[' => self.parse_class()?,
            '\\' => {
                if self.take_prefix("Q") {
                    let end = self.rest.find("\\E");
                    self.rest = end.map_or("", |end| &self.rest[end + 2..]);
                } else if self.rest.starts_with(['A', 'b', 'B', 'z']) {
                    self.take();
                } else {
                    self.parse_escape()?;
                }
            }
            _ => {}
        }

        self.previous = PrevToken::Atom;
        Ok(())
    }

    fn parse_repetition(&mut self) -> Result<(), &'static str> {
        match self.previous {
            PrevToken::Nothing => return Err(BAD_REPEAT_ARGUMENT),
            PrevToken::Repetition => return Err(NESTED_REPEAT),
            PrevToken::Atom => {}
        }

        self.take_prefix("?");
        self.previous = PrevToken::Repetition;
        Ok(())
    }

    /// Parses `{2}`, `{2,}` or `{2,3}`. Counts saturate on overflow, so they still exceed the
    /// limit. Returns `None` without consuming input if there is no valid count.
    fn parse_counts(&mut self) -> Option<(u32, Option<u32>)> {
        let inner = self.rest.strip_prefix('{')?;
        let end = inner.find('}')?;

        let number = |text: &str| {
            let is_number = !text.is_empty()
                && text.bytes().all(|byte| byte.is_ascii_digit())
                && (text == "0" || !text.starts_with('0'));
            is_number.then(|| text.parse().unwrap_or(u32::MAX))
        };

        let counts = match inner[..end].split_once(',') {
            None => number(&inner[..end]).map(|count| (count, Some(count))),
            Some((min, "")) => number(min).map(|min| (min, None)),
            Some((min, max)) => Some((number(min)?, Some(number(max)?))),
        }?;
        self.rest = &inner[end + 1..];
        Some(counts)
    }

    /// Parses the start of a group, after `(`.
    fn parse_group(&mut self) -> Result<(), &'static str> {
        self.previous = PrevToken::Nothing;
        if !self.take_prefix("?") {
            self.open_groups += 1;
            return Ok(());
        }

        if self.take_prefix("P<") || self.take_prefix("<") {
            self.parse_group_name()
        } else {
            self.parse_flags()
        }
    }

    /// Parses the name of a capture group, after `(?P<` or `(?<`.
    fn parse_group_name(&mut self) -> Result<(), &'static str> {
        let end = self.rest.find('>').ok_or(BAD_NAMED_CAPTURE)?;
        let name = &self.rest[..end];
        if name.is_empty() || !name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric()) {
            return Err(BAD_NAMED_CAPTURE);
        }
        if self.names.iter().any(|other| other == name) {
            return Err(DUPLICATE_NAME);
        }

        self.names.push(name.to_owned());
        self.rest = &self.rest[end + 1..];
        self.open_groups += 1;
        Ok(())
    }

    /// Parses inline flags, after `(?`. They end with `)`, or with `:` and the group's body.
    fn parse_flags(&mut self) -> Result<(), &'static str> {
        let mut has_minus = false;
        // A minus must be followed by at least one flag.
        let mut may_end = true;

        loop {
            match self.take() {
                Some('i' | 'm' | 's' | 'U') => may_end = true,
                Some('-') if !has_minus => {
                    has_minus = true;
                    may_end = false;
                }
                Some(':') if may_end => {
                    self.open_groups += 1;
                    return Ok(());
                }
                Some(')') if may_end => return Ok(()),
                _ => return Err(BAD_PERL_SYNTAX),
            }
        }
    }

    /// Parses a character class, after `[`.
    fn parse_class(&mut self) -> Result<(), &'static str> {
        self.take_prefix("^");
        // A `]` at the start of a class is an ordinary character.
        let mut is_first = true;
        loop {
            if self.rest.is_empty() {
                return Err(MISSING_BRACKET);
            }
            if !is_first && self.take_prefix("]") {
                return Ok(());
            }
            is_first = false;

            if let Some(rest) = self.rest.strip_prefix("[:")
                && let Some(end) = rest.find(":]")
            {
                let name = rest[..end].trim_start_matches('^');
                if !POSIX_CLASSES.contains(&name) {
                    return Err(BAD_CLASS_RANGE);
                }
                self.rest = &rest[end + 2..];
                continue;
            }

            if let Some(rest) = self.rest.strip_prefix('\\')
                && rest.starts_with(['d', 'D', 's', 'S', 'w', 'W', 'p', 'P'])
            {
                self.take();
                self.parse_escape()?;
                continue;
            }

            let low = self.class_character()?;
            // A hyphen at the end of a class is an ordinary character.
            if self.rest.starts_with('-') && !self.rest.starts_with("-]") {
                self.take();
                let high = self.class_character()?;
                if high < low {
                    return Err(BAD_CLASS_RANGE);
                }
            }
        }
    }

    fn class_character(&mut self) -> Result<char, &'static str> {
        match self.take() {
            None => Err(MISSING_BRACKET),
            Some('\\') => match self.rest.chars().next() {
                // A character class such as `\d` cannot be the end of a range.
                Some('d' | 'D' | 's' | 'S' | 'w' | 'W' | 'p' | 'P') => Err(BAD_ESCAPE),
                _ => self.parse_escape()?.ok_or(BAD_ESCAPE),
            },
            Some(character) => Ok(character),
        }
    }

    /// Parses an escape sequence, after `\`. Returns the character, or `None` for a character
    /// class.
    fn parse_escape(&mut self) -> Result<Option<char>, &'static str> {
        let character = self.take().ok_or(TRAILING_BACKSLASH)?;
        match character {
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => Ok(None),
            'p' | 'P' => self.parse_unicode_class().map(|()| None),
            'a' => Ok(Some('\x07')),
            'f' => Ok(Some('\x0c')),
            'n' => Ok(Some('\n')),
            'r' => Ok(Some('\r')),
            't' => Ok(Some('\t')),
            'v' => Ok(Some('\x0b')),
            'x' => self.parse_hex().map(Some),
            '0'..='7' => self.parse_octal(character),
            other if other.is_ascii_alphanumeric() => Err(BAD_ESCAPE),
            other => Ok(Some(other)),
        }
    }

    /// Parses the name of a Unicode class, after `\p`: one letter, or a name in braces.
    fn parse_unicode_class(&mut self) -> Result<(), &'static str> {
        let name = if self.take_prefix("{") {
            let end = self.rest.find('}').ok_or(BAD_CLASS_RANGE)?;
            let name = self.rest[..end].to_owned();
            self.rest = &self.rest[end + 1..];
            name
        } else {
            self.take().ok_or(BAD_CLASS_RANGE)?.to_string()
        };

        let name = name.trim_start_matches('^');
        if name == "Any" || regex::Regex::new(&format!("\\p{{{name}}}")).is_ok() {
            Ok(())
        } else {
            Err(BAD_CLASS_RANGE)
        }
    }

    /// Parses an octal number of up to three digits, after its first digit.
    fn parse_octal(&mut self, first: char) -> Result<Option<char>, &'static str> {
        // An octal number begins with 0 or has a second digit. A single other digit would be a back
        // reference, which RE2 does not support.
        if first != '0' && !self.rest.starts_with(|c: char| c.is_digit(8)) {
            return Err(BAD_ESCAPE);
        }

        let mut code = first.to_digit(8).unwrap_or(0);
        for _ in 0..2 {
            let Some(digit) = self.rest.chars().next().and_then(|next| next.to_digit(8)) else {
                break;
            };
            code = code * 8 + digit;
            self.take();
        }
        Ok(char::from_u32(code))
    }

    /// Parses a hexadecimal number, after `\x`: two digits, or any number of digits in braces.
    fn parse_hex(&mut self) -> Result<char, &'static str> {
        let digits = if self.take_prefix("{") {
            let end = self.rest.find('}').ok_or(BAD_ESCAPE)?;
            let digits = &self.rest[..end];
            self.rest = &self.rest[end + 1..];
            digits
        } else {
            let digits = self.rest.get(..2).ok_or(BAD_ESCAPE)?;
            self.rest = &self.rest[2..];
            digits
        };

        let code = if digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            u32::from_str_radix(digits, 16).ok()
        } else {
            None
        };
        code.and_then(char::from_u32).ok_or(BAD_ESCAPE)
    }
}

const POSIX_CLASSES: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are the output of Kafka 4.3's tool.
    #[test]
    fn results_match_kafka() {
        let valid = [
            "a{",
            "a{1",
            "a{,3}",
            "(?<n>a)",
            r"\Qa.b\E",
            "a+?",
            "[]a]",
            "[a&&b]",
            r"\z",
            r"\p{Greek}",
            "a||b",
            "",
            "$^",
            "{",
            "x{3}y{",
            r"\_",
            r"\-",
            r"\ ",
            "orders-.*",
            "(?i)a|(?:b)",
            "[[:alpha:]-z]",
            r"[\d\-x]",
            r"\012",
        ];

        for expression in valid {
            assert_eq!(check(expression), Ok(()), "{expression}");
        }

        let invalid = [
            (")", INTERNAL_ERROR),
            ("a)", INTERNAL_ERROR),
            ("(a", MISSING_PAREN),
            ("*a", BAD_REPEAT_ARGUMENT),
            ("a**", NESTED_REPEAT),
            ("a{2,1}", BAD_REPEAT_COUNT),
            ("a{1001}", BAD_REPEAT_COUNT),
            ("[b-a]", BAD_CLASS_RANGE),
            (r"\", TRAILING_BACKSLASH),
            (r"\8", BAD_ESCAPE),
            (r"\1", BAD_ESCAPE),
            (r"\q", BAD_ESCAPE),
            ("(?P<n>a)(?P<n>b)", DUPLICATE_NAME),
            ("(?P<>a)", BAD_NAMED_CAPTURE),
            ("(?P<n", BAD_NAMED_CAPTURE),
            ("[[:foo:]]", BAD_CLASS_RANGE),
            (r"\pX", BAD_CLASS_RANGE),
            ("(?z)a", BAD_PERL_SYNTAX),
            ("(?i", BAD_PERL_SYNTAX),
            ("(?", BAD_PERL_SYNTAX),
            (r"\C", BAD_ESCAPE),
            ("a{1}{2}", NESTED_REPEAT),
            ("a++", NESTED_REPEAT),
            (r"\Z", BAD_ESCAPE),
            (r"\p{Foo}", BAD_CLASS_RANGE),
            ("(?!a)", BAD_PERL_SYNTAX),
            ("(?=a)b", BAD_PERL_SYNTAX),
            ("(?<=a)", BAD_NAMED_CAPTURE),
            (r"\x{110000}", BAD_ESCAPE),
            (r"\xZ", BAD_ESCAPE),
            ("[^", MISSING_BRACKET),
            ("[a", MISSING_BRACKET),
            ("[a-", MISSING_BRACKET),
            (r"[a-\d]", BAD_ESCAPE),
        ];

        for (expression, reason) in invalid {
            assert_eq!(check(expression), Err(reason), "{expression}");
        }
    }
}
