//! `kcat -f` style templates, with placeholders such as `%t` and escapes such as `\n`.
//!
//! Used by `--format` to print records in the consumer and to parse them in the producer.

/// How a null header value is written, as in kcat, unless the user sets a null marker.
pub(crate) const NULL_HEADER: &str = "NULL";

/// A part of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Topic,
    Partition,
    Offset,
    Key,
    /// The key length, or -1 for null. The value length works the same way.
    KeyLength,
    Value,
    ValueLength,
    /// The value length as a 4-byte big-endian integer.
    ValueLengthBytes,
    Timestamp,
    /// The timestamp as text. kcat lacks it, and the letter is that of rpk.
    Date,
    /// Formatted as `name=value,name=value`.
    Headers,
}

const FIELDS: [(char, Field); 11] = [
    ('t', Field::Topic),
    ('p', Field::Partition),
    ('o', Field::Offset),
    ('k', Field::Key),
    ('K', Field::KeyLength),
    ('s', Field::Value),
    ('S', Field::ValueLength),
    ('R', Field::ValueLengthBytes),
    ('T', Field::Timestamp),
    ('d', Field::Date),
    ('h', Field::Headers),
];

impl Field {
    /// Returns the field's placeholder, such as `%k`.
    pub(crate) fn token(self) -> String {
        FIELDS
            .iter()
            .find(|(_, field)| *field == self)
            .map(|(letter, _)| format!("%{letter}"))
            .unwrap_or_default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Text(Vec<u8>),
    Field(Field),
}

/// Parses a template into fields and literals. Adjacent literals are merged.
pub(crate) fn parse(template: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut text = Vec::new();
    let mut rest = template;
    while let Some(at) = rest.find('%') {
        // As in kcat, a backslash before the `%` is an ordinary character.
        unescape(&rest[..at], &mut text)?;
        let token = rest[at + 1..].chars().next();
        rest = &rest[at + 1 + token.map_or(0, char::len_utf8)..];

        match token {
            Some('%') => text.push(b'%'),
            token => match FIELDS.iter().find(|(letter, _)| Some(*letter) == token) {
                Some((_, field)) => {
                    if !text.is_empty() {
                        parts.push(Part::Text(std::mem::take(&mut text)));
                    }
                    parts.push(Part::Field(*field));
                }
                None => return Err(unknown_token_message(token)),
            },
        }
    }

    unescape(rest, &mut text)?;
    if !text.is_empty() {
        parts.push(Part::Text(text));
    }

    Ok(parts)
}

fn unknown_token_message(token: Option<char>) -> String {
    let known: Vec<String> = FIELDS
        .iter()
        .map(|(letter, _)| format!("%{letter}"))
        .collect();
    let instead = match token {
        // Suggest the equivalent of rpk's placeholder.
        Some('v') => "use %s for the value".to_owned(),
        _ => format!("use {} or %% for a percent sign", known.join(", ")),
    };
    match token {
        Some(token) => format!("unknown token %{token}; {instead}"),
        None => format!("the template ends with a single %; {instead}"),
    }
}

/// Appends text after replacing its escape sequences: `\n`, `\r`, `\t`, `\x1f`, `\037` (octal),
/// `\31` (decimal). Before any other character, the backslash is removed.
pub(crate) fn unescape(text: &str, out: &mut Vec<u8>) -> Result<(), String> {
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        rest = &rest[at + 1..];
        let Some(letter) = rest.chars().next() else {
            out.push(b'\\');
            return Ok(());
        };

        let digits = |text: &str, radix: u32, most: usize| {
            text.chars()
                .take(most)
                .take_while(|digit| digit.is_digit(radix))
                .count()
        };

        let (start, radix, length) = match letter {
            'x' => (1, 16, digits(&rest[1..], 16, 2)),
            '0' => (0, 8, digits(rest, 8, 4)),
            '1'..='9' => (0, 10, digits(rest, 10, 3)),
            _ => {
                match letter {
                    'n' => out.push(b'\n'),
                    'r' => out.push(b'\r'),
                    't' => out.push(b'\t'),
                    other => out.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
                }
                rest = &rest[letter.len_utf8()..];
                continue;
            }
        };

        let (number, after) = rest[start..].split_at(length);
        let byte = u8::from_str_radix(number, radix)
            .map_err(|_| format!("\\{}{number} is not a character", &rest[..start]))?;
        out.push(byte);
        rest = after;
    }

    out.extend_from_slice(rest.as_bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &[u8]) -> Part {
        Part::Text(text.to_vec())
    }

    #[test]
    fn parses_the_example_from_kcat_docs() {
        let parts = parse("Topic %t [%p] at offset %o: key %k: %s\\n").unwrap();
        let expected = [
            text(b"Topic "),
            Part::Field(Field::Topic),
            text(b" ["),
            Part::Field(Field::Partition),
            text(b"] at offset "),
            Part::Field(Field::Offset),
            text(b": key "),
            Part::Field(Field::Key),
            text(b": "),
            Part::Field(Field::Value),
            text(b"\n"),
        ];
        assert_eq!(parts, expected);
    }

    #[test]
    fn escapes_match_kcat() {
        assert_eq!(
            parse("\\t\\r\\x41\\x7e5\\0\\033\\10\\\\\\q\\"),
            Ok(vec![text(b"\t\r\x41~5\0\x1b\n\\q\\")])
        );
        assert_eq!(parse("100%%\\n"), Ok(vec![text(b"100%\n")]));
        assert_eq!(parse("ü\\ü"), Ok(vec![text("üü".as_bytes())]));
        assert_eq!(
            parse("\\%s"),
            Ok(vec![text(b"\\"), Part::Field(Field::Value)])
        );
        assert_eq!(parse("\\xg"), Err("\\x is not a character".to_owned()));
        assert_eq!(parse("\\999"), Err("\\999 is not a character".to_owned()));
    }

    #[test]
    fn other_tokens_are_refused() {
        assert_eq!(
            parse("%v\\n"),
            Err("unknown token %v; use %s for the value".to_owned())
        );
        assert!(
            parse("%q")
                .unwrap_err()
                .starts_with("unknown token %q; use %t, %p")
        );
        assert!(
            parse("%")
                .unwrap_err()
                .starts_with("the template ends with a single %")
        );
        assert!(parse("%ü").unwrap_err().starts_with("unknown token %ü"));
    }
}
