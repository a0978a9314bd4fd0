//! Serializes a syntax tree as a descriptor for `format=serialized`, which clients in most
//! languages use. Type names are kept as written, and groups are omitted.

use std::collections::HashSet;

use indexmap::IndexSet;

use super::fields::EncodedMessage;
use super::options::{self, OptionDef};
use super::{TYPE_ENUM, TYPE_MESSAGE};
use crate::protobuf::names::{Scope, SymbolTable};
use crate::protobuf::tree::{
    Enum, Extend, Field, File, Label, Message, ProtoOption, Service, Span, Syntax, Type, Value,
    camel_case, scalar_number,
};

/// Returns the serialized descriptor. Imports that are not in `known` are omitted.
pub(in crate::protobuf) fn write(
    file: &File,
    names: &SymbolTable<'_>,
    known: &HashSet<&str>,
) -> Vec<u8> {
    let writer = Writer {
        names,
        proto3: file.is_proto3(),
    };
    let scope = names.package(file);
    let imports: IndexSet<&String> = file
        .imports
        .iter()
        .chain(&file.public_imports)
        .filter(|path| known.contains(path.as_str()))
        .collect();
    // The first argument of each write is a field number of `FileDescriptorProto`.
    let mut out = encode_name("default");
    file.package.iter().for_each(|package| out.text(2, package));
    imports.iter().for_each(|path| out.text(3, path));
    file.messages
        .iter()
        .for_each(|message| out.child(4, &writer.message(scope, message)));

    file.enums
        .iter()
        .for_each(|item| out.child(5, &encode_enum(item)));
    file.services
        .iter()
        .for_each(|item| out.child(6, &encode_service(item)));
    writer.extends(&mut out, 7, scope, &file.extends);
    add_options(&mut out, 8, &file.options, options::FILE);
    file.public_imports
        .iter()
        .filter_map(|path| imports.get_index_of(path))
        .for_each(|index| out.integer(10, index as i32));

    match file.syntax {
        Some(edition @ (Syntax::Edition2023 | Syntax::Edition2024)) => {
            out.text(12, "editions");
            out.integer(
                14,
                if edition == Syntax::Edition2023 {
                    1000
                } else {
                    1001
                },
            );
        }
        syntax => syntax.iter().for_each(|syntax| out.text(12, syntax.name())),
    }

    out.0
}

#[derive(Clone, Copy)]
enum FieldOwner<'a> {
    Message,
    Oneof(i32),
    /// The synthetic oneof of a proto3 optional field.
    OwnOneof(i32),
    Extend(&'a str),
}

struct Writer<'a> {
    names: &'a SymbolTable<'a>,
    proto3: bool,
}

impl Writer<'_> {
    /// Encodes a `DescriptorProto`. Integer literals are field numbers from `descriptor.proto`.
    fn message(&self, outer: Scope, message: &Message) -> EncodedMessage {
        let scope = self.names.enter(outer, &message.name);
        let mut out = encode_name(&message.name);
        let mut oneofs = Vec::new();
        let mut map_entries = Vec::new();

        for oneof in &message.oneofs {
            oneof.fields.iter().for_each(|field| {
                out.child(
                    2,
                    &self.field(scope, field, FieldOwner::Oneof(oneofs.len() as i32)),
                )
            });
            oneofs.push((
                oneof.name.clone(),
                options::write(&oneof.options, options::ONEOF),
            ));
        }

        for field in &message.fields {
            if let Type::Map(key, value) = &field.kind {
                let entry = map_entry(&field.name, key, value);
                let field = Field {
                    label: Some(Label::Repeated),
                    kind: Type::Named(entry.name.clone()),
                    ..field.clone()
                };
                out.child(2, &self.field(scope, &field, FieldOwner::Message));
                map_entries.push(entry);
            } else if self.proto3 && field.label == Some(Label::Optional) {
                out.child(
                    2,
                    &self.field(scope, field, FieldOwner::OwnOneof(oneofs.len() as i32)),
                );
                oneofs.push((format!("_{}", field.name), EncodedMessage::default()));
            } else {
                out.child(2, &self.field(scope, field, FieldOwner::Message));
            }
        }

        // Map entries come last, to preserve the message indexes that records use.
        for nested in message.messages.iter().chain(&map_entries) {
            out.child(3, &self.message(scope, nested));
        }

        message
            .enums
            .iter()
            .for_each(|item| out.child(4, &encode_enum(item)));

        for extensions in &message.extensions {
            for bounds in extensions.spans.iter().filter_map(Span::bounds) {
                let mut range = encode_range(bounds, 1);
                range.child(3, &options::write(&extensions.options, options::EXTENSIONS));
                out.child(5, &range);
            }
        }

        self.extends(&mut out, 6, scope, &message.extends);
        add_options(&mut out, 7, &message.options, options::MESSAGE);

        for (name, options) in oneofs {
            let mut oneof = encode_name(&name);
            oneof.child(2, &options);
            out.child(8, &oneof);
        }

        add_reserved(&mut out, 9, &message.reserved, 1);
        message
            .visibility
            .into_iter()
            .for_each(|visibility| out.integer(11, visibility as i32));
        out
    }

    fn extends(&self, out: &mut EncodedMessage, number: u32, scope: Scope, extends: &[Extend]) {
        for extend in extends {
            extend.fields.iter().for_each(|field| {
                out.child(
                    number,
                    &self.field(scope, field, FieldOwner::Extend(&extend.name)),
                )
            });
        }
    }

    /// Encodes a `FieldDescriptorProto`. Integer literals are its field numbers.
    fn field(&self, scope: Scope, field: &Field, place: FieldOwner<'_>) -> EncodedMessage {
        let mut out = encode_name(&field.name);
        if let FieldOwner::Extend(message) = place {
            out.text(2, message);
        }

        out.integer(3, field.number);
        let label = if matches!(place, FieldOwner::Oneof(_)) {
            Some(Label::Optional)
        } else {
            field.label
        };
        if let Some(label) = label {
            out.integer(4, label as i32);
        }

        let kind = field.kind.to_string();
        if let Some(scalar) = scalar_number(&kind) {
            out.integer(5, scalar);
        } else {
            if let Some(found) = self.names.find_type(scope, &kind) {
                out.integer(
                    5,
                    if self.names.message(found).is_some() {
                        TYPE_MESSAGE
                    } else {
                        TYPE_ENUM
                    },
                );
            }
            out.text(6, &kind);
        }

        field
            .default
            .iter()
            .for_each(|default| out.text(7, default));
        add_options(&mut out, 8, &field.options, options::FIELD);
        if let FieldOwner::Oneof(index) | FieldOwner::OwnOneof(index) = place {
            out.integer(9, index);
        }

        field.json_name.iter().for_each(|name| out.text(10, name));
        if matches!(place, FieldOwner::OwnOneof(_)) {
            out.integer(17, 1);
        }

        out
    }
}

/// Builds a map entry. Unlike `protoc`, a registry capitalizes its name only if `field` has a `_`.
fn map_entry(field: &str, key: &Type, value: &Type) -> Message {
    let stem = if field.contains('_') {
        camel_case(&format!("_{}", field.to_ascii_lowercase()))
    } else {
        field.to_owned()
    };
    Message {
        name: format!("{stem}Entry"),
        options: vec![ProtoOption::standard(
            "map_entry",
            Value::Word("true".to_owned()),
        )],
        fields: Field::map_entry_fields(key, value).into(),
        ..Message::default()
    }
}

/// Encodes an `EnumDescriptorProto`.
fn encode_enum(enumeration: &Enum) -> EncodedMessage {
    let mut out = encode_name(&enumeration.name);
    for constant in &enumeration.constants {
        let mut value = encode_name(&constant.name);
        value.integer(2, constant.number);
        add_options(&mut value, 3, &constant.options, options::CONSTANT);
        out.child(2, &value);
    }
    add_options(&mut out, 3, &enumeration.options, options::ENUM);
    add_reserved(&mut out, 4, &enumeration.reserved, 0);
    enumeration
        .visibility
        .into_iter()
        .for_each(|visibility| out.integer(6, visibility as i32));
    out
}

fn encode_service(service: &Service) -> EncodedMessage {
    let mut out = encode_name(&service.name);
    for method in &service.methods {
        let mut proto = encode_name(&method.name);
        proto.text(2, &method.request.name);
        proto.text(3, &method.response.name);
        add_options(&mut proto, 4, &method.options, options::METHOD);
        proto.integer(5, method.request.stream.into());
        proto.integer(6, method.response.stream.into());
        out.child(2, &proto);
    }
    add_options(&mut out, 3, &service.options, options::SERVICE);
    out
}

fn encode_name(name: &str) -> EncodedMessage {
    let mut out = EncodedMessage::default();
    out.text(1, name);
    out
}

fn add_options(
    out: &mut EncodedMessage,
    number: u32,
    settings: &[ProtoOption],
    table: &[OptionDef],
) {
    out.write_child_if_nonempty(number, &options::write(settings, table));
}

/// Writes the reserved ranges as field `number` and the reserved names as `number + 1`.
fn add_reserved(out: &mut EncodedMessage, number: u32, statements: &[Vec<Span>], overshoot: i32) {
    statements
        .iter()
        .flatten()
        .filter_map(Span::bounds)
        .for_each(|bounds| out.child(number, &encode_range(bounds, overshoot)));
    for span in statements.iter().flatten() {
        if let Span::Name(name) = span {
            out.text(number + 1, name);
        }
    }
}

/// Encodes a number range. `overshoot` is 1 if its end is exclusive (messages), or 0 (enums).
fn encode_range((first, last): (i32, i32), overshoot: i32) -> EncodedMessage {
    let mut out = EncodedMessage::default();
    out.integer(1, first);
    out.integer(2, last.saturating_add(overshoot));
    out
}
