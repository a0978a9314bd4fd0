//! Gives `prost-reflect` the types of a schema.
//!
//! It checks as strictly as a compiler, while a registry accepts more: types without their import,
//! and the same constant in two enums of one scope. So all types go into one proto2 file, in which
//! packages are messages and each enum has a message around it. A map is a list of entries there,
//! which keeps its order.

use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::{
    DescriptorProto, Duration, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, OneofDescriptorProto, Timestamp,
};
use prost_reflect::{DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::misfit::{Fit, Misfit, excerpt};
use crate::limits::TOTAL_BYTES;
use crate::model::SchemaError;
use crate::protobuf::names::{Definition, Names, Scope};
use crate::protobuf::number;
use crate::protobuf::tree::{Enum, Field, Label, Message, Type, camel_case, flag, scalar_number};

/// The name of an enum in the message around it. No schema can declare it.
const ENUM: &str = "#enum";

/// The bytes of a default. `prost-reflect` keeps a buffer of its size for each value of the field.
const DEFAULT_BYTES: usize = 4_096;

pub(super) struct Types {
    pool: DescriptorPool,
    map_entries: HashSet<String>,
    proto3_types: HashSet<String>,
    unset: HashMap<String, Unset>,
}

/// The fields of a message that matter even when they are not set, in the order of their numbers.
/// A record's cost does not depend on the others, of which there can be thousands.
pub(super) struct Unset {
    pub(super) required: Vec<FieldDescriptor>,
    /// Those that JSON shows with their defaults, and the required ones.
    pub(super) shown: Vec<FieldDescriptor>,
}

impl Unset {
    fn of(message: &MessageDescriptor) -> Unset {
        let is_shown = |field: &FieldDescriptor| {
            field.is_list() || field.is_required() || field.containing_oneof().is_none() && field.kind().as_message().is_none()
        };
        Unset {
            required: message.fields().filter(FieldDescriptor::is_required).collect(),
            shown: message.fields().filter(is_shown).collect(),
        }
    }
}

/// The messages whose JSON is not an object of their fields.
#[derive(Clone, Copy)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// A message that stands for its only field: a wrapper, a `Struct` or a `ListValue`.
    Transparent,
}

impl WellKnown {
    pub(super) fn of(message: &MessageDescriptor) -> Option<WellKnown> {
        Some(match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" => WellKnown::Any,
            "Duration" => WellKnown::Duration,
            "FieldMask" => WellKnown::FieldMask,
            "Timestamp" => WellKnown::Timestamp,
            "Value" => WellKnown::Value,
            "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" | "DoubleValue" | "FloatValue" | "Int32Value"
            | "Int64Value" | "UInt32Value" | "UInt64Value" => WellKnown::Transparent,
            _ => return None,
        })
    }
}

/// Returns a field of a well-known type or of a map's entry, which a schema may have redefined.
pub(super) fn standard_field(message: &MessageDescriptor, number: u32) -> Fit<FieldDescriptor> {
    message.get_field(number).ok_or_else(|| redefined(message))
}

pub(super) fn redefined(message: &MessageDescriptor) -> Misfit {
    Misfit::new(format!("the schema does not define {} as Protobuf does", message.full_name()))
}

pub(super) fn is_null(enumeration: &EnumDescriptor) -> bool {
    enumeration.full_name().strip_suffix(ENUM) == Some("google.protobuf.NullValue.")
}

pub(super) fn check_timestamp(time: Timestamp) -> Fit<Timestamp> {
    let fits = (-62_135_596_800..=253_402_300_799).contains(&time.seconds) && (0..1_000_000_000).contains(&time.nanos);
    if fits { Ok(time) } else { Err(Misfit::new("the timestamp is not a time in the years 1 to 9999")) }
}

pub(super) fn check_duration(span: Duration) -> Fit<Duration> {
    let fits = span.seconds.unsigned_abs() <= 315_576_000_000 && span.nanos.unsigned_abs() < 1_000_000_000;
    let one_sign = span.seconds.signum() * i64::from(span.nanos.signum()) >= 0;
    if fits && one_sign { Ok(span) } else { Err(Misfit::new("the duration is not a span of up to 10,000 years")) }
}

impl Types {
    pub(super) fn new(names: &Names<'_>) -> Result<Types, SchemaError> {
        let types = Types { pool: DescriptorPool::new(), map_entries: HashSet::new(), proto3_types: HashSet::new(), unset: HashMap::new() };
        let mut builder = Builder { names, types, name_bytes: 0 };
        let message_type = builder.children(Scope::ROOT)?;
        let file = FileDescriptorProto { name: Some("schema".to_owned()), message_type, ..FileDescriptorProto::default() };
        builder.types.pool.add_file_descriptor_proto(file).map_err(|error| {
            SchemaError::Invalid(format!("the schema describes no valid messages: {error}").replace(char::is_control, " "))
        })?;
        builder.types.unset =
            builder.types.pool.all_messages().map(|message| (message.full_name().to_owned(), Unset::of(&message))).collect();
        Ok(builder.types)
    }

    pub(super) fn unset(&self, message: &MessageDescriptor) -> &Unset {
        &self.unset[message.full_name()]
    }

    pub(super) fn message(&self, full_name: &str) -> Option<MessageDescriptor> {
        self.pool.get_message_by_name(full_name)
    }

    /// Returns the message that the URL in an `Any` names.
    pub(super) fn message_of_url(&self, url: &str) -> Fit<MessageDescriptor> {
        let message = url.rsplit_once('/').and_then(|(_, name)| self.message(name));
        message.ok_or_else(|| Misfit::new(format!("neither the schema nor its references define the type {:?}", excerpt(url))))
    }

    /// Returns the fields for key and value if a field is a map.
    pub(super) fn map_entry(&self, field: &FieldDescriptor) -> Option<(FieldDescriptor, FieldDescriptor)> {
        match field.kind() {
            Kind::Message(entry) if field.is_list() && self.map_entries.contains(entry.full_name()) => {
                entry.get_field(1).zip(entry.get_field(2))
            }
            _ => None,
        }
    }

    /// Returns whether an enum takes numbers that it does not declare.
    pub(super) fn is_open(&self, enumeration: &EnumDescriptor) -> bool {
        self.proto3_types.contains(enumeration.full_name())
    }

    /// Returns whether a field is left out of a record when it is zero or empty.
    pub(super) fn omits_zero(&self, field: &FieldDescriptor) -> bool {
        field.containing_oneof().is_none() && self.proto3_types.contains(field.parent_message().full_name())
    }
}

struct Builder<'a> {
    names: &'a Names<'a>,
    types: Types,
    /// The bytes of the full names that the pool will hold.
    name_bytes: usize,
}

impl Builder<'_> {
    fn children(&mut self, scope: Scope) -> Result<Vec<DescriptorProto>, SchemaError> {
        let mut messages = Vec::new();
        for &child in &self.names.node(scope).children {
            let node = self.names.node(child);
            if node.definition.is_none() && node.children.is_empty() {
                continue;
            }
            let mut message = self.definition(child)?;
            message.nested_type.extend(self.children(child)?);
            messages.push(message);
        }
        Ok(messages)
    }

    fn count(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.name_bytes = self.name_bytes.saturating_add(bytes);
        if self.name_bytes > TOTAL_BYTES {
            return Err(SchemaError::TooLarge(format!("the full names of the types and fields have more than {TOTAL_BYTES} bytes")));
        }
        Ok(())
    }

    fn definition(&mut self, scope: Scope) -> Result<DescriptorProto, SchemaError> {
        let node = self.names.node(scope);
        let full_name = self.names.full_name(scope);
        self.count(full_name.len())?;
        let mut proto = DescriptorProto { name: Some(node.name.to_owned()), ..DescriptorProto::default() };
        match node.definition {
            Some((Definition::Message(message), file)) => {
                self.members(scope, &full_name, message, file.is_proto3(), &mut proto)?;
                if node.map_entry.is_some() {
                    self.types.map_entries.insert(full_name);
                } else if file.is_proto3() {
                    self.types.proto3_types.insert(full_name);
                }
            }
            Some((Definition::Enum(definition), file)) => {
                self.count(full_name.len().saturating_mul(definition.constants.len()))?;
                proto.enum_type.push(enumeration(definition));
                if file.is_proto3() {
                    self.types.proto3_types.insert(format!("{full_name}.{ENUM}"));
                }
            }
            None => {}
        }
        Ok(proto)
    }

    fn members(
        &mut self,
        scope: Scope,
        name: &str,
        message: &Message,
        proto3: bool,
        proto: &mut DescriptorProto,
    ) -> Result<(), SchemaError> {
        let mut last_oneof = None;
        for (field, oneof) in message.all_fields() {
            let mut member = match &field.kind {
                Type::Map(key, value) => {
                    let entry = format!("#{}", field.name);
                    let mut parts = Vec::new();
                    for (number, part, kind) in [(1, "key", key), (2, "value", value)] {
                        parts.push(self.field(scope, name, &Field::new(None, (**kind).clone(), part.to_owned(), number), proto3)?);
                    }
                    let type_name = Some(format!(".{name}.{entry}"));
                    self.types.map_entries.insert(format!("{name}.{entry}"));
                    proto.nested_type.push(DescriptorProto { name: Some(entry), field: parts, ..DescriptorProto::default() });
                    FieldDescriptorProto { label: Some(Label::Repeated as i32), type_name, ..untyped(field) }
                }
                Type::Named(_) => self.field(scope, name, field, proto3)?,
            };
            if oneof.is_some() || proto3 && field.label == Some(Label::Optional) {
                let oneof = oneof.map(|oneof| &oneof.name);
                if oneof.is_none() || oneof != last_oneof {
                    let name = oneof.cloned().unwrap_or_else(|| format!("#{}", field.number));
                    proto.oneof_decl.push(OneofDescriptorProto { name: Some(name), options: None });
                }
                last_oneof = oneof;
                member.oneof_index = Some(proto.oneof_decl.len() as i32 - 1);
            }
            proto.field.push(member);
        }
        separate_json_names(&mut proto.field);
        Ok(())
    }

    fn field(&mut self, scope: Scope, message: &str, field: &Field, proto3: bool) -> Result<FieldDescriptorProto, SchemaError> {
        if field.default.as_ref().is_some_and(|default| default.len() > DEFAULT_BYTES) {
            return Err(SchemaError::TooLarge(format!("the default of {:?} has more than {DEFAULT_BYTES} bytes", field.name)));
        }
        let kind = field.kind.to_string();
        let mut proto = FieldDescriptorProto { r#type: scalar_number(&kind), default_value: field.default.clone(), ..untyped(field) };
        if proto.r#type.is_none() {
            let missing =
                || SchemaError::Invalid(format!("Could not resolve type: {} (in {})", kind.escape_debug(), message.escape_debug()));
            let found = self.names.find_type(scope, &kind).ok_or_else(missing)?;
            let name = self.names.full_name(found);
            proto.type_name = Some(if self.names.message(found).is_some() { format!(".{name}") } else { format!(".{name}.{ENUM}") });
        } else if kind.ends_with("32") || kind.ends_with("64") {
            proto.default_value =
                field.default.as_ref().map(|text| number::integer(text).map_or(text.clone(), |number| number.to_string()));
        }
        if field.label == Some(Label::Repeated) && flag(&field.options, "packed").unwrap_or(proto3) {
            proto.options = Some(FieldOptions { packed: Some(true), ..FieldOptions::default() });
        }
        self.count(message.len() + proto.type_name().len())?;
        Ok(proto)
    }
}

/// `id` and `id_` have the same name in JSON, which only a compiler refuses. Each keeps its own.
fn separate_json_names(fields: &mut [FieldDescriptorProto]) {
    let mut counts = HashMap::<String, usize>::new();
    for field in &*fields {
        *counts.entry(field.json_name.clone().unwrap_or_else(|| camel_case(field.name()))).or_default() += 1;
    }
    for field in fields.iter_mut().filter(|field| field.json_name.is_none() && counts[&camel_case(field.name())] > 1) {
        field.json_name = field.name.clone();
    }
}

fn untyped(field: &Field) -> FieldDescriptorProto {
    FieldDescriptorProto {
        name: Some(field.name.clone()),
        number: Some(field.number),
        label: Some(field.label.unwrap_or(Label::Optional) as i32),
        json_name: field.json_name.clone(),
        ..FieldDescriptorProto::default()
    }
}

fn enumeration(enumeration: &Enum) -> EnumDescriptorProto {
    let constants = enumeration.constants.iter();
    EnumDescriptorProto {
        name: Some(ENUM.to_owned()),
        value: constants
            .map(|item| EnumValueDescriptorProto { name: Some(item.name.clone()), number: Some(item.number), options: None })
            .collect(),
        options: Some(EnumOptions { allow_alias: Some(true), ..EnumOptions::default() }),
        ..EnumDescriptorProto::default()
    }
}
