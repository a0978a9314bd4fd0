//! Converts records to and from the JSON of Protobuf, as Java's `JsonFormat` writes and reads it.
//!
//! `prost-reflect` decodes and encodes the bytes. Its own JSON is not used: that has maps in a
//! random order, and other numbers, escapes and defaults than the console tools of Confluent.

mod from_json;
mod misfit;
mod to_json;
mod types;
mod validate;

use prost::Message as _;
use prost_reflect::MessageDescriptor;

use self::types::Types;
use super::names::Names;
use super::tree::{File, Message};
use crate::model::{Codec, CodecError, CodecOptions, SchemaError};

pub(super) struct ProtobufCodec {
    types: Types,
    messages: Vec<Indexed>,
    /// The message to encode, and to decode without a path.
    chosen: MessageDescriptor,
    chosen_path: Vec<i32>,
    style: to_json::Style,
}

/// A message with those that it declares, in the order in which a record's path counts them.
struct Indexed {
    descriptor: MessageDescriptor,
    nested: Vec<Indexed>,
}

impl ProtobufCodec {
    pub(super) fn new(file: &File, names: &Names<'_>, options: &CodecOptions) -> Result<ProtobufCodec, SchemaError> {
        let types = Types::new(names)?;
        let messages = index(&types, &file.qualify(""), &file.messages)?;
        let first = messages.first().ok_or_else(|| SchemaError::Invalid("the schema has no message".to_owned()))?;
        let wanted = options.message.as_deref().map_or(first.descriptor.full_name(), |name| name.trim_start_matches('.'));
        let (chosen, chosen_path) = find(&messages, wanted).or_else(|| find(&messages, &file.qualify(wanted))).ok_or_else(|| {
            let known: Vec<&str> = messages.iter().take(10).map(|message| message.descriptor.full_name()).collect();
            let more = if messages.len() > known.len() { " and more" } else { "" };
            SchemaError::Invalid(format!("the schema has no message {wanted:?}; it has {}{more}", known.join(", ")))
        })?;
        let style = to_json::Style {
            preserve_field_names: options.preserve_field_names,
            both_field_names: options.both_field_names,
            bare_longs: options.bare_values,
            marks_bytes: options.marks_bytes,
        };
        Ok(ProtobufCodec { types, messages, chosen, chosen_path, style })
    }

    fn message_at(&self, path: &[i32]) -> Option<&MessageDescriptor> {
        let mut found = (&self.chosen, &self.messages);
        for &index in path {
            let message = found.1.get(usize::try_from(index).ok()?)?;
            found = (&message.descriptor, &message.nested);
        }
        Some(found.0)
    }
}

impl Codec for ProtobufCodec {
    fn decode(&self, message_path: &[i32], bytes: &[u8], out: &mut Vec<u8>) -> Result<(), CodecError> {
        let missing = || CodecError(format!("the schema has no message at the indexes {:?}", &message_path[..message_path.len().min(20)]));
        let message = self.message_at(message_path).ok_or_else(missing)?;
        to_json::write(&self.types, message, bytes, self.style, out).map_err(|misfit| misfit.into_error(message))
    }

    fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<(), CodecError> {
        from_json::read(&self.types, &self.chosen, json).map_err(|misfit| misfit.into_error(&self.chosen))?.encode_raw(out);
        Ok(())
    }

    fn validate(&self, message_path: &[i32], bytes: &[u8], _scratch: &mut Vec<u8>) -> Result<(), CodecError> {
        let message = self.message_at(message_path).ok_or_else(|| CodecError("the schema has no message at these indexes".to_owned()))?;
        validate::validate(message, bytes).map_err(|misfit| misfit.into_error(message))
    }

    fn message_name(&self, message_path: &[i32]) -> Option<&str> {
        self.message_at(message_path).map(MessageDescriptor::full_name)
    }

    fn message_path(&self) -> &[i32] {
        &self.chosen_path
    }
}

fn index(types: &Types, prefix: &str, messages: &[Message]) -> Result<Vec<Indexed>, SchemaError> {
    let mut indexed = Vec::new();
    for message in messages {
        let name = format!("{prefix}{}", message.name);
        let descriptor = types.message(&name).ok_or_else(|| SchemaError::Invalid(format!("{name:?} is not a valid name of a message")))?;
        indexed.push(Indexed { descriptor, nested: index(types, &format!("{name}."), &message.messages)? });
    }
    Ok(indexed)
}

fn find(messages: &[Indexed], name: &str) -> Option<(MessageDescriptor, Vec<i32>)> {
    (0..).zip(messages).find_map(|(index, message)| {
        let is_it = message.descriptor.full_name() == name;
        let (found, mut path) = if is_it { (message.descriptor.clone(), Vec::new()) } else { find(&message.nested, name)? };
        path.insert(0, index);
        Some((found, path))
    })
}
