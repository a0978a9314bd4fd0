//! Percent-encoding for URLs and forms.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ALWAYS_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
const ESCAPED_IN_FORMS: &AsciiSet = &ALWAYS_ESCAPED.remove(b'*');
const ESCAPED_IN_URIS: &AsciiSet = &ALWAYS_ESCAPED.remove(b'~');

/// Encodes a value of a form, as Java's `URLEncoder` does.
pub(crate) fn form_encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED_IN_FORMS)
        .to_string()
        .replace("%20", "+")
}

/// Escapes all but the unreserved characters of RFC 3986.
pub(crate) fn uri_encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED_IN_URIS).to_string()
}

/// Percent-decodes `text`, leaving invalid escapes unchanged.
pub(crate) fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
