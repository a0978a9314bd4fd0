//! Converts a descriptor to a syntax tree. Editions are dropped, and groups become message fields.
//! This matches Confluent's registry and Java clients, and schema ids depend on it.

use std::collections::HashSet;

use indexmap::IndexMap;

use super::fields::{RawFields, malformed_error};
use super::{TYPE_GROUP, options};
use crate::limits::DEPTH;
use crate::model::SchemaError;
use crate::protobuf::tree::{
    Constant, ElementBudget, Enum, Extend, Extensions, Field, File, Label, Message, Method, Oneof,
    RpcMessageType, SCALARS, Service, Span, Syntax, Type, camel_case,
};

type ReadResult<T> = Result<T, SchemaError>;

/// Parses a `FileDescriptorProto`. The field numbers are those of `descriptor.proto`.
pub(in crate::protobuf) fn read(bytes: &[u8], budget: &mut ElementBudget) -> ReadResult<File> {
    let proto = RawFields::parse(bytes, budget)?;
    let mut file = File {
        syntax: proto.text(12).and_then(|name| Syntax::from_name(&name)),
        package: Some(proto.name(2)?).filter(|name| !name.is_empty()),
        options: options::read(&proto, 8, options::FILE, budget)?,
        ..File::default()
    };
    let [public, weak] =
        [10, 11].map(|number| proto.integers(number).into_iter().collect::<HashSet<i32>>());

    for (index, path) in (0..).zip(proto.texts(3)) {
        match (public.contains(&index), weak.contains(&index)) {
            (true, _) => file.public_imports.push(path),
            (false, true) => file.weak_imports.push(path),
            (false, false) => file.imports.push(path),
        }
    }

    let mut reader = Reader {
        budget,
        proto3: file.is_proto3(),
    };
    file.messages = reader.messages(&proto, 4, 1)?;
    file.enums = reader.read_repeated(&proto, 5, Reader::enumeration)?;
    file.services = reader.read_repeated(&proto, 6, Reader::service)?;
    file.extends = reader.extends(&proto, 7)?;
    Ok(file)
}

pub(in crate::protobuf) fn drop_default_json_names(
    messages: &mut [Message],
    extends: &mut [Extend],
) {
    let drop_default = |field: &mut Field| {
        field.json_name = field
            .json_name
            .take()
            .filter(|name| *name != camel_case(&field.name))
    };
    extends
        .iter_mut()
        .flat_map(|extend| &mut extend.fields)
        .for_each(drop_default);

    for message in messages {
        message
            .fields
            .iter_mut()
            .chain(
                message
                    .oneofs
                    .iter_mut()
                    .flat_map(|oneof| &mut oneof.fields),
            )
            .for_each(drop_default);
        drop_default_json_names(&mut message.messages, &mut message.extends);
    }
}

struct Reader<'a> {
    budget: &'a mut ElementBudget,
    proto3: bool,
}

impl Reader<'_> {
    fn read_repeated<T>(
        &mut self,
        owner: &RawFields<'_>,
        number: u32,
        read: fn(&mut Self, &RawFields<'_>) -> ReadResult<T>,
    ) -> ReadResult<Vec<T>> {
        owner
            .children(number, self.budget)?
            .iter()
            .map(|child| read(self, child))
            .collect()
    }

    /// Reads the messages in field `number` of `owner`, with their nested messages.
    fn messages(
        &mut self,
        owner: &RawFields<'_>,
        number: u32,
        depth: usize,
    ) -> ReadResult<Vec<Message>> {
        let mut messages = Vec::new();
        for proto in owner.children(number, self.budget)? {
            let mut message = self.members(&proto)?;
            if depth > DEPTH {
                return Err(SchemaError::TooLarge(format!(
                    "the schema nests more than {DEPTH} levels deep at {:?}",
                    message.name
                )));
            }
            message.messages = self.messages(&proto, 3, depth + 1)?;
            messages.push(message);
        }
        Ok(messages)
    }

    /// Reads a `DescriptorProto`, except its nested messages. Integer literals are field numbers
    /// from `descriptor.proto`.
    fn members(&mut self, proto: &RawFields<'_>) -> ReadResult<Message> {
        let mut message = Message {
            name: proto.name(1)?,
            reserved: self.reserved(proto, 9, 1)?,
            options: options::read(proto, 7, options::MESSAGE, self.budget)?,
            oneofs: self.read_repeated(proto, 8, |reader, oneof| {
                Ok(Oneof {
                    name: oneof.name(1)?,
                    options: options::read(oneof, 2, options::ONEOF, reader.budget)?,
                    ..Oneof::default()
                })
            })?,
            extensions: self.read_repeated(proto, 5, |reader, range| {
                Ok(Extensions {
                    spans: vec![read_range(range, 1)],
                    options: options::read(range, 3, options::EXTENSIONS, reader.budget)?,
                })
            })?,
            extends: self.extends(proto, 6)?,
            enums: self.read_repeated(proto, 4, Reader::enumeration)?,
            ..Message::default()
        };

        for proto in proto.children(2, self.budget)? {
            let field = self.field(&proto)?;

            // A proto3 optional field has a synthetic oneof, which the text does not show.
            // Field 9 is `oneof_index`, and 17 is `proto3_optional`.
            match proto.integer(9).filter(|_| !proto.flag(17)) {
                Some(index) => {
                    let oneof = usize::try_from(index)
                        .ok()
                        .and_then(|index| message.oneofs.get_mut(index));
                    let oneof = oneof.ok_or_else(|| {
                        malformed_error(&format!(
                            "the oneof of the field {:?} does not exist",
                            field.name
                        ))
                    })?;
                    oneof.fields.push(Field {
                        label: None,
                        ..field
                    });
                }
                None => message.fields.push(field),
            }
        }

        message.oneofs.retain(|oneof| !oneof.fields.is_empty());
        Ok(message)
    }

    /// Reads a `FieldDescriptorProto`.
    fn field(&mut self, proto: &RawFields<'_>) -> ReadResult<Field> {
        // Field 4 is `label`, and field 17 is `proto3_optional`.
        let label = match Label::ALL
            .into_iter()
            .find(|&label| Some(label as i32) == proto.integer(4))
        {
            _ if proto.flag(17) => Some(Label::Optional),
            Some(Label::Repeated) => Some(Label::Repeated),
            _ if self.proto3 => None,
            label => label.or(Some(Label::Optional)),
        };

        let name = proto.name(1)?;
        // A scalar has no `type_name` (field 6), only a `type` (field 5).
        let mut kind = proto.name(6)?;
        if kind.is_empty() {
            let scalar = SCALARS
                .iter()
                .find(|scalar| scalar.1 == proto.integer(5).unwrap_or(1));
            kind.push_str(
                scalar
                    .ok_or_else(|| malformed_error(&format!("the field {name:?} has no type")))?
                    .0,
            );
        }

        Ok(Field {
            default: proto.text(7).filter(|_| !self.proto3),
            json_name: proto.text(10),
            is_group: proto.integer(5) == Some(TYPE_GROUP),
            options: options::read(proto, 8, options::FIELD, self.budget)?,
            ..Field::new(
                label,
                Type::Named(kind),
                name,
                proto.integer(3).unwrap_or(0),
            )
        })
    }

    fn extends(&mut self, owner: &RawFields<'_>, number: u32) -> ReadResult<Vec<Extend>> {
        let mut by_message: IndexMap<String, Vec<Field>> = IndexMap::new();
        for proto in owner.children(number, self.budget)? {
            by_message
                .entry(proto.name(2)?)
                .or_default()
                .push(self.field(&proto)?);
        }
        Ok(by_message
            .into_iter()
            .map(|(name, fields)| Extend { name, fields })
            .collect())
    }

    /// Reads the reserved ranges from field `number` and the reserved names from `number + 1`.
    /// `overshoot` is 1 if the ends of the ranges are exclusive, and 0 if they are inclusive.
    fn reserved(
        &mut self,
        owner: &RawFields<'_>,
        number: u32,
        overshoot: i32,
    ) -> ReadResult<Vec<Vec<Span>>> {
        let ranges = owner.children(number, self.budget)?;
        let names = owner.texts(number + 1).into_iter().map(Span::Name);
        Ok(ranges
            .iter()
            .map(|range| read_range(range, overshoot))
            .chain(names)
            .map(|span| vec![span])
            .collect())
    }

    /// Reads an `EnumDescriptorProto`.
    fn enumeration(&mut self, proto: &RawFields<'_>) -> ReadResult<Enum> {
        Ok(Enum {
            name: proto.name(1)?,
            visibility: None,
            reserved: self.reserved(proto, 4, 0)?,
            options: options::read(proto, 3, options::ENUM, self.budget)?,
            constants: self.read_repeated(proto, 2, |reader, constant| {
                let options = options::read(constant, 3, options::CONSTANT, reader.budget)?;
                Ok(Constant {
                    name: constant.name(1)?,
                    number: constant.integer(2).unwrap_or(0),
                    options,
                })
            })?,
        })
    }

    /// Reads a `ServiceDescriptorProto`.
    fn service(&mut self, proto: &RawFields<'_>) -> ReadResult<Service> {
        Ok(Service {
            name: proto.name(1)?,
            options: options::read(proto, 3, options::SERVICE, self.budget)?,
            methods: self.read_repeated(proto, 2, |reader, method| {
                Ok(Method {
                    name: method.name(1)?,
                    request: RpcMessageType {
                        stream: method.flag(5),
                        name: method.name(2)?,
                    },
                    response: RpcMessageType {
                        stream: method.flag(6),
                        name: method.name(3)?,
                    },
                    options: options::read(method, 4, options::METHOD, reader.budget)?,
                })
            })?,
        })
    }
}

/// Reads a number range. `overshoot` is 1 if its end is exclusive (messages), or 0 (enums).
fn read_range(range: &RawFields<'_>, overshoot: i32) -> Span {
    Span::from_range(
        range.integer(1).unwrap_or(0),
        range.integer(2).unwrap_or(0).wrapping_sub(overshoot),
    )
}
