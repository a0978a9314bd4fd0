//! Makes valid JSON of a line of `kcat -J`, which writes the bytes of binary data raw into strings.

use std::fmt;

use serde::de::{Deserializer, Visitor};

use crate::json_tokens::string_length;

/// Returns whether kcat has written this line. In any other JSON, bytes that are not UTF-8 are text
/// in another encoding.
pub(crate) fn is_export(line: &[u8]) -> bool {
    let has = |field: &[u8]| memchr::memmem::find(line, field).is_some();
    line.starts_with(b"{\"topic\":") && has(b",\"offset\":") && has(b",\"payload\":")
}

/// Replaces each string that is not UTF-8 by `{"base64":"…"}`. Returns `None` for invalid JSON.
pub(super) fn with_base64(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut line = Vec::with_capacity(rest.len());
    while let Some(start) = memchr::memchr(b'"', rest) {
        let end = start + string_length(&rest[start..])?;
        let mut parser = serde_json::Deserializer::from_slice(&rest[start..end]);
        let content = parser.deserialize_bytes(StringContent).ok()?;

        line.extend_from_slice(&rest[..start]);
        super::write_bytes(&mut line, Some(&content));
        rest = &rest[end..];
    }
    line.extend_from_slice(rest);
    Some(line)
}

struct StringContent;

impl Visitor<'_> for StringContent {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }
}
