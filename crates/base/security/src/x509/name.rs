//! Formats distinguished names. ACLs match on the result, so it must be identical to Java's.
//! Sources: RFC 2253, `X500Principal.getName`.
//!
//! This follows Java 25. Java 17.0.15 reads every type of string as UTF-8, which garbles a
//! BMPString and the letters of a TeletexString that are not ASCII.

use std::fmt;

use crate::ber::Value;

const COMMON_NAME: &str = "2.5.4.3";

/// The attributes formatted by keyword. Others are formatted as an OID with a hex value.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject or the issuer of a certificate. Two names are equal if they differ only in case,
/// repeated spaces or the type of their strings.
#[derive(Clone, Debug)]
pub struct Name {
    pub(crate) der: Vec<u8>,
    /// The first CN in the RFC 2253 string.
    pub(crate) common_name: Option<String>,
    text: String,
    canonical: String,
}

impl Name {
    pub fn from_der(der: &[u8]) -> Option<Name> {
        let mut common_name = None;
        let mut parts = Vec::new();
        for part in Value::read(der)?.items()?.iter().rev() {
            let mut attributes = Vec::new();
            for attribute in part.items()? {
                let [oid, value] = attribute.items()?[..] else {
                    return None;
                };
                let oid = oid.oid()?;
                if oid == COMMON_NAME && common_name.is_none() {
                    common_name = decode_string(value);
                }
                attributes.push(attribute_text(&oid, value));
            }
            parts.push(attributes.join("+"));
        }

        let text = parts.join(",");
        let canonical = text
            .to_lowercase()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        Some(Name {
            der: der.to_vec(),
            common_name,
            text,
            canonical,
        })
    }

    /// Returns the name in RFC 2253 format, such as `CN=Alice,O=Example\, Inc`.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl PartialEq for Name {
    fn eq(&self, other: &Name) -> bool {
        self.canonical == other.canonical
    }
}

/// Formats the name in quotes, for error messages.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", sanitize_for_log(&self.text))
    }
}

/// Truncates a string from a peer's certificate and keeps it on one line, for safe logging.
pub(crate) fn sanitize_for_log(text: &str) -> String {
    const LIMIT: usize = 300;
    let shown = text.chars().take(LIMIT).map(|character| {
        if character.is_control() {
            char::REPLACEMENT_CHARACTER
        } else {
            character
        }
    });
    shown.chain(text.chars().nth(LIMIT).map(|_| '…')).collect()
}

/// A relative distinguished name (RDN): attribute values with their object identifiers.
pub(super) type Rdn = Vec<(String, Vec<u8>)>;

/// Returns a name's RDNs from the root down, normalized for bytewise comparison.
pub(super) fn parse_rdns(der: &[u8]) -> Option<Vec<Rdn>> {
    const UNIVERSAL: u8 = 0x1c;

    let attribute = |attribute: Value<'_>| {
        let [oid, value] = attribute.items()?[..] else {
            return None;
        };

        let character = |unit: &[u8]| char::from_u32(u32::from_be_bytes(unit.try_into().ok()?));
        let text: Option<String> = if value.tag == UNIVERSAL {
            value.content.chunks(4).map(character).collect()
        } else {
            decode_string(value)
        };
        let text = text.map(|text| {
            text.to_lowercase()
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
        });
        Some((
            oid.oid()?,
            text.map_or_else(|| value.encoded.to_vec(), String::into_bytes),
        ))
    };

    let mut parts = Vec::new();
    for part in Value::read(der)?.items()? {
        let mut part: Rdn = part
            .items()?
            .into_iter()
            .map(attribute)
            .collect::<Option<_>>()?;
        part.sort();
        parts.push(part);
    }

    Some(parts)
}

pub(crate) fn oid_of(keyword: &str) -> Option<&'static str> {
    KEYWORDS
        .iter()
        .find(|(_, known)| *known == keyword)
        .map(|(oid, _)| *oid)
}

/// Formats `KEYWORD=text`, or the hex of the encoded value if the keyword or string type is
/// unknown.
fn attribute_text(oid: &str, value: Value<'_>) -> String {
    let keyword = KEYWORDS
        .iter()
        .find(|(known, _)| *known == oid)
        .map(|(_, keyword)| *keyword);
    match keyword.zip(decode_string(value)) {
        Some((keyword, text)) => format!("{keyword}={}", escape(&text)),
        None => format!(
            "{}=#{}",
            keyword.unwrap_or(oid),
            value
                .encoded
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
        ),
    }
}

/// Decodes the ASN.1 string types that Java formats as text rather than hex.
fn decode_string(value: Value<'_>) -> Option<String> {
    const UTF8: u8 = 0x0c;
    const PRINTABLE: u8 = 0x13;
    const TELETEX: u8 = 0x14;
    const IA5: u8 = 0x16;
    const GENERAL: u8 = 0x1b;
    const BMP: u8 = 0x1e;
    let unit = |pair: &[u8]| pair.try_into().map_or(0xfffd, u16::from_be_bytes);
    match value.tag {
        UTF8 => Some(String::from_utf8_lossy(value.content).into_owned()),
        PRINTABLE | TELETEX | IA5 | GENERAL => {
            Some(value.content.iter().copied().map(char::from).collect())
        }
        BMP => Some(String::from_utf16_lossy(
            &value.content.chunks(2).map(unit).collect::<Vec<_>>(),
        )),
        _ => None,
    }
}

/// Escapes the special characters of an attribute value, and its leading and trailing blanks.
fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let between_blanks =
        text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !between_blanks.contains(&at) => {
                escaped.extend(['\\', character])
            }
            _ => escaped.push(character),
        }
    }
    escaped
}
