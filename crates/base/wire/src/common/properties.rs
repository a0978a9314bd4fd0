//! Parses Java's `.properties` format: `key=value`, `key: value` or `key value`; comments after `#`
//! and `!`; a `\` at the end of a line joins it with the next; the escapes `\t \n \r \f \uXXXX`; a
//! line ends with `\n`, `\r\n` or `\r`. Source: `java.util.Properties.load`.
//!
//! [`read`] accepts UTF-8, and UTF-16 with a byte order mark. A line that is not valid UTF-8 is
//! read as Latin-1, the only encoding that Java expects.
//!
//! Invariant: a later key replaces an earlier one of the same name, as in Java.

use std::borrow::Cow;
use std::collections::BTreeMap;

use encoding_rs::WINDOWS_1252;

use super::text::{DecodeError, Encoding};

/// Non-Kafka TLS and SASL properties (mostly librdkafka's), and whether each is a secret.
pub const EXTRA_SECURITY_PROPERTIES: [(&str, bool); 12] = [
    ("sasl.oauthbearer.client.id", false),
    ("sasl.oauthbearer.client.secret", true),
    ("sasl.oauthbearer.header.urlencode", false),
    ("sasl.oauthbearer.method", false),
    ("ssl.ca.location", false),
    ("ssl.ca.pem", false),
    ("ssl.certificate.location", false),
    ("ssl.certificate.pem", false),
    ("ssl.crl.location", false),
    ("ssl.crl.partial", false),
    ("ssl.key.location", false),
    ("ssl.key.pem", true),
];

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParsePropertiesError {
    /// `line` counts from 1; for continued lines, it is the first.
    #[error("line {line}: malformed \\uXXXX escape; in a path, write / or two backslashes")]
    Escape { line: usize },
    #[error(transparent)]
    Encoding(#[from] DecodeError),
}

/// A parsed properties file and its warnings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PropertiesFile {
    pub properties: BTreeMap<String, String>,
    /// One line each, without the file name. They never contain values, which may be secrets.
    pub warnings: Vec<String>,
}

/// Parses text into keys and values, sorted by key.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, ParsePropertiesError> {
    Ok(parse_lines(text.as_bytes())?.properties)
}

/// Parses the content of a file.
pub fn read(bytes: &[u8]) -> Result<PropertiesFile, ParsePropertiesError> {
    parse_lines(&convert(bytes)?)
}

/// Decodes the content of a file as [`read`] does, for a caller that needs its text.
pub fn to_text(bytes: &[u8]) -> Result<String, DecodeError> {
    Ok(lines(&convert(bytes)?)
        .map(|line| decode(line).0 + "\n")
        .collect())
}

/// Applies a byte order mark. UTF-16 without one is an error, or all its keys would be unknown.
fn convert(bytes: &[u8]) -> Result<Cow<'_, [u8]>, DecodeError> {
    let converted = Encoding::default().convert(bytes)?;
    Encoding::default().reject_nul(&converted)?;
    Ok(converted)
}

/// Returns whether `value` is in quotes. In a properties file they are a part of the value.
pub fn is_quoted(value: &str) -> bool {
    let value = value.trim();
    value.len() >= 2
        && ['"', '\'']
            .iter()
            .any(|&quote| value.starts_with(quote) && value.ends_with(quote))
}

fn parse_lines(bytes: &[u8]) -> Result<PropertiesFile, ParsePropertiesError> {
    let mut file = PropertiesFile::default();
    let mut lines = (1..).zip(lines(bytes)).peekable();
    while let Some((line, first)) = lines.next() {
        let (first, mut is_latin1) = decode(first);
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }

        let mut logical = first.into_owned();
        while ends_with_continuation(&logical) {
            logical.pop();
            let Some((_, next)) = lines.next() else { break };
            let (next, next_is_latin1) = decode(next);
            logical.push_str(&next);
            is_latin1 |= next_is_latin1;
        }

        let (key, written) = split(&logical);
        let error = ParsePropertiesError::Escape { line };
        let key = unescape(key).ok_or_else(|| error.clone())?;
        let mut value = unescape(written).ok_or(error)?;
        if is_unterminated_pem(&value) {
            // Consume the PEM lines, or a private key would be logged as unknown config names.
            while let Some((_, next)) = lines.next_if(|(_, next)| is_pem_line(next)) {
                value.extend(["\n", &decode(next).0]);
            }
            file.warnings.push(format!(
                "line {line}: Java reads only the first line of {key}; end all but its last with a \
                 backslash"
            ));
        }

        if is_latin1 {
            file.warnings.push(format!(
                "line {line}: {key} is not UTF-8 and was read as Latin-1; save the file as UTF-8"
            ));
        }

        if is_path_with_single_backslashes(&key, written) {
            file.warnings.push(format!(
                "line {line}: a single backslash in {key} is an escape, which changes the path; \
                 write / or two backslashes"
            ));
        }

        if is_quoted(&value) {
            file.warnings.push(format!(
                "line {line}: the quotes around the value of {key} count as part of it; remove them"
            ));
        }
        file.properties.insert(key, value);
    }

    Ok(file)
}

/// Returns whether `written`, a value with its escapes, has a Windows path that they would change.
/// A path follows a drive letter, or is the value of a key that names a file or a directory.
fn is_path_with_single_backslashes(key: &str, written: &str) -> bool {
    let names_path = ["location", "dir", "dirs", "path", "file"]
        .iter()
        .any(|suffix| key.rsplit('.').next() == Some(suffix));

    // Java itself writes `C\:\\logs`, which is correct.
    let single = written.replace(r"\\", "/").replace(r"\:", ":");
    single.match_indices('\\').any(|(at, _)| {
        let (before, after) = (&single[..at], &single[at + 1..]);
        let follows_drive = before
            .strip_suffix(':')
            .and_then(|rest| rest.strip_suffix(|drive: char| drive.is_ascii_alphabetic()))
            .is_some_and(|rest| !rest.ends_with(char::is_alphanumeric));

        // A `u` begins a Unicode escape, or else the file is rejected.
        (names_path || follows_drive)
            && after.starts_with(|next: char| next.is_alphanumeric() && next != 'u')
    })
}

fn is_unterminated_pem(value: &str) -> bool {
    value.starts_with("-----BEGIN ") && !value.contains("-----END ")
}

/// Returns whether a line is base64 or a PEM boundary.
fn is_pem_line(line: &[u8]) -> bool {
    let (line, _) = decode(line);
    let digits = line.trim_end().trim_end_matches('=');
    line.starts_with("-----")
        || (!digits.is_empty()
            && digits
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '+' || c == '/'))
}

/// Splits into lines, without their terminators.
fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(bytes);
    std::iter::from_fn(move || {
        let bytes = rest?;
        let Some(end) = bytes.iter().position(|byte| matches!(byte, b'\n' | b'\r')) else {
            return rest.take();
        };
        let after = &bytes[end..];
        rest = Some(after.strip_prefix(b"\r\n").unwrap_or(&after[1..]));
        Some(&bytes[..end])
    })
}

/// Decodes a line without its leading blanks. Also returns whether it was read as Latin-1.
fn decode(line: &[u8]) -> (Cow<'_, str>, bool) {
    let blank = line
        .iter()
        .take_while(|byte| matches!(byte, b' ' | b'\t' | b'\x0c'))
        .count();
    let line = &line[blank..];
    match str::from_utf8(line) {
        Ok(text) => (text.into(), false),
        // The two differ only where Latin-1 has control characters.
        Err(_) => (WINDOWS_1252.decode_without_bom_handling(line).0, true),
    }
}

fn ends_with_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|&byte| byte == b'\\').count() % 2 == 1
}

/// Splits at the first unescaped `=`, `:` or blank, dropping blanks around the separator.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line
        .char_indices()
        .find(|&(_, c)| {
            let ends = !escaped && matches!(c, '=' | ':' | ' ' | '\t' | '\x0c');
            escaped = c == '\\' && !escaped;
            ends
        })
        .map_or(line.len(), |(at, _)| at);
    let blank = [' ', '\t', '\x0c'];
    let rest = line[end..].trim_start_matches(blank);
    let value = rest
        .strip_prefix(['=', ':'])
        .map_or(rest, |value| value.trim_start_matches(blank));
    (&line[..end], value)
}

/// Resolves backslash escapes. Returns `None` for a malformed `\u` escape.
fn unescape(text: &str) -> Option<String> {
    let mut result = String::with_capacity(text.len());
    let mut units: Vec<u16> = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = if c != '\\' {
            c
        } else {
            match chars.next() {
                Some('u') => {
                    let hex: String = chars.by_ref().take(4).collect();
                    if hex.len() != 4 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                        return None;
                    }
                    // Collect UTF-16 units, because a surrogate pair is written as two escapes.
                    units.push(u16::from_str_radix(&hex, 16).ok()?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some(other) => other,
                None => break,
            }
        };

        result.push_str(&String::from_utf16_lossy(&units));
        units.clear();
        result.push(plain);
    }

    result.push_str(&String::from_utf16_lossy(&units));
    Some(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse(text).expect("well-formed").into_iter().collect()
    }

    fn single_pair(key: &str, value: &str) -> Vec<(String, String)> {
        vec![(key.to_owned(), value.to_owned())]
    }

    #[test]
    fn multiline_pem_key_is_one_value() {
        let pem = "-----BEGIN PRIVATE KEY-----\nMIGH+/\nAg==\n-----END PRIVATE KEY-----";
        let file =
            read(format!("ssl.keystore.key={pem}\nacks=1\n").as_bytes()).expect("well-formed");
        assert_eq!(
            Vec::from_iter(file.properties),
            [
                single_pair("acks", "1"),
                single_pair("ssl.keystore.key", pem)
            ]
            .concat()
        );
        assert_eq!(file.warnings.len(), 1);
    }

    #[test]
    fn separators_and_blanks_are_javas() {
        for text in ["a=b", "a = b", "a:b", "a b", " a\t:\tb", "a=b\r\n"] {
            assert_eq!(pairs(text), single_pair("a", "b"), "{text:?}");
        }
        assert_eq!(pairs("a"), single_pair("a", ""));
        assert_eq!(pairs("a==b"), single_pair("a", "=b"));
        assert_eq!(pairs("a=b "), single_pair("a", "b "));
    }

    #[test]
    fn comments_continuations_and_escapes() {
        assert_eq!(pairs("# x\n! y\n\na=b,\\\n   c"), single_pair("a", "b,c"));
        assert_eq!(pairs(r"a\=b=c\\d"), single_pair("a=b", r"c\d"));
        assert_eq!(pairs(r"k=\u00e9\ud83d\ude00\t"), single_pair("k", "é😀\t"));
        assert_eq!(
            parse("x=1\nk=\\u12"),
            Err(ParsePropertiesError::Escape { line: 2 })
        );
    }

    #[test]
    fn the_last_of_two_equal_keys_wins() {
        assert_eq!(pairs("a=1\na=2"), single_pair("a", "2"));
    }
    #[test]
    fn accepts_lf_crlf_and_cr() {
        for text in [
            "a=1\nb=2,\\\n  3\nc=4",
            "a=1\r\nb=2,\\\r\n  3\r\nc=4\r\n",
            "a=1\rb=2,\\\r  3\rc=4\r",
        ] {
            let expected = [("a", "1"), ("b", "2,3"), ("c", "4")]
                .map(|(key, value)| (key.to_owned(), value.to_owned()));
            assert_eq!(pairs(text), expected, "{text:?}");
        }
    }

    #[test]
    fn a_file_is_read_in_the_encoding_it_was_saved_in() {
        let text = "# für\nk=für😀\n";
        let utf16 = |mark: &[u8], bytes: fn(u16) -> [u8; 2]| {
            [mark.to_vec(), text.encode_utf16().flat_map(bytes).collect()].concat()
        };
        for (name, bytes) in [
            ("UTF-8", text.as_bytes().to_vec()),
            (
                "UTF-8 with a mark",
                [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            ),
            (
                "UTF-16, little end first",
                utf16(b"\xff\xfe", u16::to_le_bytes),
            ),
            (
                "UTF-16, big end first",
                utf16(b"\xfe\xff", u16::to_be_bytes),
            ),
        ] {
            let file = read(&bytes).expect("well-formed");
            assert_eq!(
                (
                    file.properties.into_iter().collect::<Vec<_>>(),
                    file.warnings
                ),
                (single_pair("k", "für😀"), Vec::new()),
                "{name}"
            );
        }

        let unmarked = read(&utf16(b"", u16::to_le_bytes)).unwrap_err().to_string();
        assert!(unmarked.starts_with("line 1 contains a NUL"), "{unmarked}");
    }

    #[test]
    fn latin1_is_detected_per_line_and_warns_except_in_comments() {
        // The comment is Latin-1, the first value UTF-8, the second Latin-1.
        let file =
            read(b"# f\xfcr\nlog.dirs=/f\xc3\xbcr\ngroup.id=caf\xe9\n").expect("well-formed");
        assert_eq!(
            (&*file.properties["log.dirs"], &*file.properties["group.id"]),
            ("/für", "café")
        );
        assert_eq!(
            file.warnings,
            ["line 3: group.id is not UTF-8 and was read as Latin-1; save the file as UTF-8"]
        );
        assert_eq!(to_text(b"a=\xc3\xbc\r\nb=\xfc").unwrap(), "a=ü\nb=ü\n");
    }

    #[test]
    fn a_path_with_single_backslashes_causes_a_warning() {
        let warnings = |line: &str| read(line.as_bytes()).expect("well-formed").warnings;
        for line in [
            r"ssl.truststore.location=C:\certs\truststore.jks",
            r"ssl.ca.location=certs\ca.pem",
            r"log.dirs=/data,d:\kafka",
            r"log.dirs=C:\\kafka\logs",
            r"log.dirs=C\:\kafka",
            r"plugin.path=\\server\share",
            r#"sasl.jaas.config=Krb5LoginModule required keyTab="C:\keys\app.keytab";"#,
            r"connection.url=jdbc:sqlite:E:\Data",
        ] {
            let warnings = warnings(line);
            assert!(
                warnings.len() == 1 && warnings[0].ends_with("write / or two backslashes"),
                "{line}: {warnings:?}"
            );
        }

        for line in [
            r"log.dirs=C:\\kafka\\logs",
            r"log.dirs=C\:\\kafka\\logs",
            r"log.dirs=C:/kafka/logs",
            r"log.dirs=/caf\u00e9/my\ logs",
            "log.dirs=/a,\\\n  b",
            r"key.separator=\t",
            r"greeting=Note:\nhello",
            r"ssl.keystore.key=-----BEGIN KEY-----\nMIGH\n-----END KEY-----",
            r"# log.dirs=C:\kafka",
        ] {
            assert_eq!(warnings(line), [""; 0], "{line}");
        }
    }

    #[test]
    fn quoted_value_causes_a_warning() {
        let file = read(b"node.id=\"7\"\nlog.dirs=/a\"b\"\n").expect("well-formed");
        assert_eq!(file.properties["node.id"], "\"7\"");
        assert_eq!(
            file.warnings,
            ["line 1: the quotes around the value of node.id count as part of it; remove them"]
        );
    }
}
