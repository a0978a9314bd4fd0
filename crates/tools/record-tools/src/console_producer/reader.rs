//! Parses a line into a record, with separators between headers, key and value.
//!
//! Invariant: the parsing rules and the error messages are Kafka's. Bytes that are not UTF-8 are
//! kept unchanged, while Kafka's tool replaces each of them with U+FFFD. Source:
//! `org.apache.kafka.tools.LineMessageReader`.

use std::collections::BTreeMap;

use bytes::Bytes;
use memchr::memmem::Finder;
use ottla_cli::exit::{Failure, excerpt};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::protocol::batch::RecordHeader;

#[derive(Clone, Debug)]
pub(super) struct LineReader {
    key_separator: Option<Finder<'static>>,
    headers_delimiter: Option<Finder<'static>>,
    /// Kafka treats this separator as a regular expression.
    headers_separator: Pattern,
    headers_key_separator: Finder<'static>,
    null_marker: Option<Vec<u8>>,
    ignore_error: bool,
}

/// The parts of a line. Its headers are in the list that the caller passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ParsedLine<'a> {
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Separator {
    HeadersDelimiter,
    HeaderKey,
    Key,
}

/// Why a line cannot be parsed.
#[derive(Debug)]
pub(super) struct LineError {
    /// The error in Kafka's words.
    pub(super) failure: Failure,
    missing: Option<Separator>,
}

impl LineError {
    fn missing(separator: Separator, place: std::fmt::Arguments<'_>) -> LineError {
        let name = match separator {
            Separator::HeadersDelimiter => "headers delimiter",
            Separator::HeaderKey => "header key separator",
            Separator::Key => "key separator",
        };
        LineError {
            failure: Failure::new(format!("No {name} found {place}")),
            missing: Some(separator),
        }
    }
}

impl LineReader {
    /// Creates the reader, ignoring unknown properties. With `always_regex`, even a one-character
    /// `headers.separator` such as `|` or `.` is treated as a regex.
    pub(super) fn new(
        properties: &BTreeMap<String, String>,
        always_regex: bool,
    ) -> Result<LineReader, Failure> {
        let is_true = |name: &str| {
            properties
                .get(name)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };

        let text = |name: &str, default| properties.get(name).map_or(default, String::as_str);
        let key_separator = text("key.separator", "\t");
        let headers_delimiter = text("headers.delimiter", "\t");
        let headers_separator = text("headers.separator", ",");
        let headers_key_separator = text("headers.key.separator", ":");
        let null_marker = properties.get("null.marker").map(String::as_str);

        let is_literal = headers_separator.chars().count() == 1 && !always_regex;
        let expression = if is_literal {
            regex::escape(headers_separator)
        } else {
            headers_separator.to_owned()
        };
        let pattern = Pattern::new(&expression).map_err(|_| {
            Failure::new(format!(
                "headers.separator={headers_separator} is not a valid regular expression"
            ))
            .advise("escape special characters with a backslash")
        })?;

        // Each of these is the name of a property with its value.
        let key = ("key.separator", Some(key_separator));
        let delimiter = ("headers.delimiter", Some(headers_delimiter));
        let separator = ("headers.separator", Some(headers_separator));
        let header_key = ("headers.key.separator", Some(headers_key_separator));
        let null = ("null.marker", null_marker);
        let must_differ = [
            (delimiter, separator),
            (delimiter, header_key),
            (separator, header_key),
            (null, key),
            (null, separator),
            (null, delimiter),
            (null, header_key),
        ];
        for ((one, one_value), (other, other_value)) in must_differ {
            if one_value == other_value {
                return Err(Failure::new(format!("{one} and {other} may not be equal")));
            }
        }

        let finder = |text: &str| Finder::new(text).into_owned();
        Ok(LineReader {
            key_separator: is_true("parse.key").then(|| finder(key_separator)),
            headers_delimiter: is_true("parse.headers").then(|| finder(headers_delimiter)),
            headers_separator: pattern,
            headers_key_separator: finder(headers_key_separator),
            null_marker: null_marker.map(|marker| marker.as_bytes().to_vec()),
            ignore_error: is_true("ignore.error"),
        })
    }

    pub(super) fn parses_headers(&self) -> bool {
        self.headers_delimiter.is_some()
    }

    pub(super) fn parses_keys(&self) -> bool {
        self.key_separator.is_some()
    }

    /// Parses line `number` (counted from 1), and adds its headers to `headers`.
    pub(super) fn parse<'a>(
        &self,
        line: &'a [u8],
        number: u64,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<ParsedLine<'a>, LineError> {
        let mut rest = line;
        let header_list = match &self.headers_delimiter {
            Some(delimiter) => self.take_until_separator(
                line,
                &mut rest,
                delimiter,
                Separator::HeadersDelimiter,
                number,
            )?,
            None => None,
        };
        let key = match &self.key_separator {
            Some(separator) => {
                self.take_until_separator(line, &mut rest, separator, Separator::Key, number)?
            }
            None => None,
        };

        if let Some(header_list) = header_list.filter(|header_list| !self.is_null(header_list)) {
            for pair in self.split_headers(header_list) {
                headers.push(self.parse_header(pair, number)?);
            }
        }

        Ok(ParsedLine {
            key: key.filter(|key| !self.is_null(key)),
            value: Some(rest).filter(|value| !self.is_null(value)),
        })
    }

    /// Rewords Kafka's error for a missing separator, to show the form that a line must have. Other
    /// errors of [`LineReader::parse`] stay as they are.
    pub(super) fn explain(&self, error: LineError, line: &[u8], number: u64) -> Failure {
        let Some(missing) = error.missing else {
            return error.failure;
        };

        let part = |name: &str, separator: &Option<Finder<'static>>| {
            separator.as_ref().map_or_else(String::new, |separator| {
                format!("{name}{}", escape_separator(separator.needle()))
            })
        };
        let header_key_separator = escape_separator(self.headers_key_separator.needle());
        let headers = part(
            &format!("NAME{header_key_separator}VALUE"),
            &self.headers_delimiter,
        );
        let form = format!("{headers}{}VALUE", part("KEY", &self.key_separator));

        let lacks_default_separator = missing == Separator::Key
            && self
                .key_separator
                .as_ref()
                .is_some_and(|separator| separator.needle() == b"\t");
        let advice = if lacks_default_separator {
            "for another separator, add for example --reader-property key.separator=:"
        } else {
            "correct it, or accept such lines with --reader-property ignore.error=true"
        };

        Failure::new(format!("line {number} is not {form}: '{}'", excerpt(line))).advise(advice)
    }

    fn is_null(&self, field: &[u8]) -> bool {
        self.null_marker.as_deref() == Some(field)
    }

    /// Consumes `rest` through the next separator, and returns the bytes before it.
    fn take_until_separator<'a>(
        &self,
        line: &[u8],
        rest: &mut &'a [u8],
        separator: &Finder<'_>,
        kind: Separator,
        number: u64,
    ) -> Result<Option<&'a [u8]>, LineError> {
        match separator.find(rest) {
            Some(at) => {
                let field = &rest[..at];
                *rest = &rest[at + separator.needle().len()..];
                Ok(Some(field))
            }
            None if self.ignore_error => Ok(None),
            None => Err(LineError::missing(
                kind,
                format_args!("on line number {number}: '{}'", excerpt(line)),
            )),
        }
    }

    /// Splits like Java's `Pattern.split`, which drops trailing empty strings.
    fn split_headers<'a>(&self, list: &'a [u8]) -> Vec<&'a [u8]> {
        let mut parts = Vec::new();
        let mut start = 0;
        // If matching takes too long, the list is not split, so the line has no valid header.
        for found in self.headers_separator.find_all(list).unwrap_or_default() {
            // As in Java, an empty match at the start does not produce an empty first part.
            if found.end == 0 {
                continue;
            }
            parts.push(&list[start..found.start]);
            start = found.end;
        }

        if parts.is_empty() {
            return vec![list];
        }
        parts.push(&list[start..]);
        while parts.last().is_some_and(|part| part.is_empty()) {
            parts.pop();
        }
        parts
    }

    fn parse_header(&self, pair: &[u8], number: u64) -> Result<RecordHeader, LineError> {
        let Some(at) = self.headers_key_separator.find(pair) else {
            if self.ignore_error {
                return Ok(RecordHeader {
                    key: Bytes::copy_from_slice(pair),
                    value: None,
                });
            }
            let pair = excerpt(pair);
            return Err(LineError::missing(
                Separator::HeaderKey,
                format_args!("in pair '{pair}' on line number {number}"),
            ));
        };

        let key = &pair[..at];
        if self.is_null(key) {
            let marker = String::from_utf8_lossy(key);
            let message = format!(
                "Header keys should not be equal to the null marker '{marker}' as they can't be \
                 null"
            );
            return Err(LineError {
                failure: Failure::new(message),
                missing: None,
            });
        }

        let value = Some(&pair[at + self.headers_key_separator.needle().len()..])
            .filter(|value| !self.is_null(value));
        Ok(RecordHeader {
            key: Bytes::copy_from_slice(key),
            value: value.map(Bytes::copy_from_slice),
        })
    }
}

fn escape_separator(separator: &[u8]) -> String {
    match separator {
        b"\t" => "<TAB>".to_owned(),
        b" " => "<BLANK>".to_owned(),
        other => String::from_utf8_lossy(other).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(properties: &[(&str, &str)]) -> Result<LineReader, String> {
        let properties = properties
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        LineReader::new(&properties, false).map_err(|failure| failure.to_string())
    }

    /// Formats a parsed line as `headers | key | value`, with `-` for null.
    fn parsed(properties: &[(&str, &str)], line: &str) -> Result<String, String> {
        let mut headers = Vec::new();
        let parsed = reader(properties)?
            .parse(line.as_bytes(), 4, &mut headers)
            .map_err(|error| error.failure.to_string())?;

        let text = |bytes: Option<&[u8]>| {
            bytes.map_or("-".to_owned(), |bytes| {
                String::from_utf8_lossy(bytes).into_owned()
            })
        };
        let headers: Vec<String> = headers
            .iter()
            .map(|header| {
                format!(
                    "{}={}",
                    text(Some(&header.key)),
                    text(header.value.as_deref())
                )
            })
            .collect();

        Ok(format!(
            "{} | {} | {}",
            headers.join(" "),
            text(parsed.key),
            text(parsed.value)
        ))
    }

    fn ok(text: &str) -> Result<String, String> {
        Ok(text.to_owned())
    }

    const KEY: (&str, &str) = ("parse.key", " True ");
    const HEADERS: (&str, &str) = ("parse.headers", "true");

    #[test]
    fn a_separator_is_suggested_only_if_the_missing_one_was_not_set() {
        let colon = ("key.separator", ":");
        for (properties, line, advice) in [
            (&[KEY][..], "x", "key.separator=:"),
            (&[KEY, colon], "x", "ignore.error=true"),
            (&[KEY, HEADERS], "x", "ignore.error=true"),
            (&[KEY, HEADERS], "h\tk\tv", "ignore.error=true"),
        ] {
            let reader = reader(properties).unwrap();
            let line = line.as_bytes();
            let error = reader.parse(line, 1, &mut Vec::new()).unwrap_err();
            let explained = reader.explain(error, line, 1);
            assert!(format!("{explained:?}").contains(advice), "{explained:?}");
        }
    }

    #[test]
    fn whole_line_is_the_value_by_default() {
        assert_eq!(parsed(&[], "a\tb:c"), ok(" | - | a\tb:c"));
        assert_eq!(parsed(&[], ""), ok(" | - | "));
        assert_eq!(
            parsed(&[("key.separator", ":"), ("parse.key", "yes")], "a:b"),
            ok(" | - | a:b")
        );
    }

    #[test]
    fn key_ends_at_the_first_separator() {
        assert_eq!(parsed(&[KEY], "k\tv\tw"), ok(" | k | v\tw"));
        assert_eq!(parsed(&[KEY], "\tv"), ok(" |  | v"));
        assert_eq!(
            parsed(&[KEY, ("key.separator", "=>")], "k=>"),
            ok(" | k | ")
        );
        assert_eq!(parsed(&[KEY, ("key.separator", "")], "kv"), ok(" |  | kv"));
        assert_eq!(
            parsed(&[KEY], "none"),
            Err("No key separator found on line number 4: 'none'".to_owned())
        );
        assert_eq!(
            parsed(&[KEY, ("ignore.error", "true")], "none"),
            ok(" | - | none")
        );
    }

    #[test]
    fn headers_precede_key_and_value() {
        assert_eq!(
            parsed(&[HEADERS, KEY], "a:1,a:2\tk\tv"),
            ok("a=1 a=2 | k | v")
        );
        assert_eq!(parsed(&[HEADERS], "a:b:c,:\tv"), ok("a=b:c = | - | v"));
        assert_eq!(parsed(&[HEADERS], "a:1,,\tv"), ok("a=1 | - | v"));
        assert_eq!(parsed(&[HEADERS], ",\tv"), ok(" | - | v"));
        assert_eq!(
            parsed(&[HEADERS], "v"),
            Err("No headers delimiter found on line number 4: 'v'".to_owned())
        );
        assert_eq!(
            parsed(&[HEADERS], "\tv"),
            Err("No header key separator found in pair '' on line number 4".to_owned())
        );
        assert_eq!(
            parsed(&[HEADERS, KEY], "a:1\tk"),
            Err("No key separator found on line number 4: 'a:1\tk'".to_owned())
        );

        let forgiving = ("ignore.error", "true");
        assert_eq!(
            parsed(&[HEADERS, forgiving], "a,b:1\tv"),
            ok("a=- b=1 | - | v")
        );
        assert_eq!(
            parsed(&[HEADERS, KEY, forgiving], "a:1\tk"),
            ok("a=1 | - | k")
        );
        assert_eq!(
            parsed(&[HEADERS, ("headers.separator", "[;|]")], "a:1;b:2|c:3\tv"),
            ok("a=1 b=2 c=3 | - | v")
        );
        assert_eq!(
            parsed(&[HEADERS, ("headers.separator", "|")], "a:1|b:2\tv"),
            ok("a=1 b=2 | - | v")
        );
        assert_eq!(
            parsed(&[HEADERS, ("headers.separator", ""), forgiving], "ab\tv"),
            ok("a=- b=- | - | v")
        );
    }

    #[test]
    fn null_marker_is_parsed_as_null() {
        let marker = ("null.marker", "NULL");
        assert_eq!(
            parsed(&[HEADERS, KEY, marker], "NULL\tNULL\tNULL"),
            ok(" | - | -")
        );
        assert_eq!(
            parsed(&[HEADERS, KEY, marker], "a:NULL\tk\tNULL?"),
            ok("a=- | k | NULL?")
        );
        assert_eq!(
            parsed(&[HEADERS, marker], "NULL:1\tv"),
            Err(
                "Header keys should not be equal to the null marker 'NULL' as they can't be null"
                    .to_owned()
            )
        );
    }

    #[test]
    fn separators_may_not_be_equal() {
        let refused = |properties: &[(&str, &str)]| reader(properties).unwrap_err();
        assert_eq!(
            refused(&[("headers.delimiter", ",")]),
            "headers.delimiter and headers.separator may not be equal"
        );
        assert_eq!(
            refused(&[("headers.delimiter", ":")]),
            "headers.delimiter and headers.key.separator may not be equal"
        );
        assert_eq!(
            refused(&[("headers.separator", ":")]),
            "headers.separator and headers.key.separator may not be equal"
        );
        assert_eq!(
            refused(&[("null.marker", "\t")]),
            "null.marker and key.separator may not be equal"
        );
        assert_eq!(
            refused(&[("null.marker", ",")]),
            "null.marker and headers.separator may not be equal"
        );
        assert_eq!(
            refused(&[("null.marker", "\t"), ("key.separator", ";")]),
            "null.marker and headers.delimiter may not be equal"
        );
        assert_eq!(
            refused(&[("null.marker", ":")]),
            "null.marker and headers.key.separator may not be equal"
        );
        assert!(
            refused(&[("headers.separator", "[a")])
                .starts_with("headers.separator=[a is not a valid regular expression")
        );
    }

    #[test]
    fn bytes_that_are_not_utf8_pass() {
        let mut headers = Vec::new();
        let reader = reader(&[KEY, HEADERS]).unwrap();
        let parsed = reader
            .parse(b"\xff:\xfe\t\xfd\t\xfc", 1, &mut headers)
            .unwrap();
        assert_eq!(
            parsed,
            ParsedLine {
                key: Some(b"\xfd"),
                value: Some(b"\xfc")
            }
        );
        assert_eq!(
            headers,
            [RecordHeader {
                key: Bytes::from_static(b"\xff"),
                value: Some(Bytes::from_static(b"\xfe"))
            }]
        );
    }
}
