//! Percent-encoding for URLs and forms.

/// Encodes a value of a form, as Java's `URLEncoder` does.
pub(crate) fn form_encode(text: &str) -> String {
    encode(text, b".-*_").replace("%20", "+")
}

/// Escapes all but the unreserved characters of RFC 3986.
pub(crate) fn uri_encode(text: &str) -> String {
    encode(text, b".-~_")
}

fn encode(text: &str, kept: &[u8]) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || kept.contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

/// Percent-decodes `text`, leaving invalid escapes unchanged.
pub(crate) fn decode(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let escaped = part.split_at_checked(2).and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = escaped.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
