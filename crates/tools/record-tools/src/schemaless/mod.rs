//! Decodes the binary formats that need no schema to JSON, and recognizes them for hints.
//!
//! Invariant: a guess only chooses a hint. Records are decoded when the user names the format.

mod msgpack;
mod protobuf;
#[cfg(test)]
mod tests;

use ottla_java::text::{as_text, binary_integer};
use ottla_serdes_core::Envelope;

/// Limits memory use, because one byte can become a much larger value.
const MAX_BYTES: usize = 2 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    MessagePack,
    Protobuf,
}

impl Encoding {
    /// Returns the record as JSON, or `None` if it has another format or exceeds a limit.
    pub fn to_json(self, bytes: &[u8]) -> Option<String> {
        if bytes.len() > MAX_BYTES {
            return None;
        }

        let json = match self {
            Encoding::MessagePack => msgpack::to_json(bytes),
            Encoding::Protobuf => protobuf::to_json(bytes),
        };
        Some(json?.to_string())
    }

    /// Returns the encoding that binary data seems to have.
    pub fn guess(bytes: &[u8]) -> Option<Encoding> {
        let encoding = match bytes.first()? {
            _ if as_text(bytes).is_some() || binary_integer(bytes).is_some() => return None,
            // MessagePack's maps and arrays. In Protobuf, these would be fields after the 15th.
            0x80..=0x9f | 0xdc..=0xdf => Encoding::MessagePack,
            8.. => Encoding::Protobuf,
            _ => return None,
        };
        encoding.to_json(bytes).map(|_| encoding)
    }

    /// Describes the valid records, for an error message.
    pub(crate) fn description(self) -> &'static str {
        match self {
            Encoding::MessagePack => "a MessagePack value of at most 2 MiB",
            Encoding::Protobuf => "a Protobuf message of at most 2 MiB",
        }
    }
}

/// Returns a hint that names the flag that would decode a binary value.
pub fn decoding_hint(value: &[u8]) -> Option<String> {
    let (format, advice) = match (Encoding::guess(value), Envelope::split(value)) {
        (Some(Encoding::MessagePack), _) => (
            "MessagePack",
            "--value-deserializer msgpack shows it as JSON",
        ),
        (Some(Encoding::Protobuf), _) => (
            "Protobuf",
            "--value-deserializer protobuf shows its fields by number, and --value-schema FILE \
             by name",
        ),
        (None, Some(envelope)) => (envelope.name(), "--value-schema FILE shows it as JSON"),
        (None, None) => return None,
    };
    Some(format!("a value looks like {format}; {advice}"))
}
