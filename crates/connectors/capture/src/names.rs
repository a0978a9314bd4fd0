//! The names of topics, schemas and fields.
//!
//! Source: `AbstractTopicNamingStrategy`, `SchemaNameAdjuster`.

use std::fmt::Write;

const MAX_TOPIC_LENGTH: usize = 249;

pub(crate) fn is_topic_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-')
}

/// Replaces characters that are illegal in topic names, per UTF-16 code unit as in Java.
pub fn sanitize_topic(name: &str) -> String {
    let legal = |unit: u16| {
        char::from_u32(unit.into())
            .filter(|character| is_topic_character(*character))
            .unwrap_or('_')
    };
    name.encode_utf16()
        .map(legal)
        .take(MAX_TOPIC_LENGTH)
        .collect()
}

/// `schema.name.adjustment.mode` and `field.name.adjustment.mode`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NameAdjustment {
    None,
    Avro,
    AvroUnicode,
}

impl NameAdjustment {
    pub const NAMES: &[&str] = &["none", "avro", "avro_unicode"];

    pub fn from_mode(mode: &str) -> NameAdjustment {
        match mode {
            "avro" => NameAdjustment::Avro,
            "avro_unicode" => NameAdjustment::AvroUnicode,
            _ => NameAdjustment::None,
        }
    }

    pub fn schema(self, name: &str) -> String {
        self.adjust(name, true)
    }

    pub fn field(self, name: &str) -> String {
        self.adjust(name, false)
    }

    /// Replaces the characters that an Avro name may not have, with `_` or with a `_u` escape.
    fn adjust(self, name: &str, keeps_dots: bool) -> String {
        if self == NameAdjustment::None {
            return name.to_owned();
        }

        let mut adjusted = String::new();
        for (index, unit) in name.encode_utf16().enumerate() {
            let character = char::from_u32(unit.into()).unwrap_or('?');
            if character.is_ascii_alphabetic()
                || (index > 0 && (character.is_ascii_digit() || (character == '.' && keeps_dots)))
            {
                adjusted.push(character);
            } else if self == NameAdjustment::Avro {
                adjusted.push('_');
                adjusted.extend(character.is_ascii_digit().then_some(character));
            } else {
                let _ = write!(
                    adjusted,
                    "_u{}{unit:x}",
                    if unit < 0x100 { "00" } else { "" }
                );
            }
        }

        adjusted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_made_legal() {
        assert_eq!(sanitize_topic("a.b c-ä😀"), "a.b_c-___");
        assert_eq!(NameAdjustment::Avro.schema("1a-b.c_d"), "_1a_b.c_d");
        assert_eq!(
            NameAdjustment::AvroUnicode.field("a.b_1"),
            "a_u002eb_u005f1"
        );
    }
}
