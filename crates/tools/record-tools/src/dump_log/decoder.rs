//! Decodes log records as text or, for Kafka's internal topics, as JSON.
//!
//! Sources: `DumpLogSegments.MessageParser` and its implementations,
//! `org.apache.kafka.tools.api.Decoder`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_cli::args::Options;
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::java_json;
use ottla_log::metadata::record::{MetadataRecord, RecordError};
use ottla_wire::protocol::batch::Record;
use ottla_wire::protocol::codec::{Message, Reader};
use ottla_wire::protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use serde_json::{Value, json};

use super::remote_log;
use crate::coordinator_records::{Coordinator, split_i16_prefix};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum DecodedValue {
    Text(String),
    Json(Value),
}

impl DecodedValue {
    /// Formats the value as Kafka's tool prints it.
    pub(super) fn plain(&self) -> String {
        match self {
            DecodedValue::Text(text) => text.clone(),
            DecodedValue::Json(value) => java_json::text(value),
        }
    }

    pub(super) fn json(self) -> Value {
        match self {
            DecodedValue::Text(text) => Value::String(text),
            DecodedValue::Json(value) => value,
        }
    }
}

/// A built-in decoder class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BytesDecoder {
    Text,
    Integer,
    Long,
    /// Differs: prints Base64, while Kafka's `DefaultDecoder` prints a Java array's address.
    Default,
}

impl BytesDecoder {
    /// Looks up a decoder by Kafka class name. The package and the suffix are optional.
    fn from_class_name(name: &str) -> Result<BytesDecoder, Usage> {
        let short = ["org.apache.kafka.tools.api.", "kafka.serializer."]
            .iter()
            .find_map(|package| name.strip_prefix(package));
        match short.unwrap_or(name) {
            // The name is empty if the flag was given without a value.
            "" | "StringDecoder" | "string" => Ok(BytesDecoder::Text),
            "IntegerDecoder" | "integer" => Ok(BytesDecoder::Integer),
            "LongDecoder" | "long" => Ok(BytesDecoder::Long),
            "DefaultDecoder" => Ok(BytesDecoder::Default),
            _ => Err(Usage(format!(
                "decoder {name} is not built in; use StringDecoder, IntegerDecoder, LongDecoder or \
                 DefaultDecoder from org.apache.kafka.tools.api"
            ))),
        }
    }

    fn decode(self, bytes: &Bytes) -> Result<DecodedValue, String> {
        let too_short = |size| format!("{} bytes where {size} are needed", bytes.len());
        Ok(match self {
            BytesDecoder::Text => DecodedValue::Text(String::from_utf8_lossy(bytes).into_owned()),
            BytesDecoder::Integer => {
                let number = bytes.first_chunk().ok_or_else(|| too_short(4))?;
                DecodedValue::Json(i32::from_be_bytes(*number).into())
            }
            BytesDecoder::Long => {
                let number = bytes.first_chunk().ok_or_else(|| too_short(8))?;
                DecodedValue::Json(i64::from_be_bytes(*number).into())
            }
            BytesDecoder::Default => DecodedValue::Text(STANDARD.encode(bytes)),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decoder {
    Bytes {
        key: BytesDecoder,
        value: BytesDecoder,
    },
    Coordinator(Coordinator),
    ClusterMetadata,
    RemoteLogMetadata,
}

/// The flags that choose a decoder. Each of them also turns on printing the records' contents.
pub(super) const DECODERS: [&str; 7] = [
    "offsets-decoder",
    "transaction-log-decoder",
    "cluster-metadata-decoder",
    "remote-log-metadata-decoder",
    "share-group-state-decoder",
    "value-decoder-class",
    "key-decoder-class",
];

impl Decoder {
    /// Returns the decoder that the flags select. Of several, the first in [`DECODERS`] wins.
    pub(super) fn from_options(options: &Options) -> Result<Decoder, Usage> {
        Ok(
            match DECODERS.iter().find(|name| options.has(name)).copied() {
                Some("offsets-decoder") => Decoder::Coordinator(Coordinator::Group),
                Some("transaction-log-decoder") => Decoder::Coordinator(Coordinator::Transaction),
                Some("cluster-metadata-decoder") => Decoder::ClusterMetadata,
                Some("remote-log-metadata-decoder") => Decoder::RemoteLogMetadata,
                Some("share-group-state-decoder") => Decoder::Coordinator(Coordinator::Share),
                _ => Decoder::Bytes {
                    key: BytesDecoder::from_class_name(
                        options.value("key-decoder-class")?.unwrap_or_default(),
                    )?,
                    value: BytesDecoder::from_class_name(
                        options.value("value-decoder-class")?.unwrap_or_default(),
                    )?,
                },
            },
        )
    }

    /// Decodes a record's key and value. Malformed internal-topic records are reported in the
    /// result, while other errors abort the dump.
    pub(super) fn decode(
        self,
        record: &Record,
    ) -> Result<(Option<DecodedValue>, Option<DecodedValue>), Failure> {
        let offset = record.offset;
        match self {
            Decoder::Bytes { key, value } => {
                let decode = |what, decoder: BytesDecoder, bytes: &Option<Bytes>| {
                    let decoded = bytes
                        .as_ref()
                        .map(|bytes| decoder.decode(bytes))
                        .transpose();
                    decoded.map_err(|reason| {
                        Failure::new(format!(
                            "cannot decode the {what} of the record at offset {offset}: {reason}"
                        ))
                    })
                };

                Ok((
                    decode("key", key, &record.key)?,
                    decode("value", value, &record.value)?,
                ))
            }
            Decoder::Coordinator(coordinator) => {
                let Some(key) = &record.key else {
                    return Err(Failure::new(format!(
                        "Failed to decode message at offset {offset} using the specified decoder \
                         (message had a missing key)"
                    )));
                };
                Ok(coordinator_record(
                    coordinator,
                    offset,
                    key,
                    record.value.as_ref(),
                ))
            }
            Decoder::ClusterMetadata => {
                let value = record
                    .value
                    .clone()
                    .ok_or_else(|| "it has no value".to_owned());
                let read = value.and_then(|value| {
                    MetadataRecord::from_value(value).map_err(|error| parse_error(&error))
                });

                let decoded = match read {
                    Ok((record, version)) => DecodedValue::Json(json!({
                        "type": record.type_name(),
                        "version": version,
                        "data": record.to_json(version),
                    })),
                    Err(reason) => {
                        DecodedValue::Text(format!("Error at {offset}, skipping. {reason}"))
                    }
                };
                Ok((None, Some(decoded)))
            }
            Decoder::RemoteLogMetadata => {
                let value = record
                    .value
                    .clone()
                    .ok_or_else(|| "it has no value".to_owned());
                let text = value
                    .and_then(remote_log::format_record)
                    .unwrap_or_else(|reason| {
                        format!("Error at offset {offset}, skipping. {reason}")
                    });
                Ok((None, Some(DecodedValue::Text(text))))
            }
        }
    }
}

/// Describes an unreadable metadata record, like Kafka's `MetadataParseException` if possible.
fn parse_error(error: &RecordError) -> String {
    match error {
        RecordError::UnknownFrameVersion(0) => {
            "Could not deserialize metadata record with frame version 0. Note that upgrades from \
             the preview release of KRaft in 2.8 to newer versions are not supported."
                .to_owned()
        }
        RecordError::UnknownFrameVersion(version) => {
            format!(
                "Could not deserialize metadata record due to unknown frame version {version}(only \
                 frame version 1 is supported)"
            )
        }
        RecordError::UnknownType(number) => {
            format!(
                "org.apache.kafka.common.errors.UnsupportedVersionException: Unknown metadata id \
                 {number}"
            )
        }
        RecordError::UnknownVersion { .. } | RecordError::Malformed { .. } => error.to_string(),
    }
}

/// Returns the key and value to print. For an unreadable record, the error takes the key's place.
fn coordinator_record(
    coordinator: Coordinator,
    offset: i64,
    key: &Bytes,
    value: Option<&Bytes>,
) -> (Option<DecodedValue>, Option<DecodedValue>) {
    let key_only = |text: String| (Some(DecodedValue::Text(text)), None);
    match try_coordinator_record(coordinator, key, value) {
        Ok((key, value)) => (
            Some(DecodedValue::Json(key)),
            Some(value.map_or_else(
                || DecodedValue::Text("<DELETE>".to_owned()),
                DecodedValue::Json,
            )),
        ),
        Err(RecordDecodeError::Type(number)) => key_only(format!(
            "Unknown record type {number} at offset {offset}, skipping."
        )),
        Err(RecordDecodeError::Other(reason)) => {
            key_only(format!("Error at offset {offset}, skipping. {reason}"))
        }
    }
}

enum RecordDecodeError {
    Type(i16),
    Other(String),
}

fn try_coordinator_record(
    coordinator: Coordinator,
    key: &Bytes,
    value: Option<&Bytes>,
) -> Result<(Value, Option<Value>), RecordDecodeError> {
    let no_version = |name: &str| {
        RecordDecodeError::Other(format!("Could not read version from {name}'s buffer."))
    };
    let unreadable = |version: i16, name: &str, reason: &dyn std::fmt::Display| {
        RecordDecodeError::Other(format!(
            "Could not read record with version {version} from {name}'s buffer due to: {reason}."
        ))
    };
    let (type_id, key) = split_i16_prefix(key).ok_or_else(|| no_version("key"))?;
    let record_type = coordinator
        .record_type(type_id)
        .ok_or(RecordDecodeError::Type(type_id))?;
    let key = (record_type.key)(key).map_err(|error| unreadable(type_id, "key", &error))?;

    // Kafka prints the type and the version as strings.
    let key = json!({"type": type_id.to_string(), "data": key});
    let Some(value) = value else {
        return Ok((key, None));
    };

    let (version, value) = split_i16_prefix(value).ok_or_else(|| no_version("value"))?;
    if !record_type.value_versions.contains(version) {
        return Err(RecordDecodeError::Other(format!(
            "Found an unknown record version {version} for {type_id} type"
        )));
    }

    let mut value = (record_type.value)(value, version)
        .map_err(|error| unreadable(version, "value", &error))?;
    // Type 2 is a classic group's metadata, whose members have encoded fields.
    if (coordinator, type_id) == (Coordinator::Group, 2) {
        decode_member_metadata(&mut value);
    }

    Ok((
        key,
        Some(json!({"version": version.to_string(), "data": value})),
    ))
}

/// Decodes the opaque subscription and assignment bytes of a classic group's members.
fn decode_member_metadata(group: &mut Value) {
    if group.get("protocolType").and_then(Value::as_str) != Some("consumer") {
        return;
    }
    for member in group
        .get_mut("members")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        decode_field::<ConsumerProtocolSubscription>(member, "subscription");
        decode_field::<ConsumerProtocolAssignment>(member, "assignment");
    }
}

/// Replaces a field's bytes with their decoded form, unless decoding fails.
fn decode_field<M: Message>(member: &mut Value, field: &str) {
    let Some(shown) = member.get_mut(field) else {
        return;
    };
    let bytes = shown
        .as_str()
        .and_then(|text| STANDARD.decode(text).ok())
        .map(Bytes::from);

    let message = bytes
        .as_ref()
        .and_then(split_i16_prefix)
        .and_then(|(version, bytes)| {
            // Decode newer versions as the latest known one, since they only append fields.
            let version =
                Some(version.min(M::VERSIONS.max)).filter(|version| *version >= M::VERSIONS.min)?;
            Some(
                M::decode(&mut Reader::new(bytes), version)
                    .ok()?
                    .to_json(version),
            )
        });
    if let Some(message) = message {
        *shown = message;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::{OffsetCommitKey, OffsetCommitValue, ShareUpdateKey};

    fn versioned<M: Message>(number: i16, version: i16, message: &M) -> Bytes {
        [
            &number.to_be_bytes()[..],
            &message.to_bytes(version).expect("encodes"),
        ]
        .concat()
        .into()
    }

    fn plain(
        decoder: Decoder,
        key: Option<Bytes>,
        value: Option<Bytes>,
    ) -> (Option<String>, Option<String>) {
        let record = Record {
            offset: 7,
            key,
            value,
            ..Record::default()
        };
        let (key, value) = decoder.decode(&record).expect("decoded");
        (key.map(|key| key.plain()), value.map(|value| value.plain()))
    }

    #[test]
    fn undecodable_record_is_shown_as_its_error() {
        let offsets = Decoder::Coordinator(Coordinator::Group);
        let key = OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 2,
            ..Default::default()
        };
        let shown = "{\"type\":\"1\",\"data\":{\"group\":\"g\",\"topic\":\"t\",\"partition\":2}}";
        let key = versioned(1, 0, &key);
        assert_eq!(
            plain(offsets, Some(key.clone()), None),
            (Some(shown.to_owned()), Some("<DELETE>".to_owned()))
        );

        let later = versioned(9, 3, &OffsetCommitValue::default());
        let unknown = "Error at offset 7, skipping. Found an unknown record version 9 for 1 type";
        assert_eq!(
            plain(offsets, Some(key.clone()), Some(later)),
            (Some(unknown.to_owned()), None)
        );

        let torn = "Error at offset 7, skipping. Could not read version from value's buffer.";
        assert_eq!(
            plain(offsets, Some(key), Some(Bytes::from_static(b"\0"))),
            (Some(torn.to_owned()), None)
        );

        let share = versioned(99, 0, &ShareUpdateKey::default());
        let skipped = "Unknown record type 99 at offset 7, skipping.";
        assert_eq!(
            plain(Decoder::Coordinator(Coordinator::Share), Some(share), None),
            (Some(skipped.to_owned()), None)
        );

        let error = offsets
            .decode(&Record {
                offset: 7,
                ..Record::default()
            })
            .expect_err("no key");
        assert!(error.to_string().ends_with("(message had a missing key)"));
    }

    #[test]
    fn numeric_decoders_check_the_length() {
        let numbers = Decoder::Bytes {
            key: BytesDecoder::Integer,
            value: BytesDecoder::Long,
        };
        let long = Bytes::copy_from_slice(&(-3i64).to_be_bytes());
        assert_eq!(
            plain(
                numbers,
                Some(Bytes::from_static(&[0, 0, 1, 0, 9])),
                Some(long)
            ),
            (Some("256".into()), Some("-3".into()))
        );

        let error = numbers
            .decode(&Record {
                offset: 5,
                key: Some("abc".into()),
                ..Record::default()
            })
            .expect_err("too short");
        assert_eq!(
            error.to_string(),
            "cannot decode the key of the record at offset 5: 3 bytes where 4 are needed"
        );

        let unknown =
            BytesDecoder::from_class_name("com.example.AvroDecoder").expect_err("unknown");
        assert!(
            unknown
                .to_string()
                .starts_with("decoder com.example.AvroDecoder is not built in")
        );
    }
}
