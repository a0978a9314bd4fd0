//! Determines which message of a Protobuf schema a record is.
//!
//! Invariant: a record whose message cannot be determined is an error. Protobuf data has no field
//! names, so it would often also decode as another message.

use std::collections::HashMap;

use ottla_schema::avro::types::strip_namespace;
use ottla_schema::protobuf::outline::{
    all_messages, implicit_message_names, resolve_message_types,
};
use ottla_schema::{Schema, limits};

use super::Decoded;
use crate::error::{Result, invalid_record};
use crate::wire::{FIRST_MESSAGE, Framed};

const NAME_IT: &str = "name the message and its schema file, as with --value-message and \
                       --value-schema";

/// The messages of a Protobuf schema. Empty for other formats.
pub(super) struct ProtobufMessages {
    /// Maps message indexes to the message's full name.
    pub(super) names: HashMap<Vec<i32>, String>,
    /// The indexes in the order of the full names. Map entries and groups count, but have none.
    sorted: Vec<Option<Vec<i32>>>,
    /// Whether all other top-level messages are parts of the first.
    is_first_implied: bool,
}

impl ProtobufMessages {
    pub(super) fn from_schema(schema: &dyn Schema) -> ProtobufMessages {
        let names: HashMap<Vec<i32>, String> = all_messages(schema).into_iter().collect();

        let declared = names
            .iter()
            .map(|(path, name)| (name.clone(), Some(path.clone())));
        let implicit = implicit_message_names(schema).into_iter();
        let mut sorted = Vec::from_iter(declared.chain(implicit.map(|name| (name, None))));
        sorted.sort_unstable();

        ProtobufMessages {
            is_first_implied: first_uses_all_others(schema, &names),
            sorted: sorted.into_iter().map(|(_, path)| path).collect(),
            names,
        }
    }

    /// Returns the message that AWS Glue's serializer gives this index.
    pub(super) fn at_sorted_index(&self, index: usize) -> Result<&[i32]> {
        let path = self.sorted.get(index).and_then(Option::as_deref);
        path.ok_or_else(|| {
            invalid_record(format_args!(
                "the schema has no message at the record's index {index}; use the writer's schema"
            ))
        })
    }

    /// Returns the message that Apicurio's serializer gives this name. By default, it writes only
    /// top-level messages, so those take precedence.
    pub(super) fn with_simple_name(&self, name: &str) -> Result<&[i32]> {
        let matching = || {
            let messages = self.names.iter();
            messages
                .filter(|(_, own)| strip_namespace(own) == strip_namespace(name))
                .map(|(path, _)| &path[..])
        };

        match matching().min_by_key(|path| path.len()) {
            Some(path) if path.len() == 1 || matching().count() == 1 => Ok(path),
            Some(_) => Err(invalid_record(format_args!(
                "the schema has several messages {name}; {NAME_IT}"
            ))),
            None => Err(invalid_record(format_args!(
                "the record is a message {name}, which the schema lacks; use the writer's schema"
            ))),
        }
    }

    /// Returns the message of a framed record that names none.
    pub(super) fn implied(&self) -> Result<&'static [i32]> {
        self.is_first_implied.then_some(FIRST_MESSAGE).ok_or_else(|| {
            invalid_record(format_args!(
                "the record does not say which of the schema's Protobuf messages it is; {NAME_IT}"
            ))
        })
    }

    /// Returns the full name of the message that a record's name or indexes select.
    pub(super) fn stated_name(&self, framed: &Framed<'_>) -> Option<&str> {
        let mut buffer = [0; limits::DEPTH];
        let at_indexes = framed.message(&mut buffer).ok().map(|(path, _)| path);
        let path = split_message_name(framed.data())
            .and_then(|(name, _)| self.with_simple_name(name).ok())
            .or(at_indexes)?;
        self.names.get(path).map(String::as_str)
    }

    /// Calls `read` with a record's message indexes and data. If it is unclear whether the record
    /// has indexes, tries the likelier interpretation first and then the other. With `is_chosen`,
    /// the user has named the message, so the record need not.
    pub(super) fn read(
        &self,
        framed: &Framed<'_>,
        is_chosen: bool,
        mut read: impl FnMut(&[i32], &[u8]) -> Result<Decoded>,
    ) -> Result<Decoded> {
        let mut buffer = [0; limits::DEPTH];
        let stated = framed.message(&mut buffer);
        let has_known_path = || {
            stated
                .as_ref()
                .is_ok_and(|(path, _)| self.names.contains_key(*path))
        };

        // Apicurio's registry also has Confluent's API, which serves the ids of such records.
        if let Some((name, data)) = split_message_name(framed.data()) {
            match self.with_simple_name(name) {
                Err(_) if has_known_path() => {}
                path => return read(path?, data),
            }
        }

        let Some(whole) = framed.payload_without_indexes() else {
            return stated.and_then(|(path, data)| read(path, data));
        };
        let has_known_path = has_known_path();
        let mut attempt = |follows_path: bool| match (follows_path, is_chosen) {
            (true, _) => stated.clone().and_then(|(path, data)| read(path, data)),
            (false, true) => read(FIRST_MESSAGE, whole),
            (false, false) => read(self.implied()?, whole),
        };
        attempt(has_known_path).or_else(|error| attempt(!has_known_path).map_err(|_| error))
    }
}

fn first_uses_all_others(schema: &dyn Schema, names: &HashMap<Vec<i32>, String>) -> bool {
    let mut top_level = names.iter().filter(|(path, _)| path.len() == 1);
    top_level.clone().count() <= 1
        || resolve_message_types(schema, FIRST_MESSAGE).is_ok_and(|used| {
            top_level.all(|(_, name)| used.messages.iter().any(|own| own.full_name == *name))
        })
}

/// Splits off the name with which Apicurio's serializer precedes Protobuf data. It is field 1 of a
/// message that follows its own size.
pub(super) fn split_message_name(bytes: &[u8]) -> Option<(&str, &[u8])> {
    const STRING_FIELD_1: u8 = 0x0a;
    let [size @ 3..0x80, STRING_FIELD_1, name_size, rest @ ..] = bytes else {
        return None;
    };
    if *name_size != size - 2 {
        return None;
    }

    let (name, data) = rest.split_at_checked(usize::from(*name_size))?;
    let is_identifier = name
        .iter()
        .all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    Some((str::from_utf8(name).ok().filter(|_| is_identifier)?, data))
}
