//! `--key-serializer` and `--value-serializer`, which turn the text that the consumer's
//! deserializers print back into bytes.

use clap::Arg;
use ottla_cli::args::value;
use ottla_cli::exit::{Usage, excerpt};

use crate::console_consumer::deserializer::Deserializer;

/// The short names of the serializers.
pub const NAMES: &[&str] = &[
    "hex", "base64", "short", "integer", "long", "float", "double", "boolean", "uuid", "bytes",
    "string",
];

pub(super) fn args() -> [Arg; 2] {
    [
        (
            "key-serializer",
            "Read keys as long, hex, base64 or another type",
        ),
        (
            "value-serializer",
            "Read values as long, hex, base64 or another type",
        ),
    ]
    .map(|(name, help)| {
        value(name, "TYPE", help).long_help(format!(
            "{help}. The input is the text that the consumer prints with the deserializer of the \
             same name. One of: {}",
            NAMES.join(", ")
        ))
    })
}

/// The inverse of a deserializer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Serializer(Deserializer);

impl Serializer {
    /// Parses a short name or the name of a Kafka class. `origin` names the flag or property.
    pub(super) fn parse(origin: &str, name: &str) -> Result<Serializer, Usage> {
        match Deserializer::parse(&name.replace("Serializer", "Deserializer"), false) {
            None
            | Some(
                Deserializer::ByteBuffer
                | Deserializer::Void
                | Deserializer::Schemaless(_)
                | Deserializer::Mixed,
            ) => Err(Usage(format!(
                "{origin}: '{name}' is not supported; use one of {}",
                NAMES.join(", ")
            ))),
            Some(deserializer) => Ok(Serializer(deserializer)),
        }
    }

    /// Returns the bytes for `input`. The error is a phrase that starts with the quoted input.
    pub(super) fn serialize(self, input: &[u8]) -> Result<Vec<u8>, String> {
        let Serializer(format) = self;
        let bytes = match (format, std::str::from_utf8(input)) {
            (Deserializer::String | Deserializer::ByteArray, _) => Some(input.to_vec()),
            (_, Err(_)) => None,
            (Deserializer::Bytes, Ok(text)) => format.bytes_of(text),
            // Programs such as `base64` and `xxd -p` break their output into lines.
            (Deserializer::Hex | Deserializer::Base64, Ok(text)) => {
                format.bytes_of(&String::from_iter(text.split_ascii_whitespace()))
            }
            (_, Ok(text)) => format.bytes_of(text.trim()),
        };

        bytes.ok_or_else(|| {
            let name = format.name().replace("Deserializer", "").to_lowercase();
            format!("'{}' cannot be read as {name}", excerpt(input))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serialize(name: &str, input: &[u8]) -> Result<Vec<u8>, String> {
        Serializer::parse("test", name).unwrap().serialize(input)
    }

    #[test]
    fn every_serializer_reads_what_its_deserializer_prints() {
        for &name in NAMES {
            let bytes: &[u8] = match name {
                "short" => b"\xff\xfe",
                "integer" | "float" => b"\xff\x7f\0\x01",
                "boolean" => b"\x01",
                "uuid" => b"00000001-0002-0003-0004-000000000abc",
                "string" => " é ".as_bytes(),
                _ => b" \\x\n\0\xff1 ",
            };

            let mut text = Vec::new();
            let deserializer = Deserializer::parse(name, false).unwrap();
            deserializer.write(bytes, &mut text).unwrap();
            assert_eq!(serialize(name, &text).as_deref(), Ok(bytes), "{name}");
        }
    }

    #[test]
    fn line_breaks_and_class_names_are_accepted() {
        let class = "org.apache.kafka.common.serialization.ShortSerializer";
        for (name, input) in [
            ("hex", "00\nff\n"),
            ("base64", "AP\r\n8=\n"),
            (class, "255\n"),
        ] {
            assert_eq!(serialize(name, input.as_bytes()), Ok(vec![0, 255]));
        }
        assert!(Serializer::parse("test", "void").is_err());
    }

    #[test]
    fn input_that_does_not_fit_is_rejected() {
        assert_eq!(
            serialize("short", b"32768"),
            Err("'32768' cannot be read as short".to_owned())
        );
        for (name, input) in [
            ("hex", &b"abc"[..]),
            ("hex", b"\xff\xff"),
            ("long", b"1 2"),
            ("long", b""),
        ] {
            assert!(serialize(name, input).is_err(), "{name} {input:?}");
        }
    }
}
