//! The tokenizer for date patterns, and helpers to parse and print numbers and UTC offsets.

pub(super) enum Token {
    /// A pattern letter and its repeat count.
    Letter(char, usize),
    /// Quoted literal text, in which two quotes mean one.
    Quoted(String),
    Unterminated,
    Other(char),
}

pub(super) fn tokenize(pattern: &str) -> impl Iterator<Item = Token> {
    let mut rest = pattern.chars().peekable();
    std::iter::from_fn(move || {
        let first = rest.next()?;
        if first.is_ascii_alphabetic() {
            return Some(Token::Letter(
                first,
                1 + std::iter::from_fn(|| rest.next_if_eq(&first)).count(),
            ));
        }

        if first != '\'' {
            return Some(Token::Other(first));
        }

        let mut text = String::new();
        loop {
            match rest.next() {
                None => return Some(Token::Unterminated),
                Some('\'') if rest.next_if_eq(&'\'').is_none() => break,
                Some(character) => text.push(character),
            }
        }

        // If the literal consists only of quotes, the outer two are an escaped quote as well.
        if text.bytes().all(|byte| byte == b'\'') {
            text.push('\'');
        }

        Some(Token::Quoted(text))
    })
}

/// Appends a number, zero-padded to `width` digits excluding the sign.
pub(super) fn push_number(out: &mut String, number: i64, width: usize) {
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(number.unsigned_abs());
    if number < 0 {
        out.push('-');
    }
    (digits.len()..width).for_each(|_| out.push('0'));
    out.push_str(digits);
}

pub(super) fn eat_ignore_case(rest: &mut &str, word: &str) -> Option<()> {
    *rest = rest
        .split_at_checked(word.len())
        .filter(|(front, _)| front.eq_ignore_ascii_case(word))?
        .1;
    Some(())
}

pub(super) fn leading_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetFormat {
    separator: &'static str,
    /// How many of hours, minutes and seconds are always printed. Up to `most` are, if non-zero.
    least: usize,
    most: usize,
    hour_digits: usize,
}

impl OffsetFormat {
    /// `+01:00` or `+01:00:30`, as in the id of a zone.
    pub(super) const ID: OffsetFormat = OffsetFormat::new(":", 2, 3);

    pub(super) const fn new(separator: &'static str, least: usize, most: usize) -> OffsetFormat {
        OffsetFormat {
            separator,
            least,
            most,
            hour_digits: 2,
        }
    }

    /// Returns this format without zero-padding for the hours.
    pub(super) const fn unpadded(self) -> OffsetFormat {
        OffsetFormat {
            hour_digits: 1,
            ..self
        }
    }

    /// Returns whether the offset prints as zero. Seconds count only if this format shows them.
    pub(super) fn is_zero(self, seconds: i64) -> bool {
        seconds == 0 || self.most < 3 && seconds.abs() < 60
    }

    /// Appends a UTC offset. Trailing zero minutes and seconds are omitted, down to `least` parts.
    pub(super) fn print(self, seconds: i64, out: &mut String) {
        let parts = [
            seconds.abs() / 3600,
            seconds.abs() / 60 % 60,
            seconds.abs() % 60,
        ];
        let count = parts[..self.most]
            .iter()
            .rposition(|part| *part != 0)
            .map_or(0, |last| last + 1)
            .max(self.least);
        out.push(if seconds < 0 { '-' } else { '+' });
        push_number(out, parts[0], self.hour_digits);
        for part in &parts[1..count] {
            out.push_str(self.separator);
            push_number(out, *part, 2);
        }
    }

    /// Parses a UTC offset under 24 hours into seconds. Consumes no input on failure.
    pub(super) fn read(self, text: &mut &str) -> Option<i64> {
        let mut rest = text.strip_prefix(['+', '-'])?;
        let mut seconds = 0;
        for (index, (unit, limit)) in [(3600, 24), (60, 60), (1, 60)]
            .into_iter()
            .enumerate()
            .take(self.most)
        {
            let digits = if index == 0 {
                rest
            } else {
                rest.strip_prefix(self.separator).unwrap_or("")
            };
            let width = leading_digits(digits).min(2);
            let min_width = if index == 0 { self.hour_digits } else { 2 };

            match digits[..width].parse::<i64>() {
                Ok(number) if number < limit && width >= min_width => seconds += number * unit,
                _ if index < self.least => return None,
                _ => break,
            }
            rest = &digits[width..];
        }

        let seconds = if text.starts_with('-') {
            -seconds
        } else {
            seconds
        };
        *text = rest;
        Some(seconds)
    }
}
