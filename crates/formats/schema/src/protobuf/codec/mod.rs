//! Converts Protobuf records to and from JSON, compatible with Java's `JsonFormat`.
//!
//! The default output matches Confluent's tools. With [`CodecOptions::plain_json`], the output adds
//! no values that the record lacks, includes extensions, and avoids unnecessary escapes.
//!
//! `builder` resolves a schema into `types`, which `to_json` and `from_json` use to convert
//! directly between bytes and text, without an intermediate message tree.
//!
//! `ottla_data` uses the public items to convert to and from Connect values, so all readers share
//! `occurrences` and `scalar`, and all writers share `writing` and `groups`.

mod builder;
mod fault;
mod from_json;
pub mod groups;
mod json;
mod occurrences;
mod sample;
mod scalar;
mod to_json;
mod types;
mod validate;
mod writing;

pub(super) use self::builder::reachable_types;
pub use self::occurrences::{OccurrenceRange, Occurrences};
pub use self::sample::sample;
pub use self::scalar::{Scalar, ScalarValue};
pub use self::types::{EnumType, GroupLikelihood, Kind, Member, MessageType, Types};
pub use super::features::Presence;
use super::names::SymbolTable;
use super::tree::{File, Message};
pub use super::wire::{Malformed, WireValue};
use crate::model::{Codec, CodecError, CodecOptions, SchemaError};

pub(super) struct ProtobufCodec {
    types: Types,
    messages: Vec<MessageNode>,
    /// The index of the message used for encoding, and for decoding records without message
    /// indexes.
    chosen: usize,
    chosen_path: Vec<i32>,
    style: to_json::Style,
}

/// A message and its nested messages, in message index order.
struct MessageNode {
    /// The message's index in [`Types`].
    message: usize,
    nested: Vec<MessageNode>,
}

impl ProtobufCodec {
    pub(super) fn new(
        file: &File,
        names: &SymbolTable<'_>,
        options: &CodecOptions,
    ) -> Result<ProtobufCodec, SchemaError> {
        let style = to_json::Style {
            // JSON with both names is used to compare records, so it must not add defaults.
            as_java: !options.plain_json && !options.both_field_names,
            preserve_field_names: options.preserve_field_names,
            both_field_names: options.both_field_names,
            bare_longs: options.bare_values,
            marks_bytes: options.marks_bytes,
            is_for_sql: options.for_sql,
        };

        let mut types = builder::build(names, style.as_java)?;
        for member in types
            .messages
            .iter_mut()
            .flat_map(|message| &mut message.members)
        {
            member.key = to_json::field_prefix(member, style);
        }

        let messages = build_message_tree(&types, &file.qualify(""), &file.messages)?;
        let name_of = |indexed: &MessageNode| types.messages[indexed.message].full_name.as_str();
        let first = messages
            .first()
            .ok_or_else(|| SchemaError::Invalid("the schema has no message".to_owned()))?;
        let wanted = options
            .message
            .as_deref()
            .map_or(name_of(first), |name| name.trim_start_matches('.'));
        let with_path = |name: &str| {
            types
                .by_name
                .get(name)
                .and_then(|&message| Some((message, find_message_indexes(&messages, message)?)))
        };

        let (chosen, chosen_path) = with_path(wanted)
            .or_else(|| with_path(&file.qualify(wanted)))
            .ok_or_else(|| {
                let known: Vec<&str> = messages.iter().take(10).map(name_of).collect();
                let more = if messages.len() > known.len() {
                    " and more"
                } else {
                    ""
                };
                SchemaError::Invalid(format!(
                    "the schema has no message {wanted:?}; it has {}{more}",
                    known.join(", ")
                ))
            })?;

        Ok(ProtobufCodec {
            types,
            messages,
            chosen,
            chosen_path,
            style,
        })
    }

    fn message_at(&self, path: &[i32]) -> Option<&MessageType> {
        let mut found = (self.chosen, &self.messages);
        for &index in path {
            let indexed = found.1.get(usize::try_from(index).ok()?)?;
            found = (indexed.message, &indexed.nested);
        }
        Some(&self.types.messages[found.0])
    }
}

impl Codec for ProtobufCodec {
    fn decode(
        &self,
        message_path: &[i32],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        self.decode_counting(message_path, bytes, out).map(drop)
    }

    fn decode_counting(
        &self,
        message_path: &[i32],
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<usize, CodecError> {
        let missing = || {
            CodecError(format!(
                "the schema has no message at the indexes {:?}",
                &message_path[..message_path.len().min(20)]
            ))
        };
        let message = self.message_at(message_path).ok_or_else(missing)?;
        let unknown_fields = to_json::write(&self.types, message, bytes, self.style, out)
            .map_err(|fault| fault.into_error(message.name()))?;
        Ok(if self.style.as_java {
            0
        } else {
            unknown_fields
        })
    }

    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        let message = &self.types.messages[self.chosen];
        let start = out.len();
        from_json::write(&self.types, message, json, out).map_err(|fault| {
            out.truncate(start);
            fault.into_error(message.name())
        })
    }

    fn validate(
        &self,
        message_path: &[i32],
        bytes: &[u8],
        _scratch: &mut Vec<u8>,
    ) -> Result<(), CodecError> {
        let message = self
            .message_at(message_path)
            .ok_or_else(|| CodecError("the schema has no message at these indexes".to_owned()))?;
        validate::validate(&self.types, message, bytes)
            .map_err(|fault| fault.into_error(message.name()))
    }

    fn message_name(&self, message_path: &[i32]) -> Option<&str> {
        self.message_at(message_path)
            .map(|message| message.full_name.as_str())
    }

    fn write_warning(&self) -> Option<String> {
        groups::list_possible_groups(&self.types, self.chosen)
            .map(|fields| groups::warning(&fields, groups::CLI_HINT))
    }

    fn message_path(&self) -> &[i32] {
        &self.chosen_path
    }
}

fn build_message_tree(
    types: &Types,
    prefix: &str,
    messages: &[Message],
) -> Result<Vec<MessageNode>, SchemaError> {
    let mut indexed = Vec::new();
    for Message {
        name,
        messages: nested,
        ..
    } in messages
    {
        let name = format!("{prefix}{name}");
        let message = *types
            .by_name
            .get(&name)
            .ok_or_else(|| SchemaError::Invalid(format!("{name:?} is not a valid message name")))?;
        indexed.push(MessageNode {
            message,
            nested: build_message_tree(types, &format!("{name}."), nested)?,
        });
    }
    Ok(indexed)
}

fn find_message_indexes(messages: &[MessageNode], message: usize) -> Option<Vec<i32>> {
    (0..).zip(messages).find_map(|(index, indexed)| {
        let mut path = if indexed.message == message {
            Vec::new()
        } else {
            find_message_indexes(&indexed.nested, message)?
        };
        path.insert(0, index);
        Some(path)
    })
}
