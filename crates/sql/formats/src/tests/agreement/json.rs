//! An arbitrary-precision JSON model, independent of the parsers under test.

use std::fmt;

use bigdecimal::BigDecimal;

pub(super) enum Json {
    /// `null`, `true` or `false`.
    Word(String),
    Number(String),
    Text(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
    /// Matches any number that parses to this float.
    Float(f32),
    Double(f64),
    /// A union branch, which readers may print with or without its name.
    Branch(String, Box<Json>),
}

impl Json {
    pub(super) fn matches(&self, found: &Json) -> bool {
        let exact = |number: &str| {
            number
                .parse::<BigDecimal>()
                .map(BigDecimal::into_bigint_and_exponent)
                .ok()
        };

        match (self, found) {
            (Json::Word(own), Json::Word(other)) | (Json::Text(own), Json::Text(other)) => {
                own == other
            }
            (Json::Number(own), Json::Number(other)) => exact(own) == exact(other),
            (Json::Float(own), Json::Number(other)) => {
                other.parse().map(f32::to_bits) == Ok(own.to_bits())
            }
            (Json::Double(own), Json::Number(other)) => {
                other.parse().map(f64::to_bits) == Ok(own.to_bits())
            }
            (Json::Array(own), Json::Array(other)) => {
                own.len() == other.len()
                    && own.iter().zip(other).all(|(own, other)| own.matches(other))
            }
            (Json::Object(own), Json::Object(other)) => {
                own.len() == other.len()
                    && own.iter().all(|(key, own)| {
                        other
                            .iter()
                            .any(|member| member.0 == *key && own.matches(&member.1))
                    })
            }
            (Json::Branch(name, own), Json::Object(other))
                if other.len() == 1 && other[0].0 == *name =>
            {
                own.matches(&other[0].1)
            }
            (Json::Branch(_, own), _) => own.matches(found),
            _ => false,
        }
    }

    /// Parses one value from the start of `rest`, which must be compact JSON.
    pub(super) fn parse(rest: &mut &str) -> Option<Json> {
        if consume_char(rest, '[') {
            return parse_items(rest, ']', Json::parse).map(Json::Array);
        } else if consume_char(rest, '{') {
            let member = |rest: &mut &str| {
                Some((
                    parse_string(rest).filter(|_| consume_char(rest, ':'))?,
                    Json::parse(rest)?,
                ))
            };
            return parse_items(rest, '}', member).map(Json::Object);
        } else if rest.starts_with('"') {
            return parse_string(rest).map(Json::Text);
        }

        let word;
        (word, *rest) = rest.split_at(rest.find([',', ']', '}'])?);
        Some(if matches!(word, "null" | "true" | "false") {
            Json::Word(word.to_owned())
        } else {
            Json::Number(word.to_owned())
        })
    }
}

fn consume_char(rest: &mut &str, wanted: char) -> bool {
    rest.strip_prefix(wanted)
        .map(|after| *rest = after)
        .is_some()
}

fn parse_items<T>(
    rest: &mut &str,
    end: char,
    item: impl Fn(&mut &str) -> Option<T>,
) -> Option<Vec<T>> {
    let mut items = Vec::new();
    while !consume_char(rest, end) {
        if !items.is_empty() && !consume_char(rest, ',') {
            return None;
        }
        items.push(item(rest)?);
    }
    Some(items)
}

fn parse_string(rest: &mut &str) -> Option<String> {
    let mut letters = rest.strip_prefix('"')?.chars();
    let mut units = Vec::new();
    loop {
        match letters.next().filter(|letter| *letter >= ' ')? {
            '"' => break,
            '\\' => match letters.next()? {
                'u' => units.push(
                    u16::from_str_radix(&String::from_iter(letters.by_ref().take(4)), 16).ok()?,
                ),
                escape => units.push(b"\"\\/\x08\x0c\n\r\t"["\"\\/bfnrt".find(escape)?].into()),
            },
            letter => units.extend_from_slice(letter.encode_utf16(&mut [0; 2])),
        }
    }
    *rest = letters.as_str();
    String::from_utf16(&units).ok()
}

fn quoted(text: &str) -> String {
    let escaped = |character: char| {
        if character < ' ' || character == '"' || character == '\\' {
            format!("\\u{:04x}", u32::from(character))
        } else {
            character.to_string()
        }
    };
    format!("\"{}\"", String::from_iter(text.chars().map(escaped)))
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Json::Word(text) | Json::Number(text) => f.write_str(text),
            Json::Text(text) => f.write_str(&quoted(text)),
            Json::Float(number) => write!(f, "{number:?}"),
            Json::Double(number) => write!(f, "{number:?}"),
            Json::Branch(name, value) => write!(f, "{{{}:{value}}}", quoted(name)),
            Json::Array(items) => write!(
                f,
                "[{}]",
                Vec::from_iter(items.iter().map(Json::to_string)).join(",")
            ),
            Json::Object(members) => {
                write!(
                    f,
                    "{{{}}}",
                    Vec::from_iter(
                        members
                            .iter()
                            .map(|(key, value)| format!("{}:{value}", quoted(key)))
                    )
                    .join(",")
                )
            }
        }
    }
}
